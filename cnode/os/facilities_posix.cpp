#if !defined(__linux__) || defined(REMORA_POSIX)
#include "os/facilities.hpp"
#include "os/socket_calls.hpp"
#include "os/system.hpp"

#include <algorithm>
#include <array>
#include <csignal>
#include <dirent.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <system_error>

namespace remora::os {

namespace {

// A program that another thread starts before this call still inherits the socket.
int prepare_socket(int socket) {
  if (socket < 0) return -1;
  ::fcntl(socket, F_SETFD, FD_CLOEXEC);
#ifdef SO_NOSIGPIPE // macOS sends SIGPIPE to the process, so blocking it in the thread that writes is not enough.
  set_option(socket, SOL_SOCKET, SO_NOSIGPIPE, 1);
#endif
  return socket;
}

// A name is a socket in /tmp/remora-UID, with | for each slash. TMPDIR will not do, because it differs between the programs
// of one user. The holder locks the file .NAME beside it, with flock() because locks of fcntl() do not exclude its own process.
std::string directory_of(::uid_t user) { return "/tmp/remora-" + std::to_string(user) + "/"; }

std::string file_of(std::string name, ::uid_t user) {
  std::replace(name.begin(), name.end(), '/', '|');
  return name.substr(0, socket_path_max - directory_of(user).size());
}

std::vector<std::string> entries_of(std::string const& directory) {
  std::vector<std::string> names;
  std::unique_ptr<DIR, int (*)(DIR*)> const all(::opendir(directory.c_str()), ::closedir);
  while (auto const* const entry = all ? ::readdir(all.get()) : nullptr) names.emplace_back(entry->d_name);
  std::erase_if(names, [](auto const& name) { return name == "." || name == ".."; });
  return names;
}

// Any user can create a directory or a link of that name.
bool has_private_directory(::uid_t user) {
  auto path = directory_of(user);
  path.pop_back(); // With the slash, lstat() would follow a link.
  struct ::stat info {};
  if (::lstat(path.c_str(), &info) != 0) return false;
  errno = EACCES;
  return S_ISDIR(info.st_mode) && info.st_uid == user && (info.st_mode & (S_IRWXG | S_IRWXO)) == 0;
}

std::set<::uid_t> reachable_users() {
  std::set<::uid_t> users{::geteuid()};
  if (::geteuid() == 0)
    for (auto const& name : entries_of("/tmp"))
      if (struct ::stat info{}; name.starts_with("remora-") && ::lstat(("/tmp/" + name).c_str(), &info) == 0)
        users.insert(info.st_uid);
  std::erase_if(users, [](::uid_t user) { return !has_private_directory(user); });
  return users;
}

std::unique_ptr<descriptor> try_lock(int directory, std::string const& file) {
  auto lock = std::make_unique<descriptor>(
      ::openat(directory, file.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR));
  if (lock->number < 0) return nullptr;
  if (::flock(lock->number, LOCK_EX | LOCK_NB) == 0) return lock;
  errno = EADDRINUSE;
  return nullptr;
}

// The process that holds the lock may be paused, so this gives up after half a second.
bool lock_directory(int directory) {
  constexpr int tries_max = 100;
  constexpr int pause_ms = 5;
  for (int tries = 0; tries < tries_max; ++tries) {
    if (::flock(directory, LOCK_EX | LOCK_NB) == 0) return true;
    if (errno != EWOULDBLOCK) return false;
    ::poll(nullptr, 0, pause_ms);
  }
  errno = EBUSY;
  return false;
}

void remove_abandoned_names(int directory, std::string const& path) {
  for (auto const& file : entries_of(path)) {
    if (!file.starts_with('.') || !try_lock(directory, file)) continue;
    ::unlinkat(directory, file.c_str() + 1, 0);
    ::unlinkat(directory, file.c_str(), 0);
  }
}

// On macOS a poll() that waits for a hangup alone misses it once data has arrived, so this asks again after each pause.
int events_after_pause(int input) {
  constexpr int pause_ms = 250;
  ::poll(nullptr, 0, pause_ms);
  ::pollfd state{.fd = input, .events = POLLIN, .revents = 0};
  ::poll(&state, 1, 0);
  return state.revents;
}

// This runs after fork(), so it makes only system calls.
[[noreturn]] void continue_at_hangup(::pid_t parent) {
  constexpr int inherited_max = 1'024;
  ::sigset_t all;
  sigfillset(&all);
  ::sigprocmask(SIG_SETMASK, &all, nullptr);
  ::setsid();       // A signal may stop the parent's whole group.
  deny_debuggers(); // It has a copy of the parent's memory.
  for (int number = STDOUT_FILENO; number < inherited_max; ++number) ::close(number);
  for (int events = 0; ::getppid() == parent; events = events_after_pause(STDIN_FILENO))
    if ((events & POLLHUP) != 0) ::kill(parent, SIGCONT);
  ::_exit(0);
}

} // namespace

int open_socket(int family, int type, int protocol) {
  return prepare_socket(::socket(family, type, protocol));
}

int accept_socket(int listener) { return prepare_socket(::accept(listener, nullptr, nullptr)); }

pollable_flag::pollable_flag() {
  std::array<int, 2> ends{};
  if (::pipe(ends.data()) != 0) throw std::system_error(errno, std::generic_category(), "pipe");
  for (int const end : ends) {
    ::fcntl(end, F_SETFD, FD_CLOEXEC);
    ::fcntl(end, F_SETFL, O_NONBLOCK);
  }
  read_end_ = ends[0];
  write_end_ = ends[1];
}

pollable_flag::~pollable_flag() {
  ::close(read_end_);
  ::close(write_end_);
}

void pollable_flag::raise() const {
  [[maybe_unused]] auto const count = ::write(write_end_, "!", 1); // An empty pipe has room for it.
}

void pollable_flag::lower() const {
  char byte = 0;
  [[maybe_unused]] auto const count = ::read(read_end_, &byte, 1);
}

std::optional<name_claim> bind_name(int socket, std::string const& name) {
  auto const user = ::geteuid();
  auto const path = directory_of(user);
  if ((::mkdir(path.c_str(), S_IRWXU) != 0 && errno != EEXIST) || !has_private_directory(user))
    return std::nullopt;
  // Without this lock, one process could remove a file that another has opened and is about to lock.
  descriptor const directory(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (directory.number < 0 || !lock_directory(directory.number)) return std::nullopt;
  remove_abandoned_names(directory.number, path);
  auto const file = file_of(name, user);
  name_claim claim{try_lock(directory.number, "." + file), path + file};
  if (!claim.lock) return std::nullopt;
  ::unlinkat(directory.number, file.c_str(), 0); // A cleaner of /tmp may have removed only the lock.
  if (!call_with_path(::bind, socket, claim.file)) return std::nullopt;
  return claim;
}

std::string describe_bind_error(int error) {
  auto const path = directory_of(::geteuid());
  if (error == EACCES) return path + " must be a directory of this user, with mode 0700";
  if (error == EBUSY) return path + " is locked by another process, which may be paused";
  return path + ": " + std::generic_category().message(error);
}

int connect_to_name(std::string const& name) {
  for (auto const user : reachable_users()) {
    int const socket = connect_to_path(directory_of(user) + file_of(name, user));
    if (socket < 0) continue;
    if (peer_user(socket) == user) return socket;
    ::close(socket); // A link must not lead root to another user's socket.
    errno = EACCES;
  }
  return -1;
}

std::set<std::string> bound_names() {
  std::set<std::string> names;
  for (auto const user : reachable_users())
    for (auto& file : entries_of(directory_of(user))) {
      std::replace(file.begin(), file.end(), '|', '/');
      if (!file.starts_with('.')) names.insert(file);
    }
  return names;
}

std::uint64_t name_scope() { return ::geteuid(); }

bool await_hangup(int input) {
  int events = 0;
  while ((events & (POLLHUP | POLLERR | POLLNVAL)) == 0) events = events_after_pause(input);
  return (events & POLLHUP) != 0;
}

// All threads stop together, so this needs another process.
bool continue_when_orphaned() {
  auto const parent = ::getpid();
  auto const child = ::fork();
  if (child == 0) continue_at_hangup(parent);
  return child > 0;
}

int open_directory_events() {
  errno = ENOSYS;
  return -1;
}

bool watch_directory(int, std::string const&) {
  errno = ENOSYS;
  return false;
}

std::vector<directory_event> parse_directory_events(std::string_view) { return {}; }

void push_output(int) {}
void retransmit_each_second(int, bool) {}
tcp_output output_of(int) { return tcp_output::empty; }
void prefer_huge_pages(void*, std::size_t) {}

} // namespace remora::os
#endif
