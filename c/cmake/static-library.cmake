# Turns cargo's static library into one whose only global symbols are the C API.
#
#     cmake -DINPUT=libcursus_consumer_c.a -DOUTPUT=libcursus_consumer.a [-DLD=... -DOBJCOPY=... -DAR=...] -P static-library.cmake
#
# Cargo's archive exposes Rust's standard library and AWS-LC. Their symbols would clash with those of another Rust library, and a
# plugin would export them. Linking the members into one object allows them to become local. Mach-O archives (-DMACH_O=ON) are only copied.
cmake_minimum_required(VERSION 4.4)

function(run)
  execute_process(COMMAND ${ARGV} RESULT_VARIABLE result)
  if(NOT result EQUAL 0)
    message(FATAL_ERROR "${ARGV0} failed while creating ${OUTPUT}: ${result}")
  endif()
endfunction()

file(REMOVE ${OUTPUT})
if(MACH_O)
  run(${CMAKE_COMMAND} -E copy ${INPUT} ${OUTPUT})
  return()
endif()

foreach(tool LD OBJCOPY AR)
  if(NOT ${tool})
    string(TOLOWER ${tool} ${tool})
  endif()
endforeach()

file(READ ${CMAKE_CURRENT_LIST_DIR}/../../include/cursus_consumer.h header)
string(REGEX MATCHALL "\n[a-z][a-z0-9_ *]*[ *]cursus_[a-z0-9_]+\\(" functions "${header}")
list(TRANSFORM functions REPLACE "^.*[ *](cursus_[a-z0-9_]+)\\($" "\\1")
list(TRANSFORM functions PREPEND --undefined= OUTPUT_VARIABLE roots)
list(TRANSFORM functions PREPEND --keep-global-symbol= OUTPUT_VARIABLE globals)

set(object ${OUTPUT}.o)
# Not --gc-sections: GNU ld would turn the weak references of discarded code into strong ones, which breaks other Rust libraries.
run(${LD} -r --strip-debug ${roots} ${INPUT} -o ${object})
# With COMDAT groups, the final link could discard a section in favour of another library's copy, leaving local references dangling.
run(${OBJCOPY} ${globals} --remove-section=.group --remove-section=.llvmbc --remove-section=.llvmcmd --remove-section=.llvm_addrsig ${object})
run(${AR} crs ${OUTPUT} ${object})
file(REMOVE ${object})
