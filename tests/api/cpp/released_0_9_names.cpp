// A program written against 0.9.0, whose own names must not collide with those of the headers. Do not adapt it to them.

#include <stdexcept>

#include <cursus_consumer.hpp>
#include <cursus_embedded.hpp>

namespace abi {

constexpr int version = 3;

}  // namespace abi

namespace shop {

template <class Value>
Value copyable(Value value) {
  return value;
}

template <class Value>
Value shared(Value value) {
  return value;
}

struct reject {
  void operator()(const cursus::record &) const { throw std::invalid_argument("no price"); }
};

struct is_malformed {
  bool operator()(const std::exception &) const { return true; }
};

struct count {
  int *failures;

  void operator()(const cursus::record &, std::exception_ptr) { ++*failures; }
};

}  // namespace shop

int main() {
  cursus::embedded_cluster cluster;
  cursus::check(cursus_embedded_create_topic(cluster, "orders", 1));
  cursus::check(cursus_embedded_fill(cluster, "orders", abi::version, 10));
  cursus::consumer consumer(
      {{"brokers", cluster.brokers()}, {"topic", "orders"}, {"group_id", "shop"}, {"stop_at_end", true}});

  cursus::run_options options;
  options.permanent_on = shop::is_malformed();
  int failures = 0;
  const cursus::failure_callback<cursus::record> on_failure = shop::count{&failures};
  consumer.run(shop::shared(shop::copyable(shop::reject())), options, on_failure);
  return failures == abi::version ? 0 : 1;
}
