/*
 * Loads the library, starts a consumer for an unreachable broker, and calls dlclose. The library's threads keep
 * running, so its code must stay mapped.
 */

#define _POSIX_C_SOURCE 200809L

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#ifdef _WIN32
#include <windows.h>
#define dlopen(path, flags) LoadLibraryA(path)
#define dlsym(library, name) (void *)(INT_PTR)GetProcAddress(library, name)
#define dlerror() "cannot load the library"
#define dlclose FreeLibrary
#define nanosleep(time, rest) Sleep((time)->tv_nsec / 1000000)
#define SEND_SIGTERM() (void)0
#else
#include <dlfcn.h>
#define SEND_SIGTERM() raise(SIGTERM)
#endif

#include "../../include/cursus_consumer.h"

/*
 * Looks up a library function. ISO C has no cast from a data pointer to a function pointer, so this copies the bytes.
 */
#define FIND(name)                                            \
  void *name##_found = dlsym(library, #name);                 \
  __typeof__(&name) name##_;                                  \
  if (!name##_found) return puts("missing symbol " #name), 1; \
  memcpy(&name##_, &name##_found, sizeof name##_found)

int main(int count, char **arguments) {
  void *library = count == 2 ? dlopen(arguments[1], RTLD_NOW) : nullptr;
  if (!library) return puts(dlerror()), 1;
  FIND(cursus_settings_new);
  FIND(cursus_settings_set_brokers);
  FIND(cursus_settings_set_topic);
  FIND(cursus_settings_set_group_id);
  FIND(cursus_settings_free);
  FIND(cursus_consumer_new);
  FIND(cursus_consumer_start);
  FIND(cursus_consumer_stop_on_signals);
  FIND(cursus_consumer_free);
  FIND(cursus_error_free);

  cursus_settings_t *settings = cursus_settings_new_();
  cursus_settings_set_brokers_(settings, "127.0.0.1:1");
  cursus_settings_set_topic_(settings, "t");
  cursus_settings_set_group_id_(settings, "g");
  cursus_consumer_t *consumer;
  cursus_error_free_(cursus_consumer_new_(settings, &consumer));
  cursus_settings_free_(settings);
  cursus_error_free_(cursus_consumer_start_(consumer, 10));
  if (cursus_consumer_stop_on_signals_(consumer, 10)) return puts("cannot stop on signals"), 1;
  SEND_SIGTERM();
  cursus_consumer_free_(consumer);
  dlclose(library);
  /* The library's handler still receives a repeat of the signal. */
  SEND_SIGTERM();
  /* Give the library's threads time to wake up. */
  const struct timespec moment = {0, 200 * 1000 * 1000};
  nanosleep(&moment, nullptr);
  return 0;
}
