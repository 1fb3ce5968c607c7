# Builds the examples against the installation, with CMake and with pkg-config, and runs them.
set(examples ${PROJECT_SOURCE_DIR}/../examples)
set(programs poll service)
if(CMAKE_SYSTEM_NAME STREQUAL Linux)
  list(APPEND programs epoll)
endif()
set(built ${CMAKE_CURRENT_BINARY_DIR})
set(strict "-Wall -Wextra -Wpedantic -Werror")
# The libraries are not on the loader's default path.
get_target_property(library cursus::consumer IMPORTED_LOCATION)
get_filename_component(folder ${library} DIRECTORY)

# Parsing the headers is most of the work of compiling a driver, so the drivers share a precompiled header.
file(CONFIGURE OUTPUT harness.cpp CONTENT "")
add_library(harness OBJECT ${built}/harness.cpp)
target_precompile_headers(harness PRIVATE ${PROJECT_SOURCE_DIR}/test.hpp)

# Adds a program that runs an example against an embedded cluster.
function(add_driver name source)
  add_executable(${name} ${source})
  target_precompile_headers(${name} REUSE_FROM harness)
endfunction()

add_test(NAME examples.cmake COMMAND ${CMAKE_CTEST_COMMAND} --build-and-test ${examples} ${built}/cmake
  --build-generator ${CMAKE_GENERATOR}
  --build-options -DCMAKE_PREFIX_PATH=${CMAKE_PREFIX_PATH} -DCMAKE_C_FLAGS=${strict} -DCMAKE_CXX_FLAGS=${strict})

# pkg-config escapes the spaces in paths, so these commands evaluate its output. They leave the flags in "$@".
set(flags "'${PKG_CONFIG}' --cflags --libs")
set(shared "eval set -- \"$(${flags} cursus-consumer)\"")
set(fully_static "eval set -- \"$(${flags} --static cursus-consumer)\"")
# Name the archive, because -l prefers the shared library.
set(static "eval set -- \"$(${flags} --static cursus-consumer | sed 's|-lcursus_consumer|\"${folder}/libcursus_consumer.a\"|')\"")
# The C++ example takes long to compile, so both kinds link one object file.
add_test(NAME examples.object COMMAND sh -ec "eval set -- \"$('${PKG_CONFIG}' --cflags cursus-consumer)\"
  '${CMAKE_CXX_COMPILER}' -std=c++23 ${strict} -pthread \"$@\" -c '${examples}'/service.cpp -o service.o")
set_tests_properties(examples.object PROPERTIES FIXTURES_SETUP object TIMEOUT 300 COST 100
  ENVIRONMENT PKG_CONFIG_PATH=${folder}/pkgconfig)
foreach(kind shared static)
  add_test(NAME examples.${kind} COMMAND sh -ec "mkdir -p ${kind} && cd ${kind}
    ${${kind}}
    '${CMAKE_C_COMPILER}' -std=c23 ${strict} '${examples}'/poll.c \"$@\" -o poll
    [ $(uname) != Linux ] || '${CMAKE_C_COMPILER}' -std=c23 ${strict} '${examples}'/epoll.c \"$@\" -o epoll
    '${CMAKE_CXX_COMPILER}' -pthread ../service.o \"$@\" -o service")
  set_tests_properties(examples.${kind} PROPERTIES FIXTURES_REQUIRED object ENVIRONMENT PKG_CONFIG_PATH=${folder}/pkgconfig)
endforeach()

add_driver(example_faults faults.cpp)
# epoll only counts records, so none of them can fail.
list(TRANSFORM programs APPEND .rebalance OUTPUT_VARIABLE rebalances)
foreach(test ${rebalances} poll_cpp.rebalance poll.failure poll_cpp.failure service.outage)
  string(REPLACE "." ";" arguments ${test})
  add_test(NAME examples.${test} COMMAND example_faults ${built}/cmake/${arguments})
  set_tests_properties(examples.${test} PROPERTIES FIXTURES_REQUIRED cmake TIMEOUT 120 ENVIRONMENT LD_LIBRARY_PATH=${folder})
endforeach()

