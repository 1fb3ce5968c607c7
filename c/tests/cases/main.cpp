// `cases FILE MODE` runs a shared case. `cases --wrong FILE` runs a deliberately wrong one, and succeeds if it fails.
// `cases --verdicts FILE` checks the table of wrapped errors.

#include <cstdlib>
#include <iostream>

#include "context.hpp"

namespace {

/** The step and the reason of a failure. */
struct failure {
  /** 1-based, or 0 for a failure during setup or teardown. */
  std::size_t step;
  std::string message;
};

/** Runs a function on a detached thread. */
std::future<void> start(std::function<void()> what) {
  std::packaged_task<void()> task(std::move(what));
  auto running = task.get_future();
#ifdef __MINGW32__
  // With mingw-w64 10, a thread that is detached right after its creation may never run. Leak it instead.
  new std::thread(std::move(task));
#else
  std::thread(std::move(task)).detach();
#endif
  return running;
}

void ended(std::future<void> running, std::chrono::milliseconds limit, const std::string &otherwise) {
  if (running.wait_for(limit) != std::future_status::ready) throw mismatch(otherwise);
  running.get();
}

/** Runs a step, given as `{name: arguments}`. */
void run(context &context, const json &step) {
  const std::string name = step.begin().key();
  const json &given = step.begin().value();
  if (name == "begin") {
    return context.begun.put(given["as"], start([&] { run(context, given["step"]); }));
  }
  if (name == "end") {
    const std::string begun = given["step"];
    return ended(context.begun.take(begun), within(given), begun + " did not finish in time");
  }
  for (const steps *some : {&cluster_steps, &poll_steps, &consumer_steps, &handler_steps, &query_steps}) {
    if (const auto found = some->find(name); found != some->end()) return found->second(context, given);
  }
  throw mismatch("unknown step " + name);
}

/** A watchdog, so that a call that ignores its timeout fails instead of hanging. */
void run_with_watchdog(std::function<void()> what, std::chrono::milliseconds own_deadline = 0ms) {
  const auto limit = std::max(within(), own_deadline) + 15s;
  ended(start(std::move(what)), limit, "the step hung for " + std::to_string(limit.count()) + " ms");
}

std::string described(const std::exception &problem) {
  const auto *error = dynamic_cast<const cursus::error *>(&problem);
  return (error ? std::string(error->name()) + ": " : "") + problem.what();
}

std::optional<failure> run_case(const json &test_case, const std::string &mode) {
  std::unique_ptr<context> owned;
  try {
    owned = std::make_unique<context>(test_case, mode);
  } catch (const mismatch &refusal) {
    return failure{0, refusal.what()};
  }
  auto &context = *owned;
  const auto failed = [&](std::size_t step, const std::string &what) {
    // Leak the state, because a hung step may still be using it.
    owned.release();
    return failure{step, std::string(test_case["name"]) + " (" + mode + "): " + what};
  };
  const json &all = context.test_case["steps"];
  for (std::size_t i = 0; i < all.size(); i++) {
    const json &given = all[i].begin().value();
    const std::chrono::milliseconds own(std::max(given.value("within_ms", 0), given.value("timeout_ms", 0)));
    try {
      run_with_watchdog([&] { run(context, all[i]); }, own);
    } catch (const std::exception &problem) {
      const std::string step = "step " + std::to_string(i + 1) + " of " + std::to_string(all.size());
      return failed(i + 1, step + ", " + shown(all[i]) + ": " + described(problem) + context.describe_state());
    }
  }
  if (const auto &begun = context.begun.all(); !begun.empty()) {
    return failed(0, begun.begin()->first + " was started without an end step");
  }
  try {
    run_with_watchdog([&] { context.end(); });
  } catch (const std::exception &problem) {
    return failed(0, "during teardown: " + described(problem));
  }
  return std::nullopt;
}

/** Describes the problem if a wrong case did not fail in the expected way. */
std::optional<std::string> missed(const json &wrong) {
  const auto found = run_case(wrong["case"], "auto");
  if (!found) return "the case should have failed";
  const std::size_t step = wrong["fails_at"];
  if (found->step != step) return "it should fail at step " + std::to_string(step) + ": " + found->message;
  json words = wrong["says"];
  words.push_back(wrong["case"]["name"]);
  for (const std::string word : words) {
    if (found->message.find(word) == std::string::npos) return "the failure lacks " + word + ": " + found->message;
  }
  return std::nullopt;
}

}  // namespace

void run_nested(context &context, const json &nested) {
  for (const json &step : nested) {
    try {
      run(context, step);
    } catch (const std::exception &problem) {
      throw mismatch(shown(step) + ": " + described(problem));
    }
  }
}

int main(int count, char **arguments) {
  if (count != 3) {
    std::cerr << "cases FILE MODE, cases --wrong FILE, or cases --verdicts FILE\n";
    return 1;
  }
  std::optional<std::string> problem;
  const bool is_wrong = arguments[1] == std::string("--wrong");
  if (is_wrong) {
    problem = missed(load(arguments[2]));
  } else if (arguments[1] == std::string("--verdicts")) {
    problem = wrong_verdict(load(arguments[2]));
  } else if (const auto failure = run_case(load(arguments[1]), arguments[2])) {
    problem = failure->message;
  }
  if (problem) std::cerr << *problem << std::endl;
  // Skip destructors, because a failed step may still be running.
  if (problem || is_wrong) std::_Exit(problem ? 1 : 0);
}
