# Checks that a macOS program's link line has an rpath to the shared library. It needs no Apple tools, because nothing is built.
#
#     cmake -DMETHOD=find_package|FetchContent -DWORK=folder -P check.cmake
cmake_minimum_required(VERSION 4.4)

function(run_cmake)
  execute_process(COMMAND ${CMAKE_COMMAND} ${ARGV} COMMAND_ERROR_IS_FATAL ANY)
endfunction()

get_filename_component(repository ${CMAKE_CURRENT_LIST_DIR}/../../../.. ABSOLUTE)
file(REMOVE_RECURSE ${WORK})
set(libraries ${WORK}/programs/_deps/cursus_consumer-build)
if(METHOD STREQUAL find_package)
  set(libraries ${WORK}/prefix/lib)
  file(WRITE ${WORK}/built/libcursus_consumer_c.dylib "")
  file(WRITE ${WORK}/built/libcursus_embedded_c.dylib "")
  run_cmake(-S ${repository}/c -B ${WORK}/installer -DCURSUS_MACH_O=ON -DCURSUS_STATIC=OFF -DCURSUS_BUILT=${WORK}/built
    -DCMAKE_INSTALL_PREFIX=${WORK}/prefix)
  run_cmake(--install ${WORK}/installer)
endif()

# CMake uses no rpaths unless `sw_vers` tells it the macOS version.
file(WRITE ${WORK}/bin/sw_vers "#!/bin/sh\necho 15.0\n")
file(CHMOD ${WORK}/bin/sw_vers PERMISSIONS OWNER_READ OWNER_EXECUTE)
set(ENV{PATH} "${WORK}/bin:$ENV{PATH}")

# FORCED skips the test of the compiler, and install_name_tool never runs.
run_cmake(-S ${CMAKE_CURRENT_LIST_DIR} -B ${WORK}/programs -G "Unix Makefiles" -DMETHOD=${METHOD} -DREPOSITORY=${repository}
  -DCMAKE_SYSTEM_NAME=Darwin -DCMAKE_SYSTEM_VERSION=24.0.0
  -DCMAKE_C_COMPILER_FORCED=ON -DCMAKE_INSTALL_NAME_TOOL=${CMAKE_COMMAND} --no-warn-unused-cli
  -DCURSUS_RUST_TARGET=aarch64-apple-darwin -DCMAKE_PREFIX_PATH=${WORK}/prefix)

foreach(name consumer embedded)
  file(READ ${WORK}/programs/CMakeFiles/${name}.dir/link.txt line)
  string(REPLACE "\"" "" line "${line}")
  string(FIND "${line}" "-Wl,-rpath,${libraries} " position)
  if(position EQUAL -1)
    message(FATAL_ERROR "the link line has no rpath to ${libraries}: ${line}")
  endif()
endforeach()
