// A part of the static program only: it loads no library of the machine that it runs on. Such a library brings
// that machine's libc along, and two of them in one process crash. Two files of a machine can name some.
#include <nss.h>
#include <openssl/crypto.h>

namespace {

[[gnu::constructor]] void load_no_library() {
  ::__nss_configure_lookup("passwd", "files");                 // nsswitch.conf: systemd, sss, ldap
  ::OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, nullptr); // openssl.cnf: providers, engines
}

} // namespace

// These stand for every function of LDAP and GSSAPI that libpq.a refers to (package/libpq.cmake).
extern "C" void* remora_no_ldap() { return nullptr; }
extern "C" unsigned remora_no_gssapi() { return 16U << 16U; } // GSS_S_UNAVAILABLE
