# The C and C++ tests, built against the installation in target/c. `make test-c` runs them.
cmake_minimum_required(VERSION 4.4)
project(cursus_tests LANGUAGES C CXX)

find_package(cursus_consumer REQUIRED)
find_package(cursus_embedded REQUIRED)
set(NLOHMANN_JSON "" CACHE PATH "Where nlohmann/json.hpp is")

set(CMAKE_C_STANDARD 23)
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
# No source uses modules.
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
find_package(Threads REQUIRED)
if(MSVC)
  # A unity build can exceed the default limit of sections in an object file.
  add_compile_options(/bigobj)
else()
  add_compile_options(-Wall -Wextra -Wpedantic -Werror)
endif()
link_libraries(cursus::consumer cursus::embedded Threads::Threads)
enable_testing()

# For `make sanitize`. The library is instrumented too, so the tests must link Rust's sanitizer runtime.
set(SANITIZER "" CACHE STRING "address or thread")
set(SANITIZER_RUNTIME "" CACHE FILEPATH "The runtime that comes with Rust")
if(SANITIZER)
  add_compile_options(-fsanitize=${SANITIZER} -g)
  add_link_options(-rdynamic LINKER:--whole-archive ${SANITIZER_RUNTIME} LINKER:--no-whole-archive)
  set(RUNTIME_NEEDS dl rt m resolv)
  link_libraries(${RUNTIME_NEEDS})
endif()

# The tests that run on Windows do not read the environment.
if(NOT WIN32)
  add_library(clean_environment OBJECT clean_environment.c)
  link_libraries(clean_environment)
endif()

# Every function that the headers have, for the test that calls all of them.
set(functions "")
foreach(header cursus_consumer cursus_embedded)
  file(STRINGS ${PROJECT_SOURCE_DIR}/../../include/${header}.h lines REGEX "^[a-z].*[ *]cursus_[a-z_]+\\(")
  foreach(line ${lines})
    string(REGEX REPLACE "^.*[ *](cursus_[a-z_]+)\\(.*$" "FUNCTION(\\1)\n" line "${line}")
    string(APPEND functions "${line}")
  endforeach()
endforeach()
file(CONFIGURE OUTPUT functions.inc CONTENT "${functions}" @ONLY)
include_directories(${CMAKE_CURRENT_BINARY_DIR})

# Each test runs in its own process.
set(sources arguments.cpp checkpoints.cpp defaults.cpp embedded.cpp environment.cpp events.cpp finishing.cpp handlers.cpp handover.cpp
  kept_records.cpp lifecycle.cpp logging.cpp
  monitoring.cpp outputs.cpp polling.cpp processes.cpp promises.cpp protocols.cpp security.cpp signals.cpp stop.cpp stop_tokens.cpp
  testing.cpp threads.cpp versions.cpp)
if(WIN32)
  set(sources arguments.cpp events.cpp handlers.cpp kept_records.cpp outputs.cpp polling.cpp promises.cpp security.cpp)
endif()
add_executable(tests main.cpp ${sources})
# Compiling the sources together parses the headers and instantiates their templates only once.
set_target_properties(tests PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0)
target_compile_definitions(tests PRIVATE SETTINGS_FOLDER="${PROJECT_SOURCE_DIR}/../../tests/settings")
target_compile_definitions(tests PRIVATE SIGNAL_CASES="${PROJECT_SOURCE_DIR}/../../tests/signals/cases.txt")
target_compile_definitions(tests PRIVATE CHECKPOINT_FIXTURES="${PROJECT_SOURCE_DIR}/../../tests/checkpoints")
add_library(layout OBJECT layout.c)

# CMake would otherwise treat the installed headers as system headers, which hides their warnings.
set(CMAKE_NO_SYSTEM_FROM_IMPORTED ON)

# A plugin host, which loads the library with dlopen instead of linking it.
add_executable(unload unload.c)
set_property(TARGET unload PROPERTY LINK_LIBRARIES ${CMAKE_DL_LIBS} ${RUNTIME_NEEDS})
get_target_property(library cursus::consumer IMPORTED_LOCATION)
add_test(NAME dlclose_keeps_library_threads_alive COMMAND unload ${library})
set_tests_properties(dlclose_keeps_library_threads_alive PROPERTIES TIMEOUT 120)

