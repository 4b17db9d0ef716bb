# remora_libraries: the compiled parts of fmt, spdlog and toml++. The program of priv/ and users' services contain them, and
# c-ares too, so that a server with only Erlang runs both.
add_library(remora_libraries OBJECT EXCLUDE_FROM_ALL bundled_libraries.cpp)
target_compile_options(remora_libraries PRIVATE -O1)
target_compile_definitions(remora_libraries PRIVATE SPDLOG_FMT_EXTERNAL)
target_link_libraries(remora_libraries PRIVATE remora_flags fmt::fmt spdlog::spdlog tomlplusplus::tomlplusplus)
set(has_static_fmt OFF)
if(fmt_VERSION_MAJOR GREATER_EQUAL 9 AND fmt_VERSION_MAJOR LESS_EQUAL 11)
  set(has_static_fmt ON)
  target_sources(remora_libraries PRIVATE static_fmt.cpp)
endif()

# An archive of one of them would define the same symbols again.
set(types)
foreach(library fmt::fmt spdlog::spdlog tomlplusplus::tomlplusplus)
  get_target_property(type ${library} TYPE)
  list(APPEND types ${type})
endforeach()
if(NOT STATIC_LIBRARY IN_LIST types)
  target_sources(remora_cli PRIVATE $<TARGET_OBJECTS:remora_libraries>)
endif()
target_link_options(remora_cli INTERFACE "$<BUILD_INTERFACE:${remora_cares_archive}>")
