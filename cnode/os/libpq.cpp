#include "os/libpq.hpp"

#include <dlfcn.h>

namespace remora::os {

namespace {

libpq_functions load_libpq() {
  libpq_functions out;
#ifdef REMORA_STATIC_LIBPQ
#define REMORA_FIND(name) out.name = &::name;
#else
#ifdef __APPLE__ // Homebrew keeps libpq outside the loader's path.
  char const* const file = REMORA_LIBPQ_DIRECTORY "/libpq.5.dylib";
#else
  char const* const file = "libpq.so.5";
#endif
  void* const library = ::dlopen(file, RTLD_NOW | RTLD_LOCAL);
  if (library == nullptr) {
    out.problem = std::string("libpq cannot be loaded; install it (Debian: libpq5): ") + ::dlerror();
    return out;
  }
#define REMORA_FIND(name)                                                                                    \
  out.name = reinterpret_cast<decltype(out.name)>(::dlsym(library, #name));                                  \
  if (out.name == nullptr) out.problem = "this machine's libpq is too old: it lacks " #name;
#endif
  REMORA_LIBPQ_FUNCTIONS(REMORA_FIND)
#undef REMORA_FIND
  return out;
}

} // namespace

libpq_functions const& libpq() {
  static libpq_functions const loaded = load_libpq();
  return loaded;
}

} // namespace remora::os
