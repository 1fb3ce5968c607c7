// Runs the SQLite sink through a failed write, a kill, a locked database and a restore. Each record must have one row.

#include <signal.h>
#include <sqlite3.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>

#include "../test.hpp"

static sqlite3 *database;

static void execute(const char *statements) {
  if (sqlite3_exec(database, statements, nullptr, nullptr, nullptr) != SQLITE_OK) {
    fail(__FILE__, __LINE__, sqlite3_errmsg(database));
  }
}

/** Returns the result of a query, or 0 if its table does not exist yet. */
static int count(const char *query = "SELECT count(*) FROM orders") {
  int found = 0;
  const auto read = [](void *result, int, char **values, char **) {
    *static_cast<int *>(result) = std::atoi(values[0]);
    return 0;
  };
  sqlite3_exec(database, query, read, &found, nullptr);
  return found;
}

static void await_rows(int expected) {
  while (count() < expected) usleep(10'000);
}

static void check_rows(int expected) {
  EQUAL(count(), expected);
  EQUAL(count("SELECT count(DISTINCT value) FROM orders WHERE typeof(value) = 'blob'"), expected);
}

static void produce(cluster &target, int records) {
  static int produced = 0;
  for (const int end = produced + records; produced < end; produced++) {
    const std::string value = std::string("\xff\0", 2) + shown(produced);
    const auto *bytes = reinterpret_cast<const std::uint8_t *>(value.data());
    const cursus_embedded_record_t record{nullptr, 0, bytes, value.size()};
    cursus::check(cursus_embedded_produce(target, "t", produced % 2, &record, 1, nullptr));
  }
}

class sink {
public:
  /** Each sink has a new group, so that only its checkpoints can tell it where to continue. */
  sink(const char *program, const std::string &path) {
    static int groups = 0;
    setenv("CURSUS_CONSUMER_GROUP_ID", ("g" + shown(groups++)).c_str(), 1);
    int ends[2];
    CHECK(pipe(ends) == 0);
    process_ = fork();
    if (process_ == 0) {
      alarm(100);
      dup2(ends[1], STDERR_FILENO);
      execl(program, program, path.c_str(), nullptr);
      _exit(127);
    }
    close(ends[1]);
    log_ = fdopen(ends[0], "r");
  }
  ~sink() { std::fclose(log_); }

  void await_log(const char *text) {
    char line[2000] = "";
    while (!std::string_view(line).contains(text)) CHECK(std::fgets(line, sizeof line, log_));
  }

  /** Sends a signal, unless it is 0, and returns the exit status. */
  int end(int signal) {
    kill(process_, signal);
    int status = 0;
    CHECK(waitpid(process_, &status, 0) == process_);
    return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
  }

private:
  pid_t process_;
  FILE *log_;
};

int main(int, char **arguments) {
  std::string folder = std::filesystem::temp_directory_path() / "cursus-XXXXXX";
  CHECK(mkdtemp(folder.data()));
  const std::string path = folder + "/orders.db";
  CHECK(sqlite3_open(path.c_str(), &database) == SQLITE_OK);
  sqlite3_busy_timeout(database, 20'000);
  cluster cluster(2);
  setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers(), 1);
  setenv("CURSUS_CONSUMER_TOPIC", "t", 1);

  produce(cluster, 100);
  sink killed(arguments[1], path);
  await_rows(100);
  killed.end(SIGKILL);
  execute("CREATE TABLE old_checkpoints AS SELECT * FROM checkpoints");

  // A write that fails after some of its rows leaves neither rows nor a checkpoint.
  execute(
      "CREATE TRIGGER refuse BEFORE INSERT ON orders WHEN (SELECT count(*) FROM orders) = 105 "
      "BEGIN SELECT RAISE(ABORT, 'refused'); END");
  produce(cluster, 100);
  sink failing(arguments[1], path);
  failing.await_log("refused");
  EQUAL(failing.end(0), 1);
  check_rows(100);
  execute("DROP TRIGGER refuse");

  sink running(arguments[1], path);
  await_rows(200);
  execute("BEGIN EXCLUSIVE");
  produce(cluster, 100);
  running.await_log("a dependency is unavailable");
  execute("COMMIT");
  await_rows(300);
  check_rows(300);

  // The next write finds another checkpoint, and the sink refills the restored database.
  execute(
      "BEGIN IMMEDIATE; DELETE FROM orders WHERE rowid > 100; "
      "REPLACE INTO checkpoints SELECT * FROM old_checkpoints; COMMIT");
  produce(cluster, 100);
  await_rows(400);
  EQUAL(running.end(SIGTERM), 0);
  check_rows(400);

  sqlite3_close(database);
  std::filesystem::remove_all(folder);
  return 0;
}
