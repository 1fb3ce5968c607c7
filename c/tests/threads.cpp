// The library's own threads.

#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <thread>

#include "test.hpp"

/** Returns settings with a host name, whose lookup needs another thread. */
static cursus::settings with_host_name(const cluster &cluster) {
  const std::string brokers = cluster.brokers();
  cursus::settings settings = cluster.settings();
  settings.set("brokers", "localhost" + brokers.substr(brokers.rfind(':')));
  return settings;
}

TEST(library_threads_take_no_signals_and_do_not_leak) {
  cluster cluster;
  cursus::consumer consumer(with_host_name(cluster));
  consumer.start(time_limit);
  sigset_t wanted, before;
  sigemptyset(&wanted);
  sigaddset(&wanted, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &wanted, &before);
  CHECK(!sigismember(&before, SIGTERM));
  kill(getpid(), SIGTERM);
  int number = 0;
  sigwait(&wanted, &number);
  EQUAL(number, SIGTERM);
#ifdef __SANITIZE_THREAD__
  // The sanitizer reports a thread that ends without being joined or detached, as Tokio's do by default after 10 s.
  consumer.close();
  std::this_thread::sleep_for(12s);
#endif
}

TEST(handler_threads_inherit_the_signal_mask_of_the_run) {
  cluster cluster(2);
  cluster.fill(2);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true).set("concurrency", 2));
  sigset_t blocked;
  sigemptyset(&blocked);
  sigaddset(&blocked, SIGUSR1);
  pthread_sigmask(SIG_SETMASK, &blocked, nullptr);
  std::atomic<int> started = 0;
  const auto deadline = std::chrono::steady_clock::now() + time_limit;
  consumer.run([&](const cursus::record &) {
    sigset_t mask;
    pthread_sigmask(SIG_BLOCK, nullptr, &mask);
    CHECK(sigismember(&mask, SIGUSR1) && !sigismember(&mask, SIGTERM));
    // The calls overlap, so at least one is not on the caller's thread.
    for (started++; started < 2; std::this_thread::sleep_for(1ms)) CHECK(std::chrono::steady_clock::now() < deadline);
  });
  EQUAL(started.load(), 2);
}
