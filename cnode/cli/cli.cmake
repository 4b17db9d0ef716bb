# The command line, apart from the library, and the program. Users link it as remora::service. It is the longest to compile, so
# it is declared before the library and begins first.
file(GLOB REMORA_CLI_SOURCES CONFIGURE_DEPENDS cli/*.cpp)
include(cli/shipped_sql.cmake)
add_library(remora_cli STATIC ${REMORA_CLI_SOURCES} ${CMAKE_CURRENT_BINARY_DIR}/shipped_sql.cpp)
add_library(remora::service ALIAS remora_cli)
set_target_properties(remora_cli PROPERTIES EXPORT_NAME service)
remora_whole_rooms(remora_cli "/([a-z]+)/[a-z0-9_]+\\.cpp$")
# This stays out of the program.
set_source_files_properties(cli/service.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_include_directories(remora_cli BEFORE PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
target_compile_definitions(remora_cli PUBLIC SPDLOG_FMT_EXTERNAL)
# Runs once, and its templates are large. -Os takes a third longer than -Og, for 180 KB that only a package has to save.
set(optimise -Og)
if(REMORA_STATIC)
  set(optimise -Os)
elseif(REMORA_SANITIZE)
  set(optimise -O0)
endif()
target_compile_options(remora_cli PRIVATE ${optimise})
remora_follows_posix_option(remora_cli)
target_link_libraries(remora_cli
  PUBLIC remora $<BUILD_INTERFACE:CLI11::CLI11>
  PRIVATE $<BUILD_INTERFACE:remora_flags> OpenSSL::SSL)
if(NOT REMORA_STATIC) # there the headers of these are compiled, see package/static.cmake
  target_link_libraries(remora_cli PRIVATE spdlog::spdlog tomlplusplus::tomlplusplus)
endif()

add_executable(remora_program main.cpp)
set_target_properties(remora_program PROPERTIES OUTPUT_NAME remora)
target_include_directories(remora_program BEFORE PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(remora_program PRIVATE remora_cli remora_flags)
if(REMORA_STATIC)
  target_sources(remora_program PRIVATE static.cpp)
  target_link_libraries(remora_program PRIVATE remora remora_libpq)
  # Only at link time can the compiler inline, and then drop, the templates that have one caller.
  set_target_properties(remora_cli remora_program PROPERTIES INTERPROCEDURAL_OPTIMIZATION ON)
elseif(PROJECT_IS_TOP_LEVEL)
  include(package/bundled.cmake)
endif()

if(NOT PROJECT_IS_TOP_LEVEL)
  set_target_properties(remora_cli remora_program PROPERTIES EXCLUDE_FROM_ALL ON)
endif()
