// Compiles the headers together with the macros of Qt, Windows and curses, and checks that the program keeps those macros.

#if MACROS_FIRST
// Some standard libraries remove `min` and `max`, or fail with them, so include these before the macros.
#include <chrono>
#include <format>
#include <functional>
#include <limits>
#include <locale>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <sstream>
#include <stop_token>
#include <string>
#include <thread>
#include <vector>
#else
#include <cursus_consumer.hpp>
#include <cursus_embedded.hpp>
#endif

#include <cursus_consumer.h>

// Lookup by argument type would find this function of the program from any unqualified call in the headers.
void check(cursus_error_t *);

// Qt.
#define emit
#define foreach(variable, container) for (variable : container)
#define forever for (;;)
#define signals public
#define slots

// Windows.
#define DELETE 0x10000
#define ERROR 0
#define IN
#define OPTIONAL
#define OUT
#define far
#define interface struct
#define max(a, b) ((a) > (b) ? (a) : (b))
#define min(a, b) ((a) < (b) ? (a) : (b))
#define near
#define small char

// curses.
#define ERR (-1)
#define OK (0)
#define timeout(delay) (delay)

#include <cursus_consumer.hpp>
#include <cursus_embedded.hpp>

static_assert(min(1, 2) == 1 && max(1, 2) == 2 && ERROR == 0 && timeout(5) == 5);

class reader {
signals:
  void received(std::size_t count);

public slots:
  void read(cursus::consumer &consumer) {
    consumer.start(cursus::timeout::never());
    forever emit received(consumer.poll().size());
  }
};

// GCC warns about a parameter that shadows a member function only if it is a function pointer.
void run(cursus::consumer &consumer, void (*handle)(const cursus::record &),
         void (*on_failure)(const cursus::record &, std::exception_ptr), bool (*is_outage)(const std::exception &)) {
  cursus::run_options options;
  options.unavailable_on = is_outage;
  const cursus::handler<cursus::record> stored = handle;
  consumer.run(stored, options, on_failure);
}
