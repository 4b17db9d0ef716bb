# The rooms, innermost first. One static library: the arrows between rooms are kept by test/unit/arrows.cpp,
# which reads the #include lines, because Boost on the common include path gives the linker nothing to refuse.
if(REMORA_STATIC)
  include(package/static.cmake)
endif()
find_package(Boost 1.81 REQUIRED)
find_package(fmt REQUIRED)
find_package(OpenSSL REQUIRED)
find_package(Threads REQUIRED)
include(package/ei.cmake)
if(NOT TARGET remora::ei)
  message(FATAL_ERROR "no libei.a and ei.h of Erlang/OTP: install erlang-dev, or set EI_LIBRARY and EI_INCLUDE_DIR")
endif()

include(package/cares.cmake)
if(NOT TARGET remora::cares)
  message(FATAL_ERROR "no ares.h and libcares of c-ares: install libc-ares-dev, or set CARES_LIBRARY and CARES_INCLUDE_DIR")
endif()

# The command line, apart from the library: test programs and examples with the same options link it too. It is
# the longest to compile, and what comes first here begins first.
file(GLOB REMORA_CLI_SOURCES CONFIGURE_DEPENDS cli/*.cpp)
find_package(CLI11 REQUIRED)
find_package(spdlog REQUIRED)
find_package(tomlplusplus REQUIRED)
add_library(remora_cli STATIC ${REMORA_CLI_SOURCES})
remora_whole_rooms(remora_cli "/([a-z]+)/[a-z0-9_]+\\.cpp$")
target_compile_definitions(remora_cli PUBLIC SPDLOG_FMT_EXTERNAL)
# Runs once, and its templates are large. -Os takes a third longer than -Og, for 180 KB that only a package has to save.
set(optimise -Og)
if(REMORA_STATIC)
  set(optimise -Os)
elseif(REMORA_SANITIZE)
  set(optimise -O0)
endif()
target_compile_options(remora_cli PRIVATE ${optimise})
target_link_libraries(remora_cli
  PUBLIC remora CLI11::CLI11
  PRIVATE remora_flags)
if(NOT REMORA_STATIC) # there the headers of these are compiled, see package/static.cmake
  target_link_libraries(remora_cli PRIVATE spdlog::spdlog tomlplusplus::tomlplusplus)
endif()

file(GLOB REMORA_SOURCES CONFIGURE_DEPENDS
  base/*.cpp etf/*.cpp dist/*.cpp global/*.cpp pg/*.cpp discovery/*.cpp
  swim/*.cpp raft/*.cpp scope/*.cpp node/*.cpp otp/*.cpp hosts/*.cpp door/*.cpp face/*.cpp io/*.cpp)
# The live page is inside the program.
file(GLOB REMORA_PAGE CONFIGURE_DEPENDS face/page/*)
add_custom_command(OUTPUT page.cpp DEPENDS ${REMORA_PAGE} face/embed.cmake
  COMMAND ${CMAKE_COMMAND} -D FOLDER=${CMAKE_CURRENT_SOURCE_DIR}/face/page -D OUT=page.cpp
    -P ${CMAKE_CURRENT_SOURCE_DIR}/face/embed.cmake)
# These rooms gain from -O3. The others are as fast at -O1 in every benchmark, and the build takes a fifth less.
set(fast ${REMORA_SOURCES})
list(FILTER fast INCLUDE REGEX "/(etf|dist|node|global|pg|scope)/[^/]+$")
list(REMOVE_ITEM REMORA_SOURCES ${fast})
add_library(remora_steady OBJECT ${REMORA_SOURCES} ${CMAKE_CURRENT_BINARY_DIR}/page.cpp)
add_library(remora STATIC ${fast} $<TARGET_OBJECTS:remora_steady>)
add_library(remora::remora ALIAS remora)
target_compile_options(remora_steady PRIVATE $<$<CONFIG:Release>:-O1>
  $<$<CXX_COMPILER_ID:GNU>:-Wno-mismatched-new-delete>) # gcc for ARM: half of Asio's pair inlined
foreach(part remora remora_steady)
  target_include_directories(${part} PUBLIC
    $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}> $<INSTALL_INTERFACE:include/remora>)
  target_compile_features(${part} PUBLIC cxx_std_20)
  target_link_libraries(${part}
    PUBLIC Boost::headers $<IF:$<BOOL:${REMORA_STATIC}>,fmt::fmt-header-only,fmt::fmt>
    PRIVATE $<BUILD_INTERFACE:remora_flags> OpenSSL::SSL OpenSSL::Crypto remora::ei remora::cares Threads::Threads)
  remora_whole_rooms(${part} "/([a-z]+)/[a-z0-9_]+\\.cpp$")
  if(REMORA_PRECOMPILE)
    target_precompile_headers(${part} PRIVATE ${REMORA_PRECOMPILED}) # each its own: gcc fails when they share one
  endif()
endforeach()
set_source_files_properties(io/version.cpp PROPERTIES COMPILE_DEFINITIONS REMORA_VERSION="${PROJECT_VERSION}"
  SKIP_PRECOMPILE_HEADERS ON)

add_executable(remora_program main.cpp)
set_target_properties(remora_program PROPERTIES OUTPUT_NAME remora)
target_link_libraries(remora_program PRIVATE remora_cli remora_flags)
if(REMORA_STATIC)
  target_sources(remora_program PRIVATE static.cpp)
endif()

if(PROJECT_IS_TOP_LEVEL)
  add_subdirectory(package)
endif()
