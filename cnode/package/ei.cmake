# remora::ei: the encode and decode half of Erlang's C interface (erl_interface), a static library that comes with OTP
# but with no CMake package of its own. Used by our build, and installed for those who link libremora.a.
if(NOT TARGET remora::ei)
  set(ei_roots /usr/lib/erlang/usr /usr/local/lib/erlang/usr)
  if(NOT EI_LIBRARY AND NOT CMAKE_CROSSCOMPILING) # Other distributions and version managers put OTP elsewhere.
    execute_process(COMMAND ${CMAKE_COMMAND} -E env --unset=ERL_FLAGS
      erl -noinput -boot no_dot_erlang -eval "io:put_chars(code:root_dir()), halt()." OUTPUT_VARIABLE ei_otp ERROR_QUIET)
    list(APPEND ei_roots "${ei_otp}/usr")
  endif()
  find_path(EI_INCLUDE_DIR ei.h PATHS ${ei_roots} PATH_SUFFIXES include)
  find_library(EI_LIBRARY ei PATHS ${ei_roots} PATH_SUFFIXES lib)
  if(EI_INCLUDE_DIR AND EI_LIBRARY)
    add_library(remora::ei STATIC IMPORTED GLOBAL)
    set_target_properties(remora::ei PROPERTIES
      IMPORTED_LOCATION "${EI_LIBRARY}" INTERFACE_INCLUDE_DIRECTORIES "${EI_INCLUDE_DIR}")
  endif()
endif()
