// A new state folder is on the disk before election can vote.
#include "io/state_file.hpp"
#include "unit/folder.hpp"
#include "unit/loop.hpp"

#include <doctest/doctest.h>

#include <filesystem>
#include <mutex>
#include <set>
#include <sys/syscall.h>
#include <unistd.h>

namespace files_state_test {

namespace {

std::mutex synced_mutex;
std::set<std::filesystem::path> synced;

} // namespace

// This replaces libc's fsync in the test program, because nothing short of a power cut shows a missing call.
extern "C" int fsync(int fd) {
  std::error_code ignored;
  std::scoped_lock const lock(synced_mutex);
  synced.insert(std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(fd), ignored));
  return static_cast<int>(::syscall(SYS_fsync, fd));
}

TEST_CASE("state: a new folder and its parents are synced before the state is read") {
  remora::test::folder const dir;
  auto const top = std::filesystem::canonical(dir.path);
  std::filesystem::create_directory(top / "lib");
  boost::asio::io_context context;
  remora::io::state_files files(context);
  bool read = false;
  files.read(dir.at("lib/state/a@h.election"), [&](auto const& content) { read = content.has_value(); });
  REQUIRE(remora::test::run_until(context, [&] { return read; }));
  std::scoped_lock const lock(synced_mutex);
  for (auto const& folder : {top / "lib/state", top / "lib", top}) CHECK(synced.contains(folder));
}

} // namespace files_state_test
