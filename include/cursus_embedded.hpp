// The embedded cluster in C++17, for tests. Its commands are functions of C, which take a `cursus::embedded_cluster` as it is:
//
//     cursus::embedded_cluster cluster;
//     cursus::check(cursus_embedded_create_topic(cluster, "orders", 6));

#pragma once

#include <memory>
#include <stdexcept>
#include <string>
#include <vector>

#include "cursus_embedded.h"

namespace cursus {

/** What a cluster or a writer couldn't do. */
class embedded_error : public std::runtime_error {
public:
  /** Takes an error of C's over. */
  explicit embedded_error(cursus_embedded_error_t *of)
      : runtime_error(cursus_embedded_error_message(of)), error_(of, cursus_embedded_error_free) {}

  /** Its stable name: "ERR_TIMED_OUT". */
  const char *name() const noexcept { return cursus_embedded_error_name(error_.get()); }
  /** The code that a broker sent; null where none did. */
  const char *broker_code() const noexcept { return cursus_embedded_error_broker_code(error_.get()); }

private:
  std::shared_ptr<cursus_embedded_error_t> error_;
};

/** Throws an error of C's. Does nothing for NULL. */
inline void check(cursus_embedded_error_t *of) {
  if (of) throw embedded_error(of);
}

/** A cluster in this process. Its brokers end with it. */
class embedded_cluster {
public:
  /** `embedded_cluster({}, {{"wire_version", 2}})` starts brokers that speak Wire v2. */
  explicit embedded_cluster(const cursus_embedded_options_t &options = {},
                            const std::vector<cursus_embedded_option_t> &named = {})
      : cluster_(nullptr, cursus_embedded_free) {
    cursus_embedded_t *started = nullptr;
    check(cursus_embedded_new_with(&options, named.data(), named.size(), &started));
    cluster_.reset(started);
  }

  /** Where the brokers listen, for the setting "brokers". */
  const char *brokers() const { return cursus_embedded_brokers(cluster_.get()); }

  operator cursus_embedded_t *() const { return cluster_.get(); }

private:
  std::unique_ptr<cursus_embedded_t, void (*)(cursus_embedded_t *)> cluster_;
};

}  // namespace cursus
