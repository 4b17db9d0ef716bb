# The program as one file, for machines without its libraries, and without any: OpenSSL, c-ares, libpq, ei and libc are linked in,
# and of fmt, spdlog and toml++, which Debian has as shared libraries only, the headers are compiled. What nothing calls
# is left out. The same sources make the same bytes, wherever they are built.
#
# The linker warns of functions that load libraries at run time. Names are looked up by c-ares; ../static.cpp sees to the rest.
set(OPENSSL_USE_STATIC_LIBS ON)
set(CMAKE_FIND_LIBRARY_SUFFIXES .a)
add_link_options(-Wl,--gc-sections,--build-id=none -s)
# 700 KB of addresses to mend at the start, as a few bits each (DT_RELR). GNU ld can do so for x86.
if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
  add_link_options(-Wl,-z,pack-relative-relocs)
endif()