foreach(source ${sources})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${source})
  file(STRINGS ${source} lines REGEX "^TEST\\(")
  if(NOT CMAKE_SYSTEM_NAME STREQUAL Linux)
    list(FILTER lines EXCLUDE REGEX edge_triggered)
  endif()
  foreach(line ${lines})
    string(REGEX REPLACE "^TEST\\((.*)\\).*$" "\\1" name "${line}")
    add_test(NAME ${name} COMMAND tests ${name})
    # Unless clean_environment.c removes this variable, the tests that load the environment fail.
    set_tests_properties(${name} PROPERTIES TIMEOUT 120 ENVIRONMENT CURSUS_CONSUMER_INHERITED=1)
    # These files' tests wait longest on timers, so CTest starts them first.
    if(source MATCHES "^(defaults|promises|versions)")
      set_tests_properties(${name} PROPERTIES COST 1)
    endif()
  endforeach()
endforeach()

# The rest is the second tier: its programs belong to this target, and its tests have the label of the same name.
add_custom_target(second_tier)

add_subdirectory(cases)

# The headers must compile before and after those of Qt, Windows and curses, and without shadowing a name.
foreach(macros_first 0 1)
  add_library(macros_${macros_first} OBJECT EXCLUDE_FROM_ALL macros.cpp)
  target_compile_definitions(macros_${macros_first} PRIVATE MACROS_FIRST=${macros_first})
  target_compile_options(macros_${macros_first} PRIVATE $<$<NOT:$<BOOL:${MSVC}>>:-Wshadow>)
  add_dependencies(second_tier macros_${macros_first})
endforeach()

# The rest needs Unix tools. The Windows suite has no tiers.
if(WIN32)
  set_target_properties(second_tier PROPERTIES EXCLUDE_FROM_ALL OFF)
  return()
endif()

# An old standard gets one diagnostic from the C++ header, and none from the C header.
add_test(NAME an_old_standard_gets_one_error COMMAND sh -ec "
  echo '#include <cursus_consumer.h>' >old_standard.cpp
  \"$@\" old_standard.cpp
  echo '#include <cursus_consumer.hpp>' >>old_standard.cpp
  \"$@\" old_standard.cpp 2>&1 | grep 'error:' >old_standard.log
  grep -e -std=c++23 old_standard.log
  test $(wc -l <old_standard.log) -eq 1"
  sh ${CMAKE_CXX_COMPILER} -std=c++11 -fsyntax-only -I${PROJECT_SOURCE_DIR}/../../include)
set_tests_properties(an_old_standard_gets_one_error PROPERTIES LABELS second_tier)

# Mistakes get a warning, and correct code gets none.
function(add_warning_test name compiler standard source)
  add_test(NAME warnings.${name} COMMAND sh ${PROJECT_SOURCE_DIR}/warnings/check.sh ${PROJECT_SOURCE_DIR}/warnings/${source}
    ${compiler} -std=${standard} -I${PROJECT_SOURCE_DIR}/../../include)
  set_tests_properties(warnings.${name} PROPERTIES LABELS second_tier)
endfunction()
add_warning_test(c ${CMAKE_C_COMPILER} c23 results.c)
add_warning_test(cpp ${CMAKE_CXX_COMPILER} c++23 results.cpp)
# Only Clang has `lifetimebound`. Debian's unversioned one is too old for the headers.
find_program(CLANG NAMES clang++-22)
if(CMAKE_CXX_COMPILER_ID MATCHES Clang)
  add_warning_test(lifetimes ${CMAKE_CXX_COMPILER} c++23 lifetimes.cpp)
elseif(CLANG)
  add_warning_test(lifetimes ${CLANG} c++23 lifetimes.cpp)
else()
  add_test(NAME warnings.lifetimes COMMAND sh -c "echo 'needs clang++-22'; exit 77")
  set_tests_properties(warnings.lifetimes PROPERTIES SKIP_RETURN_CODE 77 LABELS second_tier)
endif()

# A result that is no output is an error with the remedy.
add_test(NAME a_wrong_result_does_not_compile COMMAND sh -ec "
  if \"$@\" >wrong_results.log 2>&1; then exit 1; fi
  test $(grep -c 'error: .*a handler must return' wrong_results.log) -eq 4
  test $(grep -c 'error: .*a failure callback must return' wrong_results.log) -eq 1"
  sh ${CMAKE_CXX_COMPILER} -std=c++23 -fsyntax-only -I${PROJECT_SOURCE_DIR}/../../include -isystem ${NLOHMANN_JSON}
  ${PROJECT_SOURCE_DIR}/warnings/wrong_results.cpp)
set_tests_properties(a_wrong_result_does_not_compile PROPERTIES LABELS second_tier)

# Compile the headers without extensions, and without run-time type information.
set(headers "#include <cursus_consumer.h>\n#include <cursus_embedded.h>\n")
file(CONFIGURE OUTPUT headers.c CONTENT "${headers}int main(void) { return 0; }\n")
add_executable(c_headers EXCLUDE_FROM_ALL ${CMAKE_CURRENT_BINARY_DIR}/headers.c)
set_target_properties(c_headers PROPERTIES C_EXTENSIONS OFF)
add_dependencies(second_tier c_headers)
add_library(no_rtti OBJECT EXCLUDE_FROM_ALL ../examples/service.cpp)
add_dependencies(second_tier no_rtti)
target_compile_options(no_rtti PRIVATE -fno-rtti)

