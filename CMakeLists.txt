# remora: one library (the rooms of cnode/), one program, and their tests.
cmake_minimum_required(VERSION 3.25)
# The version is the package's, as Gleam, mix and Hex read it.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS erl/gleam.toml)
file(STRINGS erl/gleam.toml version REGEX "^version = ")
string(REGEX REPLACE ".*\"(.*)\"" "\\1" REMORA_VERSION "${version}")
string(REGEX REPLACE "-.*" "" version "${REMORA_VERSION}") # CMake's own version cannot have the suffix -dev.
project(remora VERSION ${version} LANGUAGES C CXX DESCRIPTION "A native companion for BEAM clusters")

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release)
endif()

set(REMORA_SANITIZE "" CACHE STRING "Sanitizers to build with, as -fsanitize takes them")
option(REMORA_FUZZ "Build the libFuzzer targets (clang only)" OFF)
option(REMORA_HARDEN "Build with the hardening flags of Debian's packages, where no sanitizer is" ON)
option(REMORA_STATIC "Link everything into the program: one file that runs on any Linux of its processor" OFF)
option(REMORA_POSIX "Test on Linux what other systems run: the POSIX implementation of cnode/os, and Asio without epoll" OFF)
option(REMORA_TESTS "Build tests, benchmarks and examples" ${PROJECT_IS_TOP_LEVEL})

if(NOT CMAKE_SYSTEM_NAME STREQUAL Linux AND NOT APPLE)
  message(FATAL_ERROR "remora builds for Linux and macOS. cnode/os/system.hpp lists what ${CMAKE_SYSTEM_NAME} would have to provide.")
elseif(APPLE AND REMORA_STATIC)
  message(FATAL_ERROR "REMORA_STATIC is for Linux only, because macOS has no static C library.")
elseif(APPLE AND NOT CMAKE_HOST_APPLE) # CMake sets this only on a Mac, and overwrites what a toolchain file says.
  set(CMAKE_SHARED_LIBRARY_RUNTIME_C_FLAG -Wl,-rpath,)
endif()

find_program(CCACHE ccache)
if(CCACHE)
  # Its default is to let no precompiled header through, and to share nothing between two checkouts.
  set(ccache_base ${PROJECT_SOURCE_DIR})
  if(NOT PROJECT_IS_TOP_LEVEL) # FetchContent puts the sources and their build there.
    set(ccache_base ${CMAKE_BINARY_DIR})
  endif()
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_COMMAND} -E env CCACHE_SLOPPINESS=pch_defines,time_macros
    CCACHE_BASEDIR=${ccache_base} CCACHE_NOHASHDIR=1 ${CCACHE})
endif()

# Headers of others that most files read, parsed once. A build without (the lint preset's) says which file leaves out
# an #include of its own. clang's has the path of its folder in it, by which ccache knows no file of another checkout: a
# quarter more to compile the first time, nothing the second.
set(precompile ON)
if(CCACHE AND CMAKE_CXX_COMPILER_ID STREQUAL Clang)
  set(precompile OFF)
endif()
option(REMORA_PRECOMPILE "Precompile the headers of the standard library and of Boost" ${precompile})
set(REMORA_PRECOMPILED <algorithm> <array> <chrono> <cstdint> <deque> <functional> <map> <memory> <optional> <set> <span>
  <string> <string_view> <utility> <variant> <vector> <boost/unordered/unordered_flat_map.hpp> <fmt/format.h>)

