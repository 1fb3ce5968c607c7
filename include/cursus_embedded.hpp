// A C++23 wrapper for the embedded test cluster. Pass a `cursus::embedded_cluster` directly to the C functions:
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

/** An error of the cluster or a writer. */
class embedded_error : public std::runtime_error {
public:
  /** Takes ownership of a C error. */
  explicit embedded_error(cursus_embedded_error_t *of)
      : runtime_error(cursus_embedded_error_message(of)), error_(of, cursus_embedded_error_free) {}

  /** The stable name, such as "ERR_TIMED_OUT". */
  const char *name() const noexcept { return cursus_embedded_error_name(error_.get()); }
  /** The broker's error code, or null if the error did not come from a broker. */
  const char *broker_code() const noexcept { return cursus_embedded_error_broker_code(error_.get()); }

private:
  std::shared_ptr<cursus_embedded_error_t> error_;
};

/** Throws a C error as an `embedded_error`. Does nothing for NULL. */
inline void check(cursus_embedded_error_t *of) {
  if (of) throw embedded_error(of);
}

/** An in-process cluster. The destructor stops its brokers. */
class embedded_cluster {
public:
  /** Starts a cluster. `embedded_cluster({}, {{"wire_version", 1}})` selects the older wire protocol. */
  explicit embedded_cluster(const cursus_embedded_options_t &options = {},
                            const std::vector<cursus_embedded_option_t> &named = {})
      : cluster_(nullptr, cursus_embedded_free) {
    cursus_embedded_t *started = nullptr;
    cursus::check(cursus_embedded_new_with(&options, named.data(), named.size(), &started));
    cluster_.reset(started);
  }

  /** The broker addresses, for the "brokers" setting. */
  const char *brokers() const { return cursus_embedded_brokers(cluster_.get()); }

  operator cursus_embedded_t *() const { return cluster_.get(); }

private:
  std::unique_ptr<cursus_embedded_t, void (*)(cursus_embedded_t *)> cluster_;
};

}  // namespace cursus
