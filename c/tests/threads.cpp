// The library's own threads.

#include <signal.h>
#include <unistd.h>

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
  // By default, Tokio's lookup thread exits after 10 idle seconds, and the sanitizer reports that nobody joined it.
  consumer.close();
  std::this_thread::sleep_for(12s);
#endif
}