# A room is compiled as one file: what its files include is read once for all of them, which is most of the time that a
# build takes. So helpers of one room have different names. The lint preset compiles each file alone, and says which one
# leaves out an #include or leans on its neighbour.
option(REMORA_WHOLE_ROOMS "Compile the files of a room as one" ON)
function(remora_whole_rooms target pattern) # what \\1 of the pattern is in a file's path is its group
  if(NOT REMORA_WHOLE_ROOMS)
    return()
  endif()
  get_target_property(sources ${target} SOURCES)
  foreach(source ${sources})
    get_filename_component(path ${source} ABSOLUTE)
    if(path MATCHES "${pattern}")
      set_source_files_properties(${source} PROPERTIES UNITY_GROUP ${CMAKE_MATCH_1})
    endif()
  endforeach()
  set_target_properties(${target} PROPERTIES UNITY_BUILD ON UNITY_BUILD_MODE GROUP)
  # To gcc each file is a header then, whose helpers everybody might see.
  target_compile_options(${target} PRIVATE $<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
endfunction()

# Messages name files as the repository does, not folders of the machine that compiled them, nor as ccache hands them on.
add_compile_options(-fmacro-prefix-map=${PROJECT_SOURCE_DIR}/= -fmacro-prefix-map=../../=)

# The presets make a warning an error. What a compiler says that is newer than those of portable.sh stops nobody's build.
set(untried_GNU 15)
set(untried_Clang 20)
if(CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL "${untried_${CMAKE_CXX_COMPILER_ID}}")
  set(CMAKE_COMPILE_WARNING_AS_ERROR OFF)
endif()

# The library links into plugins. Nobody replaces its functions there, so they may still be inlined.
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
if(NOT APPLE)
  add_compile_options(-fno-semantic-interposition)
endif()
# The static program leaves out what nothing calls, and shares its objects with the release build.
add_compile_options("$<$<CONFIG:Release>:-ffunction-sections;-fdata-sections>")

# Flags for our own targets only; they never reach those who use the installed library.
add_library(remora_flags INTERFACE)
target_compile_options(remora_flags INTERFACE
  -Wall -Wextra -Wpedantic -Wconversion -Wsign-conversion -Wold-style-cast -Wnon-virtual-dtor
  -Woverloaded-virtual -Wnull-dereference -Wcast-align -Wformat=2 -Wimplicit-fallthrough -fno-omit-frame-pointer
  # Files that are compiled alone are looked at for all that a reader could mistake.
  $<$<NOT:$<BOOL:${REMORA_WHOLE_ROOMS}>>:-Wshadow>
  $<$<AND:$<CXX_COMPILER_ID:GNU>,$<BOOL:${REMORA_WHOLE_ROOMS}>>:-Wshadow=local>
  $<$<CXX_COMPILER_ID:GNU>:-Wduplicated-cond -Wduplicated-branches -Wlogical-op>)
# gcc looks for garbage in its memory from 128 MiB on, and finds little: a twentieth of a build. From 512 MiB on, then.
target_compile_options(remora_flags INTERFACE $<$<CXX_COMPILER_ID:GNU>:--param=ggc-min-heapsize=524288>)
# To gcc's optimiser and its sanitizers Boost's own headers look so.
if(CMAKE_CXX_COMPILER_ID STREQUAL GNU AND (REMORA_SANITIZE OR CMAKE_BUILD_TYPE STREQUAL Release))
  target_compile_options(remora_flags INTERFACE -Wno-null-dereference)
endif()
# What turns a mistake with memory into an end instead of somebody's code: canaries, checked copies, a table of functions
# that is read-only once it is filled, control flow that lands where it may, no fixed addresses. test/support/hardening.sh
# reads the program for it. Sanitizers find more, and get in the way of some.
if(REMORA_HARDEN AND APPLE) # The rest is the default there, or exists only for ELF.
  target_compile_options(remora_flags INTERFACE -fstack-protector-strong)
elseif(REMORA_HARDEN AND NOT REMORA_SANITIZE AND NOT REMORA_FUZZ)
  include(CheckCXXCompilerFlag)
  check_cxx_compiler_flag(-fcf-protection REMORA_HAS_CF_PROTECTION) # x86 alone
  check_cxx_compiler_flag(-fstack-clash-protection REMORA_HAS_STACK_CLASH_PROTECTION)
  set(fortify 2)
  if(CMAKE_CXX_COMPILER_ID STREQUAL GNU AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 12)
    set(fortify 3)
  endif()
  target_compile_options(remora_flags INTERFACE -fstack-protector-strong
    $<$<BOOL:${REMORA_HAS_STACK_CLASH_PROTECTION}>:-fstack-clash-protection>
    $<$<BOOL:${REMORA_HAS_CF_PROTECTION}>:-fcf-protection>
    $<$<NOT:$<CONFIG:Debug>>:-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=${fortify}>) # needs an optimiser
  target_link_options(remora_flags INTERFACE $<IF:$<BOOL:${REMORA_STATIC}>,-static-pie,-pie> -Wl,-z,relro,-z,now)
endif()
if(REMORA_SANITIZE)
  # An empty optional that is read is no error of memory: what was there before answers.
  add_compile_options(-fsanitize=${REMORA_SANITIZE} -fno-sanitize-recover=all -D_GLIBCXX_ASSERTIONS)
  add_link_options(-fsanitize=${REMORA_SANITIZE})
  if(CMAKE_CXX_COMPILER_ID STREQUAL Clang)
    add_compile_options(-fno-sanitize=function) # clang 14 cannot check function types in coroutines
    find_program(LLD ld.lld) # a third of the time, for twenty programs of 100 MB each
    if(LLD)
      add_link_options(-fuse-ld=lld)
    endif()
  endif()
endif()

if(REMORA_FUZZ)
  add_compile_options(-fsanitize=fuzzer-no-link) # coverage of the library, for libFuzzer to steer by
endif()

# Every target that includes Asio or os/completion.hpp calls this. The others compile as in the release build, so ccache has their objects.
function(remora_follows_posix_option target)
  if(REMORA_POSIX)
    target_compile_definitions(${target} PRIVATE REMORA_POSIX BOOST_ASIO_DISABLE_EPOLL BOOST_ASIO_DISABLE_EVENTFD)
    target_compile_options(${target} PRIVATE -O0) # Only tests run this build.
  endif()
endfunction()

add_subdirectory(cnode)
if(REMORA_TESTS OR REMORA_FUZZ)
  enable_testing()
  add_subdirectory(test)
endif()
