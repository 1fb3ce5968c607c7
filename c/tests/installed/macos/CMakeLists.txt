# A program for each shared library. check.cmake configures this project for macOS, and never builds it.
cmake_minimum_required(VERSION 4.4)
project(macos_programs LANGUAGES C)

if(METHOD STREQUAL FetchContent)
  include(FetchContent)
  FetchContent_Declare(cursus_consumer SOURCE_DIR ${REPOSITORY})
  FetchContent_MakeAvailable(cursus_consumer)
else()
  find_package(cursus_consumer REQUIRED)
  find_package(cursus_embedded REQUIRED)
endif()

foreach(name consumer embedded)
  add_executable(${name} ${REPOSITORY}/c/examples/poll.c)
  target_link_libraries(${name} cursus::${name})
endforeach()
