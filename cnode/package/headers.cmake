# cmake -D TO=DIRECTORY -P headers.cmake copies the library's headers for its users.
#
# The copies include each other by relative paths, so that a user's own base/bytes.hpp is never taken for ours. The public ones are
# remora.h, remora.hpp and those that it includes. The others are marked as internal.
get_filename_component(from ${CMAKE_CURRENT_LIST_DIR} DIRECTORY)
file(STRINGS ${from}/remora.hpp public REGEX "^#include \"")
list(TRANSFORM public REPLACE "#include \"(.*)\".*" "\\1")
file(GLOB_RECURSE headers RELATIVE ${from} ${from}/*.hpp ${from}/*.h)
list(FILTER headers EXCLUDE REGEX "^(c_api/|cli/|package/|relink/|os/libpq)")
foreach(header ${headers})
  file(READ ${from}/${header} text)
  if(header MATCHES /)
    string(REPLACE "\n#include \"" "\n#include \"../" text "${text}")
    list(FIND public ${header} position)
    if(position EQUAL -1)
      string(PREPEND text "// An internal header of remora.\n// IWYU pragma: private, include <remora/remora.hpp>\n")
    endif()
  endif()
  set(before)
  if(EXISTS "${TO}/${header}")
    file(READ "${TO}/${header}" before)
  endif()
  if(NOT "${before}" STREQUAL "${text}") # A new timestamp would rebuild all that includes it.
    file(WRITE "${TO}/${header}" "${text}")
  endif()
  list(APPEND CMAKE_INSTALL_MANIFEST_FILES "${TO}/${header}")
endforeach()
