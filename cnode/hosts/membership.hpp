// Membership for native code and for the application beside us: one process that hosts the core (swim/core),
// named remora_membership so that those of other nodes reach it. It wraps what the core sends (swim/envelope)
// and carries out what it decides. It rests until it is started.
//
//   service.membership().start({.core = {.interval = std::chrono::milliseconds(200)}});
//   for (auto const& member : service.membership().members()) std::puts(member.node.c_str());
//
// Datagrams leave and come through whoever has set_outside(); what is for one peer goes over its connection,
// as {remora_swim, Pid, Bytes} from process to process. A hidden companion probes other VMs through its own.
#pragma once

#include "base/result.hpp"
#include "hosts/names.hpp"
#include "node/core.hpp"
#include "swim/core.hpp"
#include "swim/envelope.hpp"
#include "swim/metadata.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::hosts {

class absences;

struct membership_settings {
  swim::options core{};
  std::uint16_t port = 0; // of datagrams; 0: the number of the distribution's port
  std::string address{};  // IP as others reach it; empty: that of the node's host
  std::string key_file{}; // a key a line: the first seals, all open; empty: derived from the cookie
  swim::metadata metadata{};
  friend bool operator==(membership_settings const&, membership_settings const&) = default;
};
std::vector<base::setting> settings_of(membership_settings& s);

struct membership_outside {
  // What of it has to be waited for, a name to be looked up or a file to be read: open() and read_keys()
  // answer at once after that. `then` runs later, or now.
  std::function<void(membership_settings const&, std::function<void()> then)> prepare;
  // Opens the socket; where others reach it, or a sentence. What it hears comes by packet().
  // An address without a port says that this node has no socket.
  std::function<base::result<swim::address, std::string>(membership_settings const&)> open;
  std::function<void()> close;
  std::function<void(swim::address const& to, std::string_view datagram)> send;
  // The keys of a file, now and, by keys(), whenever it has changed.
  std::function<base::result<std::vector<std::string>, std::string>(std::string const& path)> read_keys;
  std::function<std::int64_t()> unix_ms;
  std::function<std::uint64_t()> boot_id; // drawn by the operating system
};

struct membership_health {
  swim::self_health self;
  std::vector<std::string> full_queues; // peers whose outbox is above its high mark
};

class membership {
public:
  using wrong = base::wrong_option; // the key `socket`: the datagram socket could not be opened

  explicit membership(node::core& node);
  void set_names(names n); // they hear before a link is ended on purpose
  void set_gateway(gateway const& way);
  void set_absences(absences const& known); // They give the cause of a death in the log.
  void set_outside(membership_outside outside);
  void set_defaults(membership_settings s); // what the command line says, for whoever starts it
  membership_settings const& defaults() const;

  // Before start(), with the same.
  void prepare(membership_settings const& s, std::function<void()> then) const;
  std::optional<wrong> start(membership_settings s); // or changes how it runs
  void stop();                                       // says to the others that it leaves
  bool started() const;

  std::vector<swim::member> members() const; // sorted by name; none while it is not started
  std::optional<swim::member> find(std::string_view node) const;
  std::size_t count(swim::status s) const;
  bool joined() const; // swim/core.hpp; false: it does not run
  std::string leader() const;
  // These two tell a partition from earlier deaths; see swim/losses.hpp.
  bool is_lost(std::string_view node) const;
  bool is_outnumbered() const;
  swim::metrics metrics() const;
  swim::refusals refusals() const;
  membership_health health() const;

  // False: not started, or beyond swim::limits.
  bool set_metadata(swim::metadata const& m);
  void set_draining(bool draining);                   // others see it in the metadata, as `draining`
  bool spread(std::string name, std::string payload); // a user event
  bool merge(std::vector<swim::hearsay> entries);
  bool tell(std::string const& node, std::vector<swim::hearsay> entries);

  // Every piece of news; several observers may.
  void observe(std::function<void(swim::news const&)> told);
  void observe_running(std::function<void(bool on)> told);

  // From outside.
  void app_here(std::string vm);
  void app_gone();
  void joins_wait(std::vector<std::string> nodes); // The VM's `global` has begun to join these.
  // Follows an expulsion, and returns whether the VM should. Neither does if the member is alive, or `expel` is `never`.
  // An owner is disconnected only if this node's own membership doubts it.
  bool confirm_expulsion(std::string const& node);
  void reopen(); // The address of this node's host has changed: it leaves, and joins with the new one.
  void packet(std::string_view datagram, swim::address const& from);
  void keys(base::result<std::vector<std::string>, std::string> found);
  void follow_cookie(); // The node's cookie has changed, and with it a key that is derived from it.

private:
  struct shared;
  std::shared_ptr<shared> all_;
};

} // namespace remora::hosts