# Complete programs in the documentation.
set(shown ${CMAKE_CURRENT_BINARY_DIR}/readme)
file(REMOVE_RECURSE ${shown})
file(MAKE_DIRECTORY ${shown})
execute_process(COMMAND awk -v "folder=${shown}/" "/^```(c|cpp)$/ { file = folder \"program\" ++n \".\" substr($0, 4); next }
  /^```/ { file = \"\" } file { print > file }" ../README.md ../../docs/poll-programs.md ../../docs/testing.md
  WORKING_DIRECTORY ${PROJECT_SOURCE_DIR} COMMAND_ERROR_IS_FATAL ANY)
file(GLOB programs ${shown}/*)
foreach(program ${programs})
  get_filename_component(name ${program} NAME_WE)
  add_executable(${name} EXCLUDE_FROM_ALL ${program})
  add_dependencies(second_tier ${name})
endforeach()
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ../README.md)

# The manual's C examples are static functions, so -Werror fails the build if manual.c does not call one.
file(GLOB pages CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/../../docs/*.md)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${pages})
list(FILTER pages EXCLUDE REGEX "/poll-programs\\.md$")
execute_process(COMMAND awk "/^```/ { inside = /^```c$/; next } inside" ${pages}
  OUTPUT_FILE ${CMAKE_CURRENT_BINARY_DIR}/manual.inc COMMAND_ERROR_IS_FATAL ANY)
add_executable(manual EXCLUDE_FROM_ALL manual.c)
file(MAKE_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/manual-files)
add_test(NAME manual_examples_run COMMAND manual WORKING_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/manual-files)
set_tests_properties(manual_examples_run PROPERTIES TIMEOUT 120 LABELS second_tier)

# The same for its C++ examples, apart from the complete programs above. The libpq recipe gets its own file.
list(FILTER pages EXCLUDE REGEX "/testing\\.md$")
file(REMOVE ${CMAKE_CURRENT_BINARY_DIR}/manual_cpp.inc ${CMAKE_CURRENT_BINARY_DIR}/manual_libpq.inc)
execute_process(COMMAND awk "/^#+ / { file = /libpq/ ? \"manual_libpq.inc\" : \"manual_cpp.inc\" }
  /^```/ { inside = /^```cpp$/; next } inside { print > file }" ${pages}
  WORKING_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR} COMMAND_ERROR_IS_FATAL ANY)
add_executable(manual_cpp EXCLUDE_FROM_ALL main.cpp manual.cpp)
add_dependencies(second_tier manual manual_cpp)
set_target_properties(manual_cpp PROPERTIES UNITY_BUILD ON)
foreach(name handlers_example_handles_and_commits failures_example_gives_up_only_the_bad_record
    partition_example_commits_each_part)
  add_test(NAME ${name} COMMAND manual_cpp ${name})
  set_tests_properties(${name} PROPERTIES TIMEOUT 120 LABELS second_tier)
endforeach()

find_package(PostgreSQL QUIET)
file(GLOB debian_postgresql /usr/lib/postgresql/*/bin)
find_program(INITDB initdb PATHS ${debian_postgresql})
set(name libpq_recipe_gives_up_no_good_record)
if(PostgreSQL_FOUND AND INITDB)
  target_sources(manual_cpp PRIVATE libpq.cpp)
  target_link_libraries(manual_cpp PostgreSQL::PostgreSQL)
  # PATH may have a link to initdb, and none to the server beside it.
  file(REAL_PATH ${INITDB} initdb)
  get_filename_component(postgresql_programs ${initdb} DIRECTORY)
  target_compile_definitions(manual_cpp PRIVATE "POSTGRESQL_PROGRAMS=\"${postgresql_programs}\"")
  add_test(NAME ${name} COMMAND manual_cpp ${name})
else()
  add_test(NAME ${name} COMMAND sh -c "echo 'needs libpq and a PostgreSQL server program'; exit 77")
endif()
set_tests_properties(${name} PROPERTIES TIMEOUT 120 SKIP_RETURN_CODE 77 LABELS second_tier)

find_program(PKG_CONFIG NAMES pkgconf pkg-config REQUIRED)
add_subdirectory(installed EXCLUDE_FROM_ALL)
get_directory_property(drivers DIRECTORY installed BUILDSYSTEM_TARGETS)
add_dependencies(second_tier ${drivers})
