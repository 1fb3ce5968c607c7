# The examples that need no other library, built as any program that uses this one:
#
#     cmake -S . -B build -DCMAKE_PREFIX_PATH=/where/it/is/installed && cmake --build build
cmake_minimum_required(VERSION 4.4)
project(cursus_examples LANGUAGES C CXX)
set(CMAKE_C_STANDARD 23)

find_package(cursus_consumer REQUIRED)

add_executable(poll poll.c)
target_link_libraries(poll cursus::consumer)

add_executable(poll_cpp poll.cpp)
# MinGW has part of std::print in a library of its own.
target_link_libraries(poll_cpp cursus::consumer $<$<AND:$<BOOL:${MINGW}>,$<CXX_COMPILER_ID:GNU>>:stdc++exp>)

add_executable(metrics metrics.c)
target_link_libraries(metrics cursus::consumer)

add_executable(redrive_c redrive.c)
target_link_libraries(redrive_c cursus::consumer)

add_executable(stage_c stage.c)
target_link_libraries(stage_c cursus::consumer)

# The other examples use POSIX threads, which MinGW has and MSVC lacks.
if(MSVC)
  return()
elseif(WIN32)
  link_libraries(pthread)
endif()

find_package(Threads REQUIRED)
add_executable(service service.cpp)
target_link_libraries(service cursus::consumer Threads::Threads)

add_executable(redrive_cpp redrive.cpp)
target_link_libraries(redrive_cpp cursus::consumer Threads::Threads)

add_executable(worker worker.c)
target_link_libraries(worker cursus::consumer Threads::Threads)

if(CMAKE_SYSTEM_NAME STREQUAL Linux)
  add_executable(epoll epoll.c)
  target_link_libraries(epoll cursus::consumer)
endif()
