// Runs the manual's libpq recipe, which CMake extracts into manual_libpq.inc, against a PostgreSQL server that restarts.

#include <libpq-fe.h>
#include <pwd.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <mutex>
#include <set>
#include <thread>
#include <vector>

#include "test.hpp"

static std::string database_url;

#include "manual_libpq.inc"

template <class Condition>
static void await(Condition holds) {
  const auto deadline = std::chrono::steady_clock::now() + time_limit;
  while (!holds()) {
    CHECK(std::chrono::steady_clock::now() < deadline);
    std::this_thread::sleep_for(5ms);
  }
}

/** A server in a temporary folder. It listens only on a Unix socket there. */
class postgresql {
public:
  postgresql() {
    CHECK(mkdtemp(folder_.data()));
    if (user_) CHECK(chown(folder_.c_str(), user_->pw_uid, user_->pw_gid) == 0);
    database_url = "host='" + folder_ + "' port=5432 dbname=postgres user=test";
    int status = 0;
    CHECK(waitpid(spawn("initdb", {"--auth=trust", "--username=test", "--no-sync", "--locale=C"}), &status, 0) > 0);
    EQUAL(status, 0);
  }

  ~postgresql() {
    stop();
    std::filesystem::remove_all(folder_);
  }

  void start() {
    server_ = spawn("postgres", {"-k", folder_, "--port=5432", "--listen_addresses=", "--fsync=off"});
    await([] { return PQping(database_url.c_str()) == PQPING_OK; });
  }

  void stop() {
    if (server_ == 0) return;
    kill(server_, SIGINT);
    waitpid(server_, nullptr, 0);
    server_ = 0;
  }

  /** Runs statements on a new connection, and returns the first value of the result, if there is one. */
  std::string query(const char *statements) {
    const std::string url = database_url + " options=--default_transaction_read_only=off";
    PGconn *connection = PQconnectdb(url.c_str());
    PGresult *result = PQexec(connection, statements);
    EQUAL(std::string(PQerrorMessage(connection)), "");
    const std::string value = PQntuples(result) > 0 ? PQgetvalue(result, 0, 0) : "";
    PQclear(result);
    PQfinish(connection);
    return value;
  }

private:
  pid_t spawn(const std::string &program, std::vector<std::string> words) {
    words.insert(words.begin(), {POSTGRESQL_PROGRAMS "/" + program, "-D", folder_ + "/data"});
    std::vector<char *> arguments;
    for (auto &word : words) arguments.push_back(word.data());
    arguments.push_back(nullptr);

    const pid_t child = fork();
    CHECK(child >= 0);
    if (child > 0) return child;
    if (user_ && (setgid(user_->pw_gid) != 0 || setuid(user_->pw_uid) != 0)) _exit(126);
    if (chdir(folder_.c_str()) == 0) execv(arguments[0], arguments.data());
    _exit(127);
  }

  std::string folder_ = std::filesystem::temp_directory_path() / "cursus-XXXXXX";
  // PostgreSQL refuses to run as root.
  const passwd *user_ = geteuid() == 0 ? getpwnam("nobody") : nullptr;
  pid_t server_ = 0;
};

/** The threads that have called the handler for each offset. */
class callers {
public:
  void add(std::uint64_t offset) {
    const std::lock_guard lock(mutex_);
    threads_[offset].insert(std::this_thread::get_id());
  }

  std::size_t of(std::uint64_t offset) {
    const std::lock_guard lock(mutex_);
    return threads_[offset].size();
  }

private:
  std::mutex mutex_;
  std::map<std::uint64_t, std::set<std::thread::id>> threads_;
};

TEST(libpq_recipe_gives_up_no_good_record) {
  // A failed check exits, which destroys only static objects.
  static postgresql database;
  database.start();
  database.query("CREATE TABLE orders (value bytea PRIMARY KEY CHECK (value <> 'bad'))");

  cluster cluster(1);
  cursus::check(cursus_embedded_create_topic(cluster, "failed", 1));
  cursus::consumer consumer(cluster.settings().set("auto_commit_interval_ms", "10"));
  std::uint64_t end = 0;
  const auto produce = [&](const std::string &value) {
    const cursus_embedded_record_t record{nullptr, 0, reinterpret_cast<const uint8_t *>(value.data()), value.size()};
    cursus::check(cursus_embedded_produce(cluster, "t", 0, &record, 1, &end));
  };
  const auto await_commit = [&] { await([&] { return cluster.committed() == end; }); };

  // Without retries, any error that the recipe does not report as an outage gives up its record.
  cursus::run_options options;
  options.ordering = cursus::ordering::none;
  options.concurrency = 4;
  options.max_retries = 0;
  options.retry_backoff = 10ms;
  options.max_retry_backoff = 10ms;
  options.dead_letter_topic = "failed";
  callers threads;
  const auto handler = [&](const cursus::record &record) {
    threads.add(record.offset());
    // Holding each call until its group of four has started gives every record another thread.
    const std::uint64_t first = record.offset() / 4 * 4;
    if (first < 8) await([&] { return threads.of(first + 3) > 0; });
    insert(record);
  };
  std::thread run([&] { consumer.run(handler, options); });

  current_row = "a healthy server";
  for (const auto &value : {std::string(), std::string("\0\xff", 2), std::string("a"), std::string("b")})
    produce(value);
  await_commit();

  current_row = "a restart that leaves the threads with dead connections";
  database.stop();
  database.start();
  for (const char *value : {"c", "d", "e", "f"}) produce(value);
  await_commit();
  EQUAL(cursus_stats_handler_failures(consumer.stats().get()), 0u);

  current_row = "an outage in which the retries move between threads";
  database.stop();
  produce("g");
  await([&] { return threads.of(end - 1) >= 2; });
  database.start();
  await_commit();

  current_row = "a read-only server, whose connections stay read-only";
  database.query("ALTER DATABASE postgres SET default_transaction_read_only = on");
  database.stop();
  database.start();
  produce("h");
  await([&] { return threads.of(end - 1) >= 2; });
  database.query("ALTER DATABASE postgres RESET default_transaction_read_only");
  await_commit();
  EQUAL(cursus_stats_dead_letters(consumer.stats().get()), 0u);

  current_row = "a full disk";
  database.query(
      "CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';"
      "CREATE TRIGGER fill BEFORE INSERT ON orders EXECUTE FUNCTION fill()");
  produce("i");
  await([&] { return threads.of(end - 1) >= 2; });
  database.query("DROP TRIGGER fill ON orders");
  await_commit();
  EQUAL(cursus_stats_dead_letters(consumer.stats().get()), 0u);

  current_row = "a bad record";
  produce("bad");
  await_commit();
  EQUAL(cursus_stats_dead_letters(consumer.stats().get()), 1u);
  EQUAL(database.query("SELECT count(value) FROM orders"), "11");
  consumer.stop();
  run.join();
}
