# remora_bundled: the program of priv/, which goes into shipments and releases. It has the code of remora_program, and on
# Linux also the libraries that a server with only Erlang lacks. libc, libstdc++ and OpenSSL stay shared, because Erlang needs them.
add_executable(remora_bundled EXCLUDE_FROM_ALL main.cpp)
set_target_properties(remora_bundled PROPERTIES OUTPUT_NAME remora RUNTIME_OUTPUT_DIRECTORY bundled)

function(remora_stays_shared library reason)
  add_custom_command(TARGET remora_bundled POST_BUILD VERBATIM COMMAND ${CMAKE_COMMAND} -E echo
    "remora: a server needs ${library} for this program, because ${reason}.")
endfunction()

if(NOT APPLE)
  # The shared libraries still follow on the command line, and the linker leaves out those that have nothing to add.
  target_link_options(remora_bundled PRIVATE LINKER:--as-needed)
  target_sources(remora_bundled PRIVATE bundled_libraries.cpp)
  target_compile_options(remora_bundled PRIVATE -O1)
  if(fmt_VERSION_MAJOR GREATER_EQUAL 9 AND fmt_VERSION_MAJOR LESS_EQUAL 11)
    target_sources(remora_bundled PRIVATE static_fmt.cpp)
  else()
    remora_stays_shared(fmt "only its versions 9 to 11 can be compiled in")
  endif()
  get_filename_component(directory ${CARES_LIBRARY} DIRECTORY)
  find_library(CARES_ARCHIVE NAMES libcares.a libcares_static.a PATHS ${directory} NO_DEFAULT_PATH)
  if(CARES_ARCHIVE)
    target_link_libraries(remora_bundled PRIVATE "$<LINK_LIBRARY:WHOLE_ARCHIVE,${CARES_ARCHIVE}>")
  else()
    remora_stays_shared(c-ares "${directory} has no libcares.a")
  endif()
endif()
target_link_libraries(remora_bundled PRIVATE remora_commands remora_flags spdlog::spdlog tomlplusplus::tomlplusplus)
