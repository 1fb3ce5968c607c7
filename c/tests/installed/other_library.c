/* Calls the other Rust library before the example's main function runs. */

#include <stdlib.h>

bool other_library_catches_a_panic(void);

__attribute__((constructor)) static void use_other_library(void) {
  if (!other_library_catches_a_panic()) abort();
}
