// Copies a topic into SQLite exactly once, until SIGINT or SIGTERM. CURSUS_CONSUMER_* variables override its settings.
//
//     c++ -std=c++23 -pthread sqlite_sink.cpp $(pkg-config --cflags --libs cursus-consumer sqlite3) -o sqlite_sink
//     ./sqlite_sink orders.db

#include <sqlite3.h>

#include <format>
#include <memory>
#include <optional>
#include <print>
#include <stdexcept>
#include <string>
#include <string_view>

#include <cursus_consumer.hpp>

/** A connection. Closing it rolls back an open transaction. */
class database {
public:
  explicit database(const std::string &path) {
    sqlite3 *opened = nullptr;
    const int result = sqlite3_open(path.c_str(), &opened);
    connection_.reset(opened);
    check(result);
    check(sqlite3_busy_timeout(opened, 1000));
  }

  /** Runs a statement, and returns the first value of its result, if there is one. */
  std::optional<std::string> execute(const char *sql, std::initializer_list<std::string_view> parameters = {}) {
    sqlite3_stmt *prepared = nullptr;
    check(sqlite3_prepare_v2(connection_.get(), sql, -1, &prepared, nullptr));
    const std::unique_ptr<sqlite3_stmt, decltype(&sqlite3_finalize)> statement(prepared, sqlite3_finalize);
    int number = 0;
    for (const std::string_view value : parameters) {
      number++;
      check(sqlite3_bind_text64(prepared, number, value.data(), value.size(), SQLITE_STATIC, SQLITE_UTF8));
    }

    const int result = sqlite3_step(prepared);
    if (result == SQLITE_DONE) return std::nullopt;
    if (result != SQLITE_ROW) check(result);
    return reinterpret_cast<const char *>(sqlite3_column_text(prepared, 0));
  }

private:
  void check(int result) const {
    if (result == SQLITE_OK) return;
    const char *message = sqlite3_errmsg(connection_.get());
    // The run waits until the lock is released or the disk has room. Other errors end it after the retries.
    if (result == SQLITE_BUSY || result == SQLITE_FULL) throw cursus::unavailable_error(message);
    throw std::runtime_error(message);
  }

  std::unique_ptr<sqlite3, decltype(&sqlite3_close)> connection_{nullptr, sqlite3_close};
};

/** Returns the partition's checkpoint, or nothing before its first write. */
static std::optional<std::string> stored_checkpoint(database &db, const cursus::topic_partition &place) {
  db.execute("CREATE TABLE IF NOT EXISTS checkpoints (partition TEXT PRIMARY KEY, checkpoint TEXT NOT NULL)");
  return db.execute("SELECT checkpoint FROM checkpoints WHERE partition = ?", {std::format("{}", place)});
}

/** Replaces the checkpoint and inserts the records, in one transaction. */
static void store(database &db, const cursus::batch &batch, const cursus::call &call) {
  const cursus::topic_partition place = batch[0].place();
  db.execute("BEGIN IMMEDIATE");
  if (stored_checkpoint(db, place) != call.previous_checkpoint()) {
    throw std::runtime_error("the database has another checkpoint");
  }
  db.execute("REPLACE INTO checkpoints VALUES (?, ?)", {std::format("{}", place), call.checkpoint()});
  db.execute("CREATE TABLE IF NOT EXISTS orders (key BLOB, value BLOB)");
  for (const auto &record : batch) {
    db.execute("INSERT INTO orders VALUES (CAST(? AS BLOB), CAST(? AS BLOB))", {record.key(), record.value()});
  }
  db.execute("COMMIT");
}

int main(int count, char **arguments) try {
  if (count != 2) {
    std::println(stderr, "usage: {} DATABASE_FILE", arguments[0]);
    return 2;
  }
  const std::string path = arguments[1];
  cursus::settings settings{{"brokers", "127.0.0.1:9000"}, {"topic", "orders"}, {"group_id", "sqlite-sink"}};
  cursus::consumer consumer(settings.load_environment());
  consumer.stop_on_signals();

  // Each call opens its own connection, because calls can run on any of the run's threads.
  cursus::run_options options;
  options.max_records = 1000;
  options.load_checkpoint = [&](const cursus::topic_partition &place) {
    database db(path);
    return stored_checkpoint(db, place);
  };
  const auto write = [&](const cursus::batch &batch, const cursus::call &call) {
    database db(path);
    store(db, batch, call);
  };
  consumer.run_batches(write, options);
  return 0;
} catch (const std::exception &error) {
  std::println(stderr, "{}", error.what());
  return 1;
}
