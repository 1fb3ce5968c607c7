# Runs the HTTP recipes through an outage. Each is skipped unless its library is installed.
find_package(CURL QUIET)
find_path(BOOST_HEADERS boost/beast/http.hpp)
add_driver(run_http http.cpp)

# add_recipe(NAME SOURCE IS_FOUND)
function(add_recipe name source is_found)
  set(test examples.${name}.outage)
  if(is_found)
    add_executable(${name} ${examples}/${source})
    # The tests' own libraries would clear the variables that configure the recipe.
    set_property(TARGET ${name} PROPERTY LINK_LIBRARIES cursus::consumer Threads::Threads ${RUNTIME_NEEDS})
    add_test(NAME ${test} COMMAND run_http $<TARGET_FILE:${name}>)
  else()
    add_test(NAME ${test} COMMAND sh -c "echo 'needs the headers of the library that ${source} uses'; exit 77")
  endif()
  set_tests_properties(${test} PROPERTIES TIMEOUT 120)
endfunction()

add_recipe(http_curl http_curl.c "${CURL_FOUND}")
if(CURL_FOUND)
  target_link_libraries(http_curl CURL::libcurl)
endif()

add_recipe(http_beast http_beast.cpp "${BOOST_HEADERS}")
if(BOOST_HEADERS)
  target_include_directories(http_beast SYSTEM PRIVATE ${BOOST_HEADERS})
endif()
