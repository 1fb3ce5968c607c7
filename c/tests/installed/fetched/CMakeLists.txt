# An application that builds the library from source, and installs itself. check.cmake runs it.
cmake_minimum_required(VERSION 4.4)
project(application LANGUAGES C)

include(FetchContent)
FetchContent_Declare(cursus_consumer SOURCE_DIR ${REPOSITORY})
FetchContent_MakeAvailable(cursus_consumer)

add_executable(program program.c)
target_link_libraries(program cursus::consumer)
install(TARGETS program)
