# One test per case, and one per deliberately wrong case, which the runner must reject.
set(folder ${PROJECT_SOURCE_DIR}/../../tests/cases)

find_package(Threads REQUIRED)
add_executable(cases main.cpp cases.cpp context.cpp reader.cpp
  cluster_steps.cpp poll_steps.cpp consumer_steps.cpp handler_steps.cpp query_steps.cpp wrapped_errors.cpp)
set_target_properties(cases PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0)
target_include_directories(cases SYSTEM PRIVATE ${NLOHMANN_JSON})
target_compile_definitions(cases PRIVATE CASES="${folder}")
target_link_libraries(cases PRIVATE Threads::Threads)

file(GLOB data CONFIGURE_DEPENDS ${folder}/data/*)
file(GLOB wrong CONFIGURE_DEPENDS ${folder}/wrong/*)
if(NOT data OR NOT wrong)
  message(FATAL_ERROR "There are no cases in ${folder}")
endif()
# Editing a case may change its modes.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${data})

add_test(NAME wrapped_errors COMMAND cases --verdicts ${folder}/wrapped-errors.json)
set(tests wrapped_errors)
foreach(file ${data})
  get_filename_component(name ${file} NAME_WLE)
  file(READ ${file} case)
  # A callback in C always ends before its poll.
  string(JSON needs_background_callbacks ERROR_VARIABLE is_absent GET "${case}" needs_background_callbacks)
  if(needs_background_callbacks)
    continue()
  endif()
  # The Rust runner covers the other fetch modes.
  string(JSON mode ERROR_VARIABLE no_modes GET "${case}" modes 0)
  if(no_modes)
    set(mode auto)
  endif()
  add_test(NAME case.${name}.${mode} COMMAND cases ${file} ${mode})
  list(APPEND tests case.${name}.${mode})
endforeach()
foreach(file ${wrong})
  # A case without `fails_at` violates the schema, which the Python tests check.
  file(READ ${file} case)
  string(JSON step ERROR_VARIABLE no_step GET "${case}" fails_at)
  if(no_step)
    continue()
  endif()
  get_filename_component(name ${file} NAME_WLE)
  add_test(NAME wrong.${name} COMMAND cases --wrong ${file})
  list(APPEND tests wrong.${name})
endforeach()
set_tests_properties(${tests} PROPERTIES TIMEOUT 120)
