# Checks that a program that uses FetchContent starts once it is installed. LIBRARY stands in for cargo's slow build.
#
#     cmake -DLIBRARY=file -DWORK=folder -P check.cmake
cmake_minimum_required(VERSION 4.4)

function(run)
  execute_process(COMMAND ${ARGV} COMMAND_ERROR_IS_FATAL ANY)
endfunction()

get_filename_component(repository ${CMAKE_CURRENT_LIST_DIR}/../../../.. ABSOLUTE)
include(${repository}/c/cmake/common.cmake)
file(REMOVE_RECURSE ${WORK})
file(MAKE_DIRECTORY ${WORK}/cargo/release)
file(CREATE_LINK ${LIBRARY} ${WORK}/cargo/release/${cursus_consumer_built} SYMBOLIC)
find_program(no_build true REQUIRED)
unset(ENV{LD_LIBRARY_PATH})

run(${CMAKE_COMMAND} -S ${CMAKE_CURRENT_LIST_DIR} -B ${WORK}/build -DREPOSITORY=${repository} -DCURSUS_CARGO=${no_build}
  -DCURSUS_CARGO_TARGET_DIR=${WORK}/cargo -DCURSUS_RUST_TARGET=)
run(${CMAKE_COMMAND} --build ${WORK}/build)
run(${WORK}/build/program)
run(${CMAKE_COMMAND} --install ${WORK}/build --prefix ${WORK}/prefix)

run(${CMAKE_COMMAND} ${WORK}/build -DCURSUS_INSTALL=OFF)
run(${CMAKE_COMMAND} --build ${WORK}/build)
run(${CMAKE_COMMAND} --install ${WORK}/build --prefix ${WORK}/opted-out)
file(GLOB_RECURSE installed RELATIVE ${WORK}/opted-out ${WORK}/opted-out/*)
if(NOT installed STREQUAL bin/program)
  message(FATAL_ERROR "CURSUS_INSTALL=OFF has installed ${installed}")
endif()

file(REMOVE_RECURSE ${WORK}/build ${WORK}/cargo)
run(${WORK}/prefix/bin/program)
file(REMOVE_RECURSE ${WORK})
