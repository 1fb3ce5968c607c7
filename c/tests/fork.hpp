// Runs a part of a test in a child process.

#pragma once

#include <sys/wait.h>
#include <unistd.h>

#include "test.hpp"

/** Runs a function in a forked child. Returns its exit status, or minus the number of the signal that killed it. */
template <class Run>
int forked(Run run) {
  const pid_t child = fork();
  if (child == 0) {
    alarm(20);
    run();
    std::exit(0);
  }
  int status = 0;
  CHECK(waitpid(child, &status, 0) == child);
  return WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
}
