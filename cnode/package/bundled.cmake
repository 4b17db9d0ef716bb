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
  target_sources(remora_bundled PRIVATE $<TARGET_OBJECTS:remora_libraries>)
  target_compile_options(remora_bundled PRIVATE -O1)
  if(NOT has_static_fmt)
    remora_stays_shared(fmt "only its versions 9 to 11 can be compiled in")
  endif()
  target_link_options(remora_bundled PRIVATE ${remora_cares_archive})
  if(NOT CARES_ARCHIVE)
    remora_stays_shared(c-ares "there is no libcares.a beside ${CARES_LIBRARY}")
  endif()
endif()
target_link_libraries(remora_bundled PRIVATE remora_commands remora_flags spdlog::spdlog tomlplusplus::tomlplusplus)
