/* Linked into the test programs, to keep the developer's settings from them and the examples that they start. */

#include <stdlib.h>
#include <string.h>

extern char **environ;

__attribute__((constructor)) static void remove_settings(void) {
  static const char prefix[] = "CURSUS_CONSUMER_";
  for (char **entry = environ; *entry;) {
    const char *equals = strchr(*entry, '=');
    if (!equals || strncmp(*entry, prefix, strlen(prefix)) != 0) {
      entry++;
      continue;
    }
    char *name = strndup(*entry, (size_t)(equals - *entry));
    if (!name || unsetenv(name) != 0) abort();
    free(name);
    /* unsetenv may have moved the entries. */
    entry = environ;
  }
}
