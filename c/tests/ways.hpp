// Every way to consume, behind one signature, for table tests.

#pragma once

#ifdef _WIN32
#include <windows.h>
#else
#include <poll.h>
#endif

#include <future>

#include "test.hpp"

/** An application. Loops use only `process`, and the C handlers do not use `on_failure`. */
struct program {
  std::function<void(const cursus::record &)> process;
  cursus::run_options options{};
  std::function<void(std::exception_ptr)> on_failure{};
  /** Loops store their latest records here, unless it is null. */
  cursus::batch *latest = nullptr;
  /** Whether loops acknowledge what they have processed. */
  bool acknowledges = true;

  void operator()(const cursus::record &record) const { process(record); }
  void operator()(const cursus::batch &batch) const {
    if (latest && !batch.empty()) *latest = batch;
    for (const auto &record : batch) process(record);
  }

  template <class Item>
  cursus::failure_callback<Item> failure_callback() const {
    if (!on_failure) return nullptr;
    return [this](const Item &, std::exception_ptr cause) { on_failure(cause); };
  }
};

/** `consume` runs a program until the consumer is closed. */
struct way {
  const char *name;
  void (*consume)(cursus::consumer &, const program &);
};
using ways = std::vector<way>;

inline void until_closed(cursus::consumer &consumer, const std::function<void()> &step) {
  while (consumer.state() != CURSUS_STATE_CLOSED) {
    try {
      step();
    } catch (const cursus::retryable_error &) {
    } catch (const cursus::closed_error &) {
      consumer.close();
    }
  }
}

inline void finish(cursus::consumer &consumer, const program &app, const cursus::batch &batch) {
  app(batch);
  if (app.acknowledges) consumer.ack_batch(batch);
}

inline void by_poll(cursus::consumer &consumer, const program &app) {
  until_closed(consumer, [&] { finish(consumer, app, consumer.poll()); });
}

inline void by_event(cursus::consumer &consumer, const program &app) {
  until_closed(consumer, [&] {
#ifdef _WIN32
    WaitForSingleObject(consumer.event_handle(), INFINITE);
#else
    pollfd event{consumer.event_fd(), POLLIN, 0};
    ::poll(&event, 1, -1);
#endif
    finish(consumer, app, consumer.poll(0s));
  });
}

inline void by_records(cursus::consumer &consumer, const program &app) {
  until_closed(consumer, [&] {
    auto records = consumer.records();
    for (const auto &record : records) {
      if (app.latest) *app.latest = records.last();
      app(record);
      if (app.acknowledges) records.ack();
    }
  });
}

inline void by_batches(cursus::consumer &consumer, const program &app) {
  until_closed(consumer, [&] {
    for (const auto &batch : consumer.batches()) finish(consumer, app, batch);
  });
}

inline void by_run(cursus::consumer &consumer, const program &app) {
  consumer.run(app, app.options, app.failure_callback<cursus::record>());
}

inline void by_run_batches(cursus::consumer &consumer, const program &app) {
  consumer.run_batches(app, app.options, app.failure_callback<cursus::batch>());
}

template <class Item>
void by_runner(cursus::consumer &consumer, const program &app) {
  cursus::runner<Item>(consumer, app, app.options, app.failure_callback<Item>()).work();
}

inline bool c_record_handler(const cursus_record_t *record, cursus_call_t *call, void *app) try {
  static_cast<const program *>(app)->process(cursus::record(record));
  return true;
} catch (const std::exception &exception) {
  return cursus_call_fail(call, exception.what());
}

inline bool c_batch_handler(const cursus_batch_t *batch, cursus_call_t *call, void *app) {
  for (const auto &record : cursus::batch(cursus_batch_copy(batch))) {
    if (!c_record_handler(record.get(), call, app)) return false;
  }
  return true;
}

template <auto create, auto handle>
void by_c_run(cursus::consumer &consumer, const program &app) {
  const auto options = cursus::detail::to_c(app.options);
  cursus_run_t *run = nullptr;
  cursus::check(create(consumer.get(), options.get(), handle, nullptr, const_cast<program *>(&app), &run));
  const cursus::unique<cursus_run_t, cursus_run_free> owner(run);
  cursus::check(cursus_run_work(run));
}

inline const ways loops = {{"poll", by_poll}, {"event", by_event}, {"records", by_records}, {"batches", by_batches}};
inline const ways cpp_handlers = {{"run", by_run},
                                  {"run_batches", by_run_batches},
                                  {"runner<record>", by_runner<cursus::record>},
                                  {"runner<batch>", by_runner<cursus::batch>}};
inline const ways c_handlers = {{"cursus_run_new", by_c_run<cursus_run_new, c_record_handler>},
                                {"cursus_run_new_batches", by_c_run<cursus_run_new_batches, c_batch_handler>}};

/** Checks all rows at the same time, because they mostly wait. */
inline void for_each_way(std::initializer_list<ways> table, void (*check)(const way &)) {
  std::vector<std::future<void>> rows;
  for (const ways &group : table) {
    for (const way &row : group) {
      rows.push_back(std::async(std::launch::async, [&row, check] {
        current_row = row.name;
        check(row);
      }));
    }
  }
  for (auto &row : rows) row.get();
}
