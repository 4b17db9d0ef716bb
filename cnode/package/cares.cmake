# remora::cares: c-ares, which Debian ships without a CMake package. Used by our build, and installed for those who link
# libremora.a.
if(NOT TARGET remora::cares)
  find_path(CARES_INCLUDE_DIR ares.h)
  find_library(CARES_LIBRARY cares)
  if(CARES_INCLUDE_DIR AND CARES_LIBRARY)
    add_library(remora::cares UNKNOWN IMPORTED)
    set_target_properties(remora::cares PROPERTIES
      IMPORTED_LOCATION "${CARES_LIBRARY}" INTERFACE_INCLUDE_DIRECTORIES "${CARES_INCLUDE_DIR}")
  endif()
endif()

# This link option puts c-ares into an executable. A plugin keeps the shared library, because the archive is not made for one.
set(remora_cares_archive "")
if(CARES_LIBRARY AND NOT APPLE)
  get_filename_component(remora_cares_directory "${CARES_LIBRARY}" DIRECTORY)
  find_library(CARES_ARCHIVE NAMES libcares.a libcares_static.a PATHS "${remora_cares_directory}" NO_DEFAULT_PATH)
  if(CARES_ARCHIVE)
    set(remora_cares_archive
      "$<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:LINKER:--whole-archive,${CARES_ARCHIVE},--no-whole-archive>")
  endif()
endif()
