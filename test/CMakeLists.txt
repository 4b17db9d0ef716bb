# doctest units (and the scripts of spec/ and bytes of wire/ that they read), fuzz targets, test programs.
find_package(doctest QUIET) # cnode/package/dependencies.cmake has checked that it is there.

# Behind remora_flags: to clang a later -Wextra takes them back.
add_library(test_flags INTERFACE)
target_compile_options(test_flags INTERFACE -Wno-missing-field-initializers # {.one = that matters}
  $<$<CXX_COMPILER_ID:GNU>:-Wno-restrict>) # "text" + string, GCC bug 105651

# Whole nodes in virtual time, for all programs that have some.
add_library(world OBJECT support/world.cpp)
target_compile_options(world PRIVATE -O1)
target_include_directories(world PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(world PUBLIC remora PRIVATE remora_flags test_flags)
file(GLOB UNIT_SOURCES CONFIGURE_DEPENDS unit/*.cpp)
add_executable(unit ${UNIT_SOURCES})
remora_whole_rooms(unit "/([a-z]+)_[a-z0-9_]+\\.cpp$")
target_compile_options(unit PRIVATE -O0) # what it tests is the library; half the time of the build would be its own
remora_follows_posix_option(unit)
target_include_directories(unit PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(unit PRIVATE world remora_cli remora remora_flags test_flags doctest::doctest)
if(REMORA_PRECOMPILE)
  target_precompile_headers(unit PRIVATE ${REMORA_PRECOMPILED} <doctest/doctest.h>)
endif()
set_source_files_properties(unit/main.cpp PROPERTIES SKIP_PRECOMPILE_HEADERS ON # doctest itself is made there
  COMPILE_DEFINITIONS REMORA_SOURCE_DIR="${PROJECT_SOURCE_DIR}") # unit/checkout.hpp

# The simulator: whole nodes in virtual time, see sim/run.hpp. `sim --seed N --trace` shows one run.
file(GLOB SIM_SOURCES CONFIGURE_DEPENDS sim/*.cpp)
add_executable(sim ${SIM_SOURCES})
remora_whole_rooms(sim "/(sim)/(cluster|faults|global|ideal|mutants|run|sky)\\.cpp$")
remora_whole_rooms(sim "/sim/(discovery|election|membership|scopes)[a-z_]*\\.cpp$")
if(NOT REMORA_SANITIZE) # there its library is not optimised either
  target_compile_options(sim PRIVATE -O1)
  set_source_files_properties(sim/membership_net.cpp PROPERTIES # thousands of members, for hours
    COMPILE_OPTIONS -O3 SKIP_PRECOMPILE_HEADERS ON)
endif()
target_include_directories(sim PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
if(REMORA_PRECOMPILE)
  target_precompile_headers(sim PRIVATE ${REMORA_PRECOMPILED})
endif()
target_link_libraries(sim PRIVATE world remora remora_flags test_flags)

# What the suites and benchmarks of test/ start beside the program itself.
add_executable(testnode support/testnode.cpp)
target_compile_options(testnode PRIVATE -O1) # a command line, and few services
target_link_libraries(testnode PRIVATE remora_cli remora_flags)
set_target_properties(testnode PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/support)

# It stands in for a suspend of the machine. It is built with testnode, because the suites look for it there.
add_library(suspend MODULE support/suspend.c)
target_compile_definitions(suspend PRIVATE _GNU_SOURCE)
set_target_properties(suspend PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/support)
add_dependencies(testnode suspend)

# The peer that OTP's own suites get, see otp/run.sh.
file(GLOB OTP_SOURCES CONFIGURE_DEPENDS otp/native/*.cpp)
add_executable(otp_peer ${OTP_SOURCES})
remora_whole_rooms(otp_peer "/(native)/[a-z_]+\\.cpp$")
target_compile_options(otp_peer PRIVATE -O1 -D_GLIBCXX_ASSERTIONS)
target_link_libraries(otp_peer PRIVATE remora remora_flags)
set_target_properties(otp_peer PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/otp)

# Fuzz targets, see fuzz/fuzz.hpp. The kept corpus runs in every build with sanitizers; libFuzzer itself needs clang.
file(GLOB FUZZ_SOURCES CONFIGURE_DEPENDS fuzz/fuzz_*.cpp)
if(REMORA_SANITIZE)
  add_library(replay OBJECT fuzz/replay.cpp)
  target_include_directories(replay PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
  target_link_libraries(replay PRIVATE remora remora_flags)
else()
  set(FUZZ_SOURCES)
endif()
foreach(source ${FUZZ_SOURCES})
  string(REGEX REPLACE ".*/fuzz_(.*)\\.cpp" "\\1" target ${source})
  set(more $<$<STREQUAL:${target},door>:world>) # whole nodes
  add_executable(replay_${target} fuzz/fuzz_${target}.cpp)
  target_include_directories(replay_${target} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
  target_include_directories(replay_${target} SYSTEM PRIVATE ${EI_INCLUDE_DIR})
  target_link_libraries(replay_${target} PRIVATE replay ${more} remora remora_flags ${EI_LIBRARY})
  if(REMORA_FUZZ)
    add_executable(fuzz_${target} fuzz/fuzz_${target}.cpp)
    target_include_directories(fuzz_${target} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
    target_include_directories(fuzz_${target} SYSTEM PRIVATE ${EI_INCLUDE_DIR})
    target_link_libraries(fuzz_${target} PRIVATE ${more} remora remora_flags ${EI_LIBRARY})
    target_link_options(fuzz_${target} PRIVATE -fsanitize=fuzzer)
  endif()
endforeach()

# The examples see what users see: remora.hpp, and none of our own flags but the warnings.
add_executable(calc examples/calc.cpp)
target_link_libraries(calc PRIVATE remora::remora remora_flags)
set_target_properties(calc PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/examples)

add_executable(double_ei examples/double_ei.c)
target_link_libraries(double_ei PRIVATE remora::ei)
add_executable(double_remora examples/double_remora.c)
target_link_libraries(double_remora PRIVATE remora::service)
set_target_properties(double_ei double_remora PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/examples)

# What native_SUITE starts.
add_executable(native_service support/native_service.cpp)
target_compile_options(native_service PRIVATE -O1)
target_link_libraries(native_service PRIVATE remora::service remora_flags)
add_executable(c_api_check support/c_api_check.c)
target_link_libraries(c_api_check PRIVATE remora::service)
set_target_properties(native_service c_api_check PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/support)

# What c_node_SUITE starts.
function(remora_c_program name source)
  add_executable(${name} ${source})
  target_link_libraries(${name} PRIVATE ${ARGN})
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/support)
endfunction()
remora_c_program(c_api_cases support/c_api_cases.c remora::service)
if(TARGET remora::relink)
  remora_c_program(double_relinked examples/double_ei.c remora::relink)
  remora_c_program(ei_check_relinked support/ei_check.c remora::relink)
  remora_c_program(ei_crash_relinked support/ei_crash.c remora::relink)
endif()
remora_c_program(ei_check support/ei_check.c remora::ei)
target_compile_options(ei_check PRIVATE -pthread)
remora_c_program(ei_crash support/ei_crash.c remora::ei)
target_compile_options(ei_crash PRIVATE -pthread)

# What the native rows of `make bench` start.
add_executable(wide_service bench/wide/native/service.cpp)
target_link_libraries(wide_service PRIVATE remora::service remora_flags)
remora_c_program(wide_plain_ei bench/wide/native/loop.c remora::ei)
remora_c_program(wide_c_api bench/wide/native/loop.c remora::service)
target_compile_definitions(wide_c_api PRIVATE WITH_C_API)
set(wide_programs wide_service wide_plain_ei wide_c_api)
if(TARGET remora::relink)
  remora_c_program(wide_relinked bench/wide/native/loop.c remora::relink)
  list(APPEND wide_programs wide_relinked)
endif()
set_target_properties(${wide_programs} PROPERTIES
  EXCLUDE_FROM_ALL ON RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/bench)
add_custom_target(wide_programs DEPENDS ${wide_programs})

# Scripts build these. The target gives clang-tidy their flags.
add_library(linted OBJECT EXCLUDE_FROM_ALL examples/store/store.cpp bench/native/c_node.c bench/native/nif.c bench/native/port.c)
target_sources(linted PRIVATE otp/ei_missing.c)
target_link_libraries(linted PRIVATE remora::remora)

# What service_SUITE starts.
add_executable(unruly_service support/unruly_service.cpp)
add_executable(lines examples/lines.cpp)
foreach(service unruly_service lines)
  target_compile_options(${service} PRIVATE -Og)
  target_link_libraries(${service} PRIVATE remora::service remora_flags)
endforeach()
set_target_properties(unruly_service PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/support)
set_target_properties(lines PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/examples)

# What `make bench` runs beside the programs above.
add_executable(lookup bench/lookup.cpp)
target_link_libraries(lookup PRIVATE remora remora_flags)
set_target_properties(lookup PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/bench)
add_executable(reconcile bench/reconcile.cpp)
target_link_libraries(reconcile PRIVATE remora remora_flags test_flags)
set_target_properties(reconcile PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/bench)

add_executable(hot_paths bench/hot_paths.cpp)
target_link_libraries(hot_paths PRIVATE world remora remora_flags test_flags)
target_compile_options(hot_paths PRIVATE -O1)
set_target_properties(hot_paths PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/bench)

# What runs under sanitizers: all of the library, and nothing that no test starts there.
add_custom_target(sanitized DEPENDS unit sim)
set(driver replay)
if(REMORA_FUZZ)
  set(driver fuzz)
endif()
foreach(source ${FUZZ_SOURCES})
  string(REGEX REPLACE ".*/fuzz_(.*)\\.cpp" "${driver}_\\1" target ${source})
  add_dependencies(sanitized ${target})
endforeach()

if(CMAKE_SYSTEM_NAME STREQUAL Linux)
  add_executable(timed support/timed.c)
endif()

include(tiers.cmake)
