// Runs the test named on the command line.

#include "test.hpp"

int main(int count, char **arguments) {
  const auto test = count == 2 ? tests().find(arguments[1]) : tests().end();
  if (test == tests().end()) {
    for (const auto &[name, run] : tests()) std::printf("%s\n", name.c_str());
    return 2;
  }
  try {
    test->second();
  } catch (const std::exception &error) {
    fail(arguments[1], 0, error.what());
  }
  return 0;
}
