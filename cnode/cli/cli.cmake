# The command line, apart from the library, and the program. It is the longest to compile, so it is declared before the library
# and begins first. The program links only remora_commands. Users link remora::service, which adds run_service and the C API.
file(GLOB REMORA_CLI_SOURCES CONFIGURE_DEPENDS cli/*.cpp)
list(FILTER REMORA_CLI_SOURCES EXCLUDE REGEX "/service\\.cpp$")
include(cli/shipped_sql.cmake)
add_library(remora_commands OBJECT ${REMORA_CLI_SOURCES} ${CMAKE_CURRENT_BINARY_DIR}/shipped_sql.cpp)
remora_whole_rooms(remora_commands "/([a-z]+)/[a-z0-9_]+\\.cpp$")
add_library(remora_cli STATIC cli/service.cpp $<TARGET_OBJECTS:remora_commands>)
add_library(remora::service ALIAS remora_cli)
set_target_properties(remora_cli PROPERTIES EXPORT_NAME service)
# Runs once, and its templates are large. -Os takes a third longer than -Og, for 180 KB that only a package has to save.
set(optimise -Og)
if(REMORA_STATIC)
  set(optimise -Os)
elseif(REMORA_SANITIZE)
  set(optimise -O0)
endif()
foreach(part remora_commands remora_cli)
  target_include_directories(${part} BEFORE PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
  target_compile_definitions(${part} PUBLIC SPDLOG_FMT_EXTERNAL)
  target_compile_options(${part} PRIVATE ${optimise})
  remora_follows_posix_option(${part})
  target_link_libraries(${part}
    PUBLIC remora $<BUILD_INTERFACE:CLI11::CLI11>
    PRIVATE $<BUILD_INTERFACE:remora_flags> OpenSSL::SSL)
  if(NOT REMORA_STATIC) # there the headers of these are compiled, see package/static.cmake
    target_link_libraries(${part} PRIVATE spdlog::spdlog tomlplusplus::tomlplusplus)
  endif()
endforeach()

if(NOT REMORA_STATIC AND NOT APPLE)
  include(package/libraries.cmake)
endif()

add_executable(remora_program main.cpp)
set_target_properties(remora_program PROPERTIES OUTPUT_NAME remora)
target_include_directories(remora_program BEFORE PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(remora_program PRIVATE remora_commands remora_flags)
if(REMORA_STATIC)
  target_sources(remora_program PRIVATE static.cpp)
  target_link_libraries(remora_program PRIVATE remora remora_libpq)
  # Only at link time can the compiler inline, and then drop, the templates that have one caller.
  set_target_properties(remora_commands remora_cli remora_program PROPERTIES INTERPROCEDURAL_OPTIMIZATION ON)
elseif(PROJECT_IS_TOP_LEVEL)
  include(package/bundled.cmake)
endif()

if(NOT PROJECT_IS_TOP_LEVEL)
  set_target_properties(remora_commands remora_cli remora_program PROPERTIES EXCLUDE_FROM_ALL ON)
endif()
