#include "io/watch.hpp"

#include "io/descriptor.hpp"
#include "io/file_poll.hpp"
#include "os/facilities.hpp"

#include <boost/asio/posix/stream_descriptor.hpp>

#include <array>
#include <cerrno>
#include <fcntl.h>
#include <optional>
#include <set>
#include <string_view>
#include <sys/stat.h>
#include <unistd.h>
#include <utility>

namespace remora::io {

namespace {
constexpr auto gather = std::chrono::milliseconds(20); // a change is often several events
constexpr auto look_again = std::chrono::seconds(1);   // for a folder that is not there
constexpr std::string_view exchanged_link = "..data";
constexpr auto compare_period = std::chrono::milliseconds(200);
} // namespace

class file_watch::state : public std::enable_shared_from_this<state> {
public:
  state(asio::any_io_executor const& executor, worker& files, std::string const& path,
        std::function<void()> changed)
      : files_(files), events_(executor), pause_(executor), changed_(std::move(changed)) {
    auto const slash = path.rfind('/');
    folder_ = slash == std::string::npos ? "." : slash == 0 ? "/" : path.substr(0, slash);
    name_ = slash == std::string::npos ? path : path.substr(slash + 1);
  }

  void start() { asio::co_spawn(events_.get_executor(), run(shared_from_this()), rethrow); }
  void stop() {
    changed_ = {};
    poll_.reset();
    pause_.cancel();
    error_code ignored;
    events_.close(ignored);
  }

private:
  asio::awaitable<void> run(std::shared_ptr<state> /*keeps this alive*/) {
    bool missed = false; // what happened while nobody looked is unknown
    while (changed_) {
      int const fd = os::open_directory_events();
      if (fd < 0 && errno == ENOSYS) co_return co_await compare_periodically();
      bool const opened = co_await open(fd);
      if (!changed_) co_return;
      if (!opened) {
        missed = true;
        co_await sleep(look_again);
        continue;
      }
      if (std::exchange(missed, false)) tell();
      co_await follow();
      missed = true;
      error_code ignored;
      events_.close(ignored);
    }
  }

  asio::awaitable<void> compare_periodically() {
    auto const look = [path = folder_ + "/" + name_] { return read_stamps({path}); };
    auto known = co_await files_.run(folder_, look);
    if (changed_) poll_.emplace(events_.get_executor(), files_, std::move(known), compare_period, changed_);
  }

  asio::awaitable<bool> open(int fd) {
    if (fd < 0) co_return false;
    error_code ec;
    events_.assign(fd, ec);
    // A descriptor of its own: this one may be closed, and its number be another's, before that is over.
    auto const own = std::make_shared<descriptor>(::fcntl(fd, F_DUPFD_CLOEXEC, 0));
    auto const add = [own, folder = folder_] { return os::watch_directory(own->number, folder); };
    bool const added = co_await files_.run(folder_, add);
    if (added && !ec) co_return true;
    events_.close(ec);
    co_return false;
  }

  // Until the folder goes.
  asio::awaitable<void> follow() {
    while (changed_) {
      auto [ec, count] = co_await events_.async_read_some(asio::buffer(room_), as_result);
      if (ec || !changed_) co_return;
      auto const [changed, created, gone] = read(count);
      bool ours = changed;
      for (auto const& name : created) {
        bool const half = co_await is_being_written(name);
        ours = ours || !half;
      }
      if (!changed_) co_return;
      if (ours) {
        co_await sleep(gather);
        auto const more = rest();
        tell();
        if (more) co_return;
      }
      if (gone) co_return;
    }
  }

  struct seen {
    bool ours = false;
    std::set<std::string> created{}; // of our names
    bool gone = false;
  };
  seen read(std::size_t count) const {
    seen out;
    using kind = os::directory_event::kind;
    for (auto const& [what, name] : os::parse_directory_events({room_.data(), count})) {
      bool const named = name == name_ || name == exchanged_link;
      if (named && what == kind::created) out.created.insert(name);
      out.ours = out.ours || (named && what == kind::changed) || what == kind::overflow;
      out.gone = out.gone || what == kind::directory_gone;
    }
    return out;
  }

  // A new file is not read before its writer has closed it, which is another event. A link has no such.
  asio::awaitable<bool> is_being_written(std::string name) {
    auto path = folder_ + "/" + name;
    auto const look = [path] {
      struct stat info {};
      return ::lstat(path.c_str(), &info) == 0 && S_ISREG(info.st_mode) && info.st_nlink == 1;
    };
    co_return co_await files_.run(folder_, look);
  }

  void tell() const {
    auto const told = changed_; // it may end this watch
    if (told) told();
  }

  // What came meanwhile belongs to the same change; true when the folder went.
  bool rest() {
    bool gone = false;
    error_code ec;
    while (events_.is_open()) {
      events_.non_blocking(true, ec);
      auto const count = events_.read_some(asio::buffer(room_), ec);
      if (ec) break;
      gone = gone || read(count).gone;
    }
    return gone;
  }

  asio::awaitable<void> sleep(std::chrono::milliseconds time) {
    pause_.expires_after(time);
    co_await pause_.async_wait(as_result);
  }

  worker& files_;
  asio::posix::stream_descriptor events_;
  asio::steady_timer pause_;
  std::function<void()> changed_;
  std::optional<file_poll> poll_;
  std::string folder_;
  std::string name_;
  std::array<char, 16U << 10U> room_{};
};

file_watch::file_watch(asio::any_io_executor executor, worker& files, std::string const& path,
                       std::function<void()> changed)
    : state_(std::make_shared<state>(executor, files, path, std::move(changed))) {
  state_->start();
}

file_watch::~file_watch() { state_->stop(); }

} // namespace remora::io