add_driver(run_example example.cpp)
foreach(kind cmake shared static)
  # These builds are the longest tests, so COST starts them first.
  set_tests_properties(examples.${kind} PROPERTIES FIXTURES_SETUP ${kind} TIMEOUT 300 COST 100)
  foreach(example ${programs})
    add_test(NAME examples.${kind}.${example} COMMAND run_example ${built}/${kind}/${example})
    set_tests_properties(examples.${kind}.${example} PROPERTIES FIXTURES_REQUIRED ${kind} TIMEOUT 120
      ENVIRONMENT LD_LIBRARY_PATH=${folder})
  endforeach()
endforeach()

add_test(NAME examples.cmake.metrics COMMAND run_example ${built}/cmake/metrics 127.0.0.1:0)
add_test(NAME examples.cmake.poll_cpp COMMAND run_example ${built}/cmake/poll_cpp)
set_tests_properties(examples.cmake.metrics examples.cmake.poll_cpp PROPERTIES FIXTURES_REQUIRED cmake TIMEOUT 120
  ENVIRONMENT LD_LIBRARY_PATH=${folder})

foreach(example worker service)
  add_test(NAME examples.${example}.dead_letters COMMAND run_example ${built}/cmake/${example} dead)
  set_tests_properties(examples.${example}.dead_letters PROPERTIES FIXTURES_REQUIRED cmake TIMEOUT 120
    ENVIRONMENT LD_LIBRARY_PATH=${folder})
endforeach()

add_driver(run_redrive redrive.cpp)
foreach(example redrive_c redrive_cpp)
  add_test(NAME examples.${example} COMMAND run_redrive ${built}/cmake/${example})
  set_tests_properties(examples.${example} PROPERTIES FIXTURES_REQUIRED cmake TIMEOUT 120 ENVIRONMENT LD_LIBRARY_PATH=${folder})
endforeach()

foreach(method find_package FetchContent)
  add_test(NAME macos.rpath.${method} COMMAND ${CMAKE_COMMAND} -DMETHOD=${method} -DWORK=${built}/macos-${method}
    -P ${CMAKE_CURRENT_SOURCE_DIR}/macos/check.cmake)
endforeach()

if(NOT SANITIZER)
  add_test(NAME fetch_content.installed_program_starts COMMAND ${CMAKE_COMMAND} -DLIBRARY=${library} -DWORK=${built}/fetched
    -P ${CMAKE_CURRENT_SOURCE_DIR}/fetched/check.cmake)
endif()

include(http.cmake)

add_executable(stage ${examples}/stage.cpp)
target_include_directories(stage SYSTEM PRIVATE ${NLOHMANN_JSON})
# The tests' own libraries would clear the variables that configure the stage.
set_property(TARGET stage PROPERTY LINK_LIBRARIES cursus::consumer Threads::Threads ${RUNTIME_NEEDS})
add_driver(run_stage stage.cpp)
add_test(NAME examples.stage COMMAND run_stage $<TARGET_FILE:stage> cpp)
set_tests_properties(examples.stage PROPERTIES TIMEOUT 120)
add_test(NAME examples.stage_c COMMAND run_stage ${built}/cmake/stage_c c)
set_tests_properties(examples.stage_c PROPERTIES FIXTURES_REQUIRED cmake TIMEOUT 120 ENVIRONMENT LD_LIBRARY_PATH=${folder})

find_package(SQLite3 QUIET)
if(SQLite3_FOUND)
  add_executable(sqlite_sink ${examples}/sqlite_sink.cpp)
  # The tests' own libraries would clear the variables that configure the sink.
  set_property(TARGET sqlite_sink PROPERTY LINK_LIBRARIES cursus::consumer SQLite3::SQLite3 Threads::Threads ${RUNTIME_NEEDS})
  add_driver(run_sqlite_sink sqlite_sink.cpp)
  target_link_libraries(run_sqlite_sink SQLite3::SQLite3)
  add_test(NAME examples.sqlite_sink COMMAND run_sqlite_sink $<TARGET_FILE:sqlite_sink>)
else()
  add_test(NAME examples.sqlite_sink COMMAND sh -c "echo 'needs the headers of SQLite'; exit 77")
endif()
set_tests_properties(examples.sqlite_sink PROPERTIES TIMEOUT 120)

if(NOT APPLE AND NOT SANITIZER)
  include(static.cmake)
  include(valgrind.cmake)
endif()

get_directory_property(all_tests TESTS)
set_tests_properties(${all_tests} PROPERTIES LABELS second_tier SKIP_RETURN_CODE 77)
