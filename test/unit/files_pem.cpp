// Certificates, keys and CRLs in the forms that people save.
#include "io/tls_context.hpp"
#include "unit/folder.hpp"
#include "unit/saved_forms.hpp"

#include <doctest/doctest.h>
#include <openssl/pem.h>

#include <memory>
#include <string>

namespace files_pem_test {

using namespace remora;

namespace {

template <class Write>
std::string written(Write write) {
  std::unique_ptr<BIO, io::freed_by<BIO_free>> const out(BIO_new(BIO_s_mem()));
  REQUIRE(write(out.get()) == 1);
  std::string text(BIO_ctrl_pending(out.get()), '\0');
  BIO_read(out.get(), text.data(), static_cast<int>(text.size()));
  return text;
}

// A self-signed certificate and what belongs to it.
struct authority {
  explicit authority(std::string const& name) {
    std::unique_ptr<EVP_PKEY, io::freed_by<EVP_PKEY_free>> const pair(
        EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"));
    std::unique_ptr<X509, io::freed_by<X509_free>> const own(X509_new());
    std::unique_ptr<X509_CRL, io::freed_by<X509_CRL_free>> const list(X509_CRL_new());
    auto* const subject = X509_get_subject_name(own.get());
    X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_ASC, base::as_bytes(name).data(),
                               static_cast<int>(name.size()), -1, 0);
    X509_set_issuer_name(own.get(), subject);
    X509_gmtime_adj(X509_getm_notBefore(own.get()), 0);
    X509_gmtime_adj(X509_getm_notAfter(own.get()), 60);
    X509_set_pubkey(own.get(), pair.get());
    X509_sign(own.get(), pair.get(), EVP_sha256());
    X509_CRL_set_issuer_name(list.get(), subject);
    X509_CRL_set1_lastUpdate(list.get(), X509_get0_notBefore(own.get()));
    X509_CRL_sign(list.get(), pair.get(), EVP_sha256());
    certificate = written([&](BIO* out) { return PEM_write_bio_X509(out, own.get()); });
    crl = written([&](BIO* out) { return PEM_write_bio_X509_CRL(out, list.get()); });
    key = written([&](BIO* out) {
      return PEM_write_bio_PrivateKey_traditional(out, pair.get(), EVP_aes_128_cbc(),
                                                  base::as_bytes("pass").data(), 4, nullptr, nullptr);
    });
  }
  std::string certificate;
  std::string crl;
  std::string key; // It is encrypted, so it has a header.
};

// Returns the number of trusted certificates and CRLs, or the error after the name of the file.
std::string load(std::string const& identity, std::string const& trusted, bool is_of_vm = false) {
  test::folder const dir;
  dist::tls_options options{.is_of_vm = is_of_vm};
  options.client.certfile = dir.write("own.pem", identity);
  options.client.password = "pass";
  options.client.cacertfile = dir.write("ca.pem", trusted);
  auto const context = io::make_tls_context(options, false);
  if (!context) return context.error().substr(context.error().rfind(".pem ") + 5);
  return std::to_string(sk_X509_OBJECT_num(X509_STORE_get0_objects(SSL_CTX_get_cert_store(context->get()))));
}

} // namespace

TEST_CASE("PEM: every saved form gives all blocks of the clean file") {
  authority const a("a");
  authority const b("b");
  auto const own = a.certificate + a.key;
  auto const bundle = a.certificate + "Subject: b\n" + b.certificate + b.crl;
  for (auto const& form : test::saved_forms(own)) CHECK(load(form, bundle) == "3");
  for (auto const& form : test::saved_forms(bundle)) CHECK(load(own, form + form) == "3");
  for (auto const* const end : {"\r\n", "\n\n", " \t\n"})
    for (bool const is_of_vm : {false, true})
      CHECK(load(test::with_line_ends(own, end), test::with_line_ends(bundle, end), is_of_vm) == "3");
  CHECK(load(own, "\ufeff" + a.certificate + "\ufeff" + b.certificate) == "2");
  CHECK(load(own, a.certificate + "# " + test::with_line_ends(b.certificate, "\n# ")) == "1");
}

TEST_CASE("PEM: one block that cannot be read refuses the file") {
  authority const a("a");
  authority const b("b");
  auto const own = a.certificate + a.key;
  auto const refusal = [&](std::string const& block) { return load(own, "\n" + block + a.certificate); };
  for (auto const& block : {b.certificate, b.crl}) {
    for (auto const& form :
         {"  " + block, test::with_line_ends(block, " ") + "\n", test::with_line_ends(block, "\\n") + "\n"})
      CHECK(refusal(form).starts_with("has indentation or joined lines in line 2; "));
    CHECK(refusal(block.substr(0, block.size() - 1)).starts_with("has indentation or joined lines"));
    CHECK(refusal(block.substr(0, block.find("-----END"))).starts_with("has a damaged "));
    CHECK(refusal(std::string(block).insert(40, "*")).starts_with("has a damaged "));
    CHECK(load(own, "\n\ufeff" + block + a.certificate, true) ==
          "has a byte order mark, indentation or joined lines in line 2, so the VM cannot read it");
  }
}

TEST_CASE("PEM: a file of another format is named as such") {
  CHECK(load(" \n", "") == "is empty");
  CHECK(load("\x30\x82\x01\x02", "").starts_with("is binary DER"));
  for (auto const& form : test::wide_forms(authority("a").certificate)) {
    CHECK(load(form, "") == test::wide_refusal);
    CHECK(load(form, "", true).ends_with("save the file as UTF-8"));
  }
}

} // namespace files_pem_test
