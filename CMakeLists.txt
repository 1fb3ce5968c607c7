# Builds the C libraries from source, for FetchContent and add_subdirectory. Defines the same targets as the installed packages:
# cursus::consumer, cursus::embedded and, except on Windows, cursus::consumer_static. The libraries are optimised in every build type.
cmake_minimum_required(VERSION 4.4)
project(cursus_consumer LANGUAGES C)

find_program(CURSUS_CARGO cargo HINTS "$ENV{HOME}/.cargo/bin" "$ENV{USERPROFILE}/.cargo/bin")
if(NOT CURSUS_CARGO)
  message(FATAL_ERROR "cargo was not found: install Rust from https://rustup.rs, or set CURSUS_CARGO")
endif()
set(CURSUS_CARGO_TARGET_DIR ${PROJECT_BINARY_DIR}/cargo CACHE PATH "Cargo's build directory")
set(CURSUS_RUST_TARGET "$ENV{CARGO_BUILD_TARGET}" CACHE STRING "The Rust target triple; empty for the host")
option(CURSUS_INSTALL "Install the shared library of cursus::consumer with the project that uses it" ON)

# Rust's target, not the C compiler, determines the name of a Windows import library.
set(target ${CURSUS_RUST_TARGET})
if(WIN32 AND NOT target)
  execute_process(COMMAND ${CURSUS_CARGO} --version --verbose OUTPUT_VARIABLE target)
endif()
string(REGEX MATCH "windows-msvc" CURSUS_MSVC "${target}")
include(c/cmake/common.cmake)

set(built ${CURSUS_CARGO_TARGET_DIR}/release)
set(cargo ${CURSUS_CARGO} build --release --locked --target-dir ${CURSUS_CARGO_TARGET_DIR})
if(CURSUS_RUST_TARGET)
  set(built ${CURSUS_CARGO_TARGET_DIR}/${CURSUS_RUST_TARGET}/release)
  list(APPEND cargo --target ${CURSUS_RUST_TARGET})
elseif(CMAKE_CROSSCOMPILING)
  message(FATAL_ERROR "Cross-compiling needs CURSUS_RUST_TARGET, such as aarch64-unknown-linux-gnu, and a linker for it in cargo's configuration")
endif()

function(cursus_import name type file)
  add_library(cursus::${name} ${type} IMPORTED GLOBAL)
  set_target_properties(cursus::${name} PROPERTIES IMPORTED_LOCATION ${file} INTERFACE_INCLUDE_DIRECTORIES ${PROJECT_SOURCE_DIR}/include)
  add_dependencies(cursus::${name} cursus_build_${name})
  # The C++ headers need C++23. CMake rejects that requirement where C++ is not enabled.
  if(CMAKE_CXX_COMPILER_LOADED)
    target_compile_features(cursus::${name} INTERFACE cxx_std_23)
  endif()
endfunction()

foreach(name consumer embedded)
  set(shared ${PROJECT_BINARY_DIR}/${cursus_${name}_soname})
  set(import "")
  if(CURSUS_WINDOWS)
    set(import ${built}/${cursus_${name}_import})
  endif()
  # Without MAKEFLAGS, cargo uses every core instead of looking for make's job server.
  add_custom_target(cursus_build_${name}
    COMMAND ${CMAKE_COMMAND} -E env --unset=MAKEFLAGS --unset=MFLAGS ${cargo} -p cursus-${name}-c
    COMMAND ${CMAKE_COMMAND} -E copy_if_different ${built}/${cursus_${name}_built} ${shared}
    BYPRODUCTS ${shared} ${import} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR} USES_TERMINAL VERBATIM)
  cursus_import(${name} SHARED ${shared})
  set_property(TARGET cursus::${name} PROPERTY IMPORTED_IMPLIB ${import})
  set_property(TARGET cursus::${name} PROPERTY IMPORTED_SONAME ${cursus_${name}_imported_soname})
endforeach()

if(CURSUS_INSTALL)
  include(c/cmake/install-with-program.cmake)
endif()

if(CURSUS_WINDOWS)
  return()
endif()

# Cargo writes both libraries together, so a changed shared library implies a changed archive.
set(static ${PROJECT_BINARY_DIR}/libcursus_consumer.a)
add_custom_command(OUTPUT ${static}
  COMMAND ${CMAKE_COMMAND} -DINPUT=${built}/libcursus_consumer_c.a -DOUTPUT=${static} -DMACH_O=${CURSUS_MACH_O}
    -DLD=${CMAKE_LINKER} -DOBJCOPY=${CMAKE_OBJCOPY} -DAR=${CMAKE_AR} -P ${PROJECT_SOURCE_DIR}/c/cmake/static-library.cmake
  DEPENDS cursus_build_consumer ${PROJECT_BINARY_DIR}/${cursus_consumer_soname} VERBATIM)
add_custom_target(cursus_build_consumer_static DEPENDS ${static})
cursus_import(consumer_static STATIC ${static})
target_link_libraries(cursus::consumer_static INTERFACE ${static_needs})
