#include "io/secret_file.hpp"

#include <fmt/format.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <cstdlib>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include <vector>

namespace remora::io {

namespace {

// systemd hands out credentials readable by the service's user alone, but by an access control list, which
// stat() shows as the group's permission.
bool is_credential(std::string const& path) {
  char const* const credentials = std::getenv("CREDENTIALS_DIRECTORY");
  return credentials != nullptr && *credentials == '/' && path.starts_with(std::string(credentials) + "/");
}

bool is_own_group(::gid_t group) {
  std::vector<::gid_t> groups(static_cast<std::size_t>(std::max(::getgroups(0, nullptr), 0)));
  if (::getgroups(static_cast<int>(groups.size()), groups.data()) < 0) groups.clear();
  return group == ::getegid() || std::find(groups.begin(), groups.end(), group) != groups.end();
}

// Under fsGroup, Kubernetes mounts a Secret read-only, with mode 0440 and a group that it adds to the pod's processes.
// Root's own group is what any file of root gets, so it shows no such intent unless the mount is read-only.
bool is_shared_on_purpose(struct stat const& info, std::string const& path) {
  if (!is_own_group(info.st_gid)) return false;
  struct statvfs mount {};
  return (info.st_uid == 0 && info.st_gid != 0) ||
         (::statvfs(path.c_str(), &mount) == 0 && (mount.f_flag & ST_RDONLY) != 0);
}

// What is wrong with it, or nothing.
std::string look(struct stat const& info, std::string const& path, std::string const& what) {
  bool const credential = is_credential(path);
  unsigned const forbidden = credential ? 07U : is_shared_on_purpose(info, path) ? 037U : 077U;
  if ((info.st_mode & forbidden) != 0)
    return fmt::format(
        "the {} file {} can be read by others than its owner; `chmod 400 {}`, or mount a Kubernetes "
        "Secret with defaultMode 0440 and an fsGroup",
        what, path, path);
  if (!credential && info.st_uid != ::geteuid() && info.st_uid != 0)
    return fmt::format(
        "the {} file {} belongs to the user {}, who could replace it; it must belong to this user or root",
        what, path, info.st_uid);
  return {};
}

constexpr std::size_t one_secret_bytes_max = 64U << 10U;

} // namespace

base::result<std::string, file_problem> read_secret_file(std::string const& path, std::string const& what,
                                                         std::size_t bytes_max) {
  return read_text_file(
      path, bytes_max,
      {.check = [&](struct stat const& info) { return look(info, path, what); }, .wipes = true});
}

std::string at_line(std::string const& path, base::text_error const& error) {
  return fmt::format("{} line {}: {}", path, error.line, error.cause);
}

base::result<base::found_secret, std::string> read_one_secret(std::string const& path,
                                                              std::string const& what) {
  auto text = read_secret_file(path, what, one_secret_bytes_max);
  if (!text) return text.error().why;
  auto secret = base::parse_secret(*text);
  wipe(*text);
  if (!secret) return at_line(path, secret.error());
  if (secret->value.empty())
    return fmt::format("the {} file {} is empty or has only comments; write one into it", what, path);
  return std::move(*secret);
}

base::result<std::string, std::string> read_discovery_secret(std::string const& path) {
  auto found = read_one_secret(path, "secret");
  if (!found) return {boost::system::in_place_error, found.error()};
  return {boost::system::in_place_value, std::move(found->value)};
}

void wipe(std::string& secret) {
  OPENSSL_cleanse(secret.data(), secret.size());
  secret.clear();
}

} // namespace remora::io
