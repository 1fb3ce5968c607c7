// Setup and teardown of a case, and the comparisons that its steps use.

#include "context.hpp"

#include <cstdlib>

std::string replaced(std::string text, const std::string &from, const std::string &to) {
  for (std::size_t at = 0; (at = text.find(from, at)) != std::string::npos; at += to.size()) {
    text.replace(at, from.size(), to);
  }
  return text;
}

outcome::outcome(const cursus_error_t *error) : message(cursus_error_message(error)) {
  if (!error) return;
  name = cursus_error_name(error);
  const auto partitions = [&](auto query) {
    std::size_t count;
    const cursus_partition_t *all = query(error, &count);
    return numbers(std::vector(all, all + count));
  };
  stale = partitions(cursus_error_stale);
  owned = partitions(cursus_error_owned);
}

/** The version to run a case on: 2, or CURSUS_TEST_WIRE_VERSION, unless the case excludes it. */
static std::uint64_t wire_version(const json &test_case) {
  const char *variable = std::getenv("CURSUS_TEST_WIRE_VERSION");
  const std::uint64_t preferred = variable ? std::stoul(variable) : 2;
  const auto allowed = test_case.value("wire_versions", std::vector{preferred});
  return std::count(allowed.begin(), allowed.end(), preferred) ? preferred : allowed.at(0);
}

context::context(json given, std::string mode) : test_case(std::move(given)), mode(std::move(mode)) {
  json cluster = defaults()["cluster"];
  cluster.update(test_case.value("cluster", json::object()));
  cursus_embedded_options_t options{};
  options.brokers = cluster["brokers"];
  options.session_timeout_ms = cluster["session_timeout_ms"];
  options.expiry_check_ms = cluster["expiry_check_ms"];
  options.leader_election_ms = cluster["leader_election_ms"];
  options.coordinator_commit_lag_ms = cluster["coordinator_commit_lag_ms"];
  options.idle_timeout_ms = cluster["idle_timeout_ms"];
  options.subscription_groups = cluster["subscription_groups"];
  const std::vector<cursus_embedded_option_t> named = {
      {"wire_version", wire_version(test_case)},
      {"cooperative_groups", cluster["cooperative_groups"].get<bool>()},
      {"min_in_sync_replicas", cluster["min_in_sync_replicas"].get<std::uint64_t>()}};
  cluster_.emplace(options, named);
  const json topics = test_case.value("topics", json::object());
  for (const auto &[topic, partitions] : topics.items()) {
    control("create_topic", {{"name", topic}, {"partitions", partitions}});
  }
}

void context::end() {
  for (const auto &[name, hold] : holds.all()) control("release", {{"hold", hold}});
  readers_.all().clear();
  cluster_.reset();
}

json context::control(const std::string &command, const json &arguments) const {
  cursus_embedded_text_t *text = nullptr;
  cursus::check(cursus_embedded_call(*cluster_, command.c_str(), arguments.dump().c_str(), &text));
  const cursus::unique<cursus_embedded_text_t, cursus_embedded_text_free> answer(text);
  return json::parse(cursus_embedded_text(text));
}

std::string context::substitute(std::string text) const {
  const std::vector<std::string> brokers = control("brokers");
  // Substitute in reverse order, because `$port1` is a prefix of `$port10`.
  for (std::size_t i = brokers.size(); i-- > 0;) {
    const auto &address = brokers[i];
    text = replaced(text, "$address" + std::to_string(i), address);
    text = replaced(text, "$port" + std::to_string(i), address.substr(address.rfind(':') + 1));
  }
  return text;
}

/** Formats a setting's value for `cursus_settings_set`. */
static std::string text_of(const json &value) {
  if (value.is_string()) return value;
  if (!value.is_array()) return value.dump();
  std::string all;
  for (const std::string part : value) all += (all.empty() ? "" : ",") + part;
  return all;
}

reader &context::consumer(const std::string &name) {
  return *readers_.at_or(name, [&] {
    const json &consumers = test_case["consumers"];
    if (!consumers.contains(name)) throw mismatch("the case has no consumer " + name);
    json given = {{"brokers", control("brokers")}, {"mode", mode}};
    given.update(defaults()["consumer"]);
    given.update(consumers[name]);
    cursus::settings settings;
    for (const auto &[setting, value] : given.items()) {
      // A null value removes a default setting.
      if (value.is_null()) continue;
      settings.set(setting, substitute(text_of(value)));
    }
    const auto name_or = [&](const char *setting, const char *otherwise) {
      return given[setting].is_null() ? otherwise : given[setting].get<std::string>();
    };
    return std::make_unique<reader>(settings, name_or("topic", "t"), name_or("group_id", ""));
  });
}

void context::expect_outcome(const json &step, const outcome &actual) const {
  const std::string message = actual.name + ": " + actual.message;
  if (!step.contains("error")) {
    if (!actual.name.empty()) throw mismatch("the call failed with " + message);
    return;
  }
  const json &expected = step["error"];
  const std::string code = expected["code"];
  if (actual.name.empty()) throw mismatch("the call succeeded, but " + code + " was expected");
  if (actual.name != code) throw mismatch(code + " was expected, but got " + message);
  for (const auto &[what, found] : {std::pair("stale", actual.stale), std::pair("owned", actual.owned)}) {
    if (expected.value(what, found) != found) {
      throw mismatch(std::string("the ") + what + " partitions are " + shown(found) + ": " + message);
    }
  }
  for (const std::string word : expected.value("says", json::array())) {
    if (actual.message.find(substitute(word)) == std::string::npos) {
      throw mismatch("the error lacks " + substitute(word) + ": " + message);
    }
  }
}

void context::compare(const std::string &what, const json &found, const json &check) {
  const std::string kind = check.begin().key();
  const json &than = check.begin().value();
  const bool right = kind == "equal"          ? found == than
                     : kind == "at_least"     ? found.is_number() && found >= than
                     : kind == "at_most"      ? found.is_number() && found <= than
                     : kind == "present"      ? !found.is_null() == than
                     : kind == "says"         ? found.is_string() && std::string(found).find(than) != std::string::npos
                     : kind == "same_as"      ? found == remembered.at(than)
                     : kind == "differs_from" ? found != remembered.at(than)
                                              : throw mismatch("unknown check " + kind);
  if (!right) throw mismatch(what + " is " + shown(found) + ", expected " + shown(check));
}

std::string context::describe_state() {
  std::string text;
  for (const auto &[name, reader] : readers_.all()) text += "\n" + name + ": " + shown(statistics(reader->consumer));
  const json requests = control("requests");
  text += "\nthe last requests:";
  for (std::size_t i = requests.size() > 20 ? requests.size() - 20 : 0; i < requests.size(); i++) {
    text += "\nto broker " + shown(requests[i]["broker"]) + ": " + std::string(requests[i]["text"]);
  }
  return text;
}
