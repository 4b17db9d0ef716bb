#include "io/state_file.hpp"

#include "io/files.hpp"
#include "os/system.hpp"

#include <fmt/format.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <fcntl.h>
#include <memory>
#include <sys/stat.h>
#include <unistd.h>

namespace remora::io {

namespace {

constexpr std::size_t bytes_max = 1U << 20U;

std::string problem(char const* what, std::string const& path) {
  return fmt::format("cannot {} {}: {}", what, path, std::strerror(errno));
}

std::string folder_of(std::string const& path) { return path.substr(0, path.rfind('/')); }

std::optional<std::string> write_all(int fd, std::string const& bytes, std::string const& path) {
  std::size_t written = 0;
  while (written < bytes.size()) {
    auto const count = ::write(fd, bytes.data() + written, bytes.size() - written);
    if (count < 0 && errno == EINTR) continue;
    if (count < 0) return problem("write", path);
    written += static_cast<std::size_t>(count);
  }
  if (!os::sync_to_disk(fd)) return problem("sync", path);
  return std::nullopt;
}

std::optional<std::string> sync_folder(std::string const& dir) {
  int const fd = ::open(dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return problem("open", dir);
  std::optional<std::string> out;
  if (!os::sync_to_disk(fd)) out = problem("sync", dir);
  ::close(fd);
  return out;
}

// Syncs the folder and those above it on its file system, since `mkdir -p` may have made several.
std::optional<std::string> sync_new_folder(std::string dir) {
  struct stat here {};
  if (::stat(dir.c_str(), &here) != 0) return problem("look at", dir);
  if (auto why = sync_folder(dir)) return why;
  for (struct stat above{};; here = above) {
    dir += "/..";
    if (::stat(dir.c_str(), &above) != 0 || above.st_dev != here.st_dev || above.st_ino == here.st_ino) break;
    // This user cannot have made an entry in a folder that it may not change, and cannot sync one that it may not read.
    if (::faccessat(AT_FDCWD, dir.c_str(), R_OK | W_OK, AT_EACCESS) != 0) break;
    if (auto why = sync_folder(dir)) return why;
  }
  return std::nullopt;
}

// A write that hung may go on when its node is over, and another one of this program has its name: it does not put its
// file in the place of a newer one.
std::optional<std::string> replace(std::string const& path, std::string const& bytes,
                                   std::atomic<bool> const& over) {
  auto const fresh = path + ".new";
  int const fd = ::open(fresh.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, S_IRUSR | S_IWUSR);
  if (fd < 0) return problem("write", fresh);
  auto out = write_all(fd, bytes, fresh);
  if (::close(fd) != 0 && !out) out = problem("close", fresh);
  if (over) return "the node has left";
  if (!out && std::rename(fresh.c_str(), path.c_str()) != 0) out = problem("rename to", path);
  if (!out) out = sync_folder(folder_of(path));
  return out;
}

state_files::content read_now(std::string const& path) {
  using result = state_files::content;
  auto const refuse = [](std::string why) { return result(boost::system::in_place_error, std::move(why)); };
  auto const dir = folder_of(path);
  if (::mkdir(dir.c_str(), S_IRWXU) != 0 && errno != EEXIST)
    return refuse(problem("create the directory", dir));
  // A user who may write there may put a link in the file's place, and have another file written over.
  struct stat info {};
  if (::stat(dir.c_str(), &info) != 0) return refuse(problem("look at", dir));
  if ((info.st_mode & (S_IWGRP | S_IWOTH)) != 0 || (info.st_uid != ::geteuid() && info.st_uid != 0))
    return refuse(fmt::format(
        "other users can write to the directory {}; make this user its owner, and `chmod go-w` it", dir));
  auto found = read_text_file(path, bytes_max);
  if (found) return result(boost::system::in_place_value, std::move(*found));
  if (found.error().what == file_problem::kind::missing) {
    // The folder may be new, whoever made it. A crash that lost it would let this node vote twice in one term.
    if (auto why = sync_new_folder(dir)) return refuse(std::move(*why));
    return result(boost::system::in_place_value, std::nullopt);
  }
  // What is larger than any state is none: its checksum says so.
  if (found.error().what == file_problem::kind::too_large)
    return result(boost::system::in_place_value, std::string());
  return refuse(found.error().why);
}

} // namespace

state_files::~state_files() { *over_ = true; }

std::string state_files::path_of(std::string const& dir, std::string const& node) {
  auto out = dir + "/";
  for (char const c : node)
    if (c == '/' || c == '%')
      out += c == '/' ? "%2F" : "%25";
    else
      out += c;
  return out + ".election";
}

template <class Work, class Done>
void state_files::begin(Work work, Done done) {
  auto const one = [](worker& writer, Work does, Done told) -> asio::awaitable<void> {
    told(co_await writer.run("state", does)); // one key: one after the other
  };
  asio::co_spawn(context_, one(writer_, std::move(work), std::move(done)), rethrow);
}

void state_files::read(std::string path, std::function<void(content)> done) {
  begin([path = std::move(path)] { return read_now(path); }, std::move(done));
}

void state_files::set_aside(std::string path) {
  begin([path = std::move(path)] { return std::rename(path.c_str(), (path + ".broken").c_str()); },
        [](int) {}); // else it is written over
}

void state_files::write(std::string path, std::string bytes,
                        std::function<void(std::optional<std::string>)> done) {
  begin([path = std::move(path), bytes = std::move(bytes),
         over = over_] { return replace(path, bytes, *over); },
        std::move(done));
}

} // namespace remora::io
