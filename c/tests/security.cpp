// TLS, credentials, access lists and compression, and the errors for a wrong configuration.

#include <filesystem>
#include <random>

#include "test.hpp"

namespace {
/** A cluster with every security feature enabled, and the matching consumer settings. */
class strict_cluster : public cluster {
public:
  explicit strict_cluster(const char *certificate = nullptr) {
    folder = std::filesystem::temp_directory_path() / ("cursus-" + std::to_string(std::random_device()()));
    CHECK(std::filesystem::create_directory(folder));
    fill(10);
    cursus::check(cursus_embedded_use_tls(*this, folder.string().c_str(), certificate, "known"));
    cursus::check(cursus_embedded_set_user(*this, "alice", "hunter2", nullptr));
    cursus::check(cursus_embedded_restrict_topic(*this, "t", "alice", "nobody"));
    cursus::check(cursus_embedded_use_compression(*this, "snappy"));
  }
  ~strict_cluster() { std::filesystem::remove_all(folder); }

  cursus::settings with(const char *token) const {
    cursus::settings settings = cluster::settings();
    cursus_settings_set_tls(settings.get(), true);
    cursus_settings_set_tls_ca_file(settings.get(), (folder / "ca.pem").string().c_str());
    cursus_settings_set_tls_cert_file(settings.get(), (folder / "client.pem").string().c_str());
    cursus_settings_set_tls_key_file(settings.get(), (folder / "client.key").string().c_str());
    cursus_settings_set_principal(settings.get(), "alice");
    cursus_settings_set_auth_token(settings.get(), token);
    cursus_settings_set_compression(settings.get(), "snappy");
    return settings;
  }

  std::filesystem::path folder;
};
}  // namespace

TEST(consume_and_commit_with_all_security_features) {
  const strict_cluster cluster;
  cursus::consumer consumer(cluster.with("hunter2"));
  std::size_t count = 0;
  while (count < 10) {
    const cursus::batch batch = consumer.poll(time_limit);
    count += batch.size();
    consumer.ack_batch(batch);
  }
  // Rotate the token for new connections.
  consumer.set_auth_token("hunter3");
  cursus::check(cursus_embedded_set_user(cluster, "alice", "hunter3", nullptr));
  cursus::check(cursus_embedded_cut_connections(cluster, CURSUS_EMBEDDED_ALL));
  consumer.commit_all(time_limit);
  consumer.close(time_limit);
}

TEST(poll_reports_why_the_connection_was_rejected) {
  const strict_cluster right, expired("expired");
  FAILS(CURSUS_ERR_AUTHENTICATION, "authentication failed for principal=\"alice\"",
        (void)cursus::consumer(right.with("hunter3")).poll(time_limit));
  FAILS(CURSUS_ERR_TLS, "the broker's certificate expired",
        (void)cursus::consumer(expired.with("hunter2")).poll(time_limit));
  cursus::settings settings = right.with("hunter2");
  cursus_settings_set_required_features(settings.get(), "time_travel_v1");
  FAILS(CURSUS_ERR_UNSUPPORTED, "does not support time_travel_v1", (void)cursus::consumer(settings).poll(time_limit));
  FAILS(CURSUS_ERR_INVALID_SETTING, "without encryption",
        cursus::consumer{{{"brokers", "a.example:1"},
                          {"topic", "t"},
                          {"group_id", "g"},
                          {"principal", "alice"},
                          {"auth_token", "x"}}});
}

TEST(an_address_map_replaces_an_unreachable_address) {
  cluster mapped(1);
  mapped.fill(10);
  const std::string all = mapped.brokers();
  cursus::check(cursus_embedded_advertise(mapped, 0, "first.invalid:1"));
  cursus::settings settings = mapped.settings();
  cursus_settings_set_address_map(settings.get(), ("first.invalid:1=" + all.substr(0, all.find(','))).c_str());
  cursus::consumer consumer(settings);
  CHECK(consumer.poll(time_limit).size() > 0);
}
