# The static library in a fully static program, beside another Rust library, and inside a plugin. ELF only.
set(cc "'${CMAKE_C_COMPILER}'")
set(here "'${CMAKE_CURRENT_LIST_DIR}'")
set(run "'$<TARGET_FILE:run_example>'")

add_test(NAME static.pkg_config COMMAND sh -ec "
  ${fully_static}
  ${cc} -static '${examples}'/poll.c \"$@\" -o fully-static
  ${run} ./fully-static")

add_test(NAME static.beside_another_rust_library COMMAND sh -ec "
  ${static}
  rustc --edition 2024 --crate-type staticlib -C lto ${here}/other_library.rs -o libother.a
  ${cc} '${examples}'/poll.c ${here}/other_library.c libother.a \"$@\" -o other-first
  ${cc} '${examples}'/poll.c ${here}/other_library.c \"$@\" libother.a -o other-last
  ${run} ./other-first
  ${run} ./other-last")

add_test(NAME static.plugin_exports_only_the_api COMMAND sh -ec "
  ${static}
  ${cc} -shared -Wl,--undefined=cursus_version \"$@\" -o plugin.so
  '${CMAKE_NM}' -DP --defined-only plugin.so | cut -d' ' -f1 >plugin.symbols
  '${CMAKE_NM}' -DP --defined-only '${library}' | cut -d' ' -f1 | grep ^cursus_ >api.symbols
  diff api.symbols plugin.symbols")

add_executable(static_poll ${examples}/poll.c)
set_property(TARGET static_poll PROPERTY LINK_LIBRARIES cursus::consumer_static -static)
add_test(NAME static.cmake COMMAND run_example $<TARGET_FILE:static_poll>)

set_tests_properties(static.pkg_config static.beside_another_rust_library static.plugin_exports_only_the_api static.cmake
  PROPERTIES TIMEOUT 300 ENVIRONMENT PKG_CONFIG_PATH=${folder}/pkgconfig)
