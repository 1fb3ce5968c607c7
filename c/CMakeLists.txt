# Installs the C libraries and the command that cargo has built, with the headers, CMake packages and pkg-config files. `make install` runs it.
cmake_minimum_required(VERSION 4.4)
project(cursus_consumer LANGUAGES NONE)
option(CURSUS_MSVC "The libraries are built for an MSVC target of Rust" ${CMAKE_HOST_WIN32})
include(cmake/common.cmake)

# Without a language, GNUInstallDirs cannot choose this folder, and warns.
set(CMAKE_INSTALL_LIBDIR lib CACHE STRING "The folder for libraries")
include(GNUInstallDirs)
include(CMakePackageConfigHelpers)
find_program(STRIP strip)
set(CURSUS_BUILT ${CMAKE_CURRENT_SOURCE_DIR}/../target/release CACHE PATH "The folder with cargo's libraries")
option(CURSUS_STATIC "Install the static library" ON)

# Where the shared libraries go.
set(kind LIB)
if(CURSUS_WINDOWS)
  set(kind BIN)
  # A static library would work with only one compiler and C runtime.
  set(CURSUS_STATIC OFF)
  set(static_needs "")
endif()

foreach(library cursus_consumer cursus_embedded)
  set(file ${${library}_file})
  install(PROGRAMS ${CURSUS_BUILT}/${${library}_built} DESTINATION ${CMAKE_INSTALL_${kind}DIR} RENAME ${file})
  # Debug information is nine tenths of a library's size. Mach-O libraries do not contain it, and macOS 27 refuses some stripped ones.
  if(STRIP AND NOT CURSUS_MACH_O)
    set(installed "\$ENV{DESTDIR}${CMAKE_INSTALL_FULL_${kind}DIR}/${file}")
    install(CODE "execute_process(COMMAND [[${STRIP}]] -S \"${installed}\" COMMAND_ERROR_IS_FATAL ANY)")
  endif()
  if(CURSUS_WINDOWS)
    install(FILES ${CURSUS_BUILT}/${${library}_import} DESTINATION ${CMAKE_INSTALL_LIBDIR} RENAME ${${library}_link})
    continue()
  endif()
  set(names ${${library}_soname} ${${library}_link})
  list(REMOVE_ITEM names ${file})
  foreach(name ${names})
    file(CREATE_LINK ${file} ${CMAKE_CURRENT_BINARY_DIR}/${name} SYMBOLIC)
    install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${name} DESTINATION ${CMAKE_INSTALL_LIBDIR})
  endforeach()
endforeach()

set(command cursus-consumer)
if(CURSUS_WINDOWS)
  string(APPEND command .exe)
endif()
# A packager may have built only the libraries.
if(EXISTS ${CURSUS_BUILT}/${command})
  install(PROGRAMS ${CURSUS_BUILT}/${command} DESTINATION ${CMAKE_INSTALL_BINDIR})
  if(STRIP AND NOT CURSUS_MACH_O)
    set(installed "\$ENV{DESTDIR}${CMAKE_INSTALL_FULL_BINDIR}/${command}")
    install(CODE "execute_process(COMMAND [[${STRIP}]] \"${installed}\" COMMAND_ERROR_IS_FATAL ANY)")
  endif()
endif()

if(CURSUS_STATIC)
  set(static ${CMAKE_CURRENT_BINARY_DIR}/libcursus_consumer.a)
  install(CODE "execute_process(COMMAND [[${CMAKE_COMMAND}]] [[-DINPUT=${CURSUS_BUILT}/libcursus_consumer_c.a]] [[-DOUTPUT=${static}]]
    -DMACH_O=${CURSUS_MACH_O} [[-DLD=${CMAKE_LINKER}]] [[-DOBJCOPY=${CMAKE_OBJCOPY}]] [[-DAR=${CMAKE_AR}]]
    -P [[${PROJECT_SOURCE_DIR}/cmake/static-library.cmake]] COMMAND_ERROR_IS_FATAL ANY)")
  install(FILES ${static} DESTINATION ${CMAKE_INSTALL_LIBDIR})
endif()
install(DIRECTORY ../include/ DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
if(NOT CURSUS_WINDOWS AND NOT CURSUS_MACH_O)
  install(FILES valgrind.supp DESTINATION ${CMAKE_INSTALL_DATADIR}/cursus-consumer)
endif()

list(JOIN static_needs " " static_flags)
if(CURSUS_MACH_O)
  # The install names begin with @rpath.
  set(rpath_flag " -Wl,-rpath,\${libdir}")
endif()
set(pkgconfig ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig)
file(RELATIVE_PATH to_prefix ${pkgconfig} ${CMAKE_INSTALL_PREFIX})
file(RELATIVE_PATH to_headers ${pkgconfig} ${CMAKE_INSTALL_FULL_INCLUDEDIR})

foreach(package cursus_consumer cursus_embedded)
  set(folder ${CMAKE_INSTALL_LIBDIR}/cmake/${package})
  configure_package_config_file(cmake/${package}-config.cmake.in ${package}-config.cmake
    INSTALL_DESTINATION ${folder} PATH_VARS CMAKE_INSTALL_BINDIR CMAKE_INSTALL_INCLUDEDIR CMAKE_INSTALL_LIBDIR)
  write_basic_package_version_file(${package}-config-version.cmake VERSION ${version} COMPATIBILITY AnyNewerVersion)
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${package}-config.cmake ${CMAKE_CURRENT_BINARY_DIR}/${package}-config-version.cmake
    DESTINATION ${folder})
  string(REPLACE _ - name ${package})
  configure_file(cmake/${name}.pc.in ${name}.pc @ONLY)
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${name}.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
endforeach()
