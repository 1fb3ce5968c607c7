# An application that uses the library from the git repository at URL, or else from an installation.
cmake_minimum_required(VERSION 4.4)
project(application LANGUAGES C)
set(CMAKE_C_STANDARD 23)

if(URL)
  include(FetchContent)
  FetchContent_Declare(cursus_consumer GIT_REPOSITORY ${URL} GIT_TAG ${TAG})
  FetchContent_MakeAvailable(cursus_consumer)
else()
  find_package(cursus_consumer 0.1 REQUIRED)
endif()

add_executable(shared consume.c)
target_link_libraries(shared cursus::consumer)
add_executable(static consume.c)
target_link_libraries(static cursus::consumer_static)
