#include "hosts/membership.hpp"

#include "etf/builder.hpp"
#include "hosts/core_host.hpp"
#include "hosts/membership_lines.hpp"
#include "hosts/peer_host.hpp"
#include "swim/losses.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

namespace remora::hosts {

using etf::am;
using etf::make;
using etf::tup;

namespace {
constexpr auto vm_answer_time_min =
    std::chrono::seconds(2); // An answer that TCP had to send again still counts.
} // namespace

struct membership::shared : peer_host {
  explicit shared(node::core& node)
      : peer_host(node, "remora_membership", "remora_swim", "remora_membership:init/1") {}

  // While it is started.
  struct run : core_host<swim::core, swim::effects> {
    run(swim::identity const& self, membership_settings const& s, std::vector<std::string> keys,
        std::uint64_t boot_id, std::uint64_t seed)
        : core_host(self, s.core, swim::make_directory(), seed),
          envelope(std::move(keys), boot_id, self.node) {}
    swim::envelope envelope;
    swim::losses losses{};
    membership_lines lines{};
    std::string datagram{};
    bool told_refused = false; // that somebody has another key
    bool told_version = false; // that somebody speaks another version
  };

  std::optional<hosts::names> names{};
  std::optional<gateway> way{};
  std::optional<hosts::absences> absences{};
  std::set<std::string> behind_vm{}; // The core takes these VMs for peers.
  membership_outside outside{};
  membership_settings defaults{};
  membership_settings settings{};
  std::optional<swim::address> at{}; // the socket is open
  std::vector<std::string> keys{};   // to begin with
  std::shared_ptr<run> now{};
  std::optional<std::string> vm{};
  bool draining = false;
  swim::limits limits{};
  observers<swim::news const&> news{};
  observers<bool> running_changed{};

  // The process.
  void began() override;
  bool wants_peers() const override { return now != nullptr; }
  void peer_came(std::string const& peer) override;
  void peer_went(std::string const& peer, std::string const& reason) override;
  void peer_said(std::string peer, std::string bytes) override;
  void hear_other(etf::term const& message) override;
  void peer_has_none(std::string const& peer) override { handle(swim::peer_is_silent{peer}); }
  std::optional<base::time_point> next_deadline() const override {
    return now ? now->core.next_deadline() : std::nullopt;
  }
  void tick() override {
    handle(swim::tick{});
    if (auto joining = names ? names->joining() : std::vector<std::string>(); !joining.empty())
      handle(swim::joins_wait{std::move(joining)});
  }
  void ended() override { stop(); }

  std::string metadata_of(membership_settings const& s) const;
  void tell_metadata() { handle(swim::set_metadata{metadata_of(settings)}); }
  std::optional<wrong> check(membership_settings const& s) const;
  std::optional<wrong> open(membership_settings const& s);
  void run_core();
  void change(membership_settings s);
  void stop();
  void renew();
  void disconnect(std::string const& expelled);
  void handle(swim::event const& e);
  void receive(std::string_view datagram, swim::address const& from);
  void follow_vm(std::string const& peer, std::string const& reason);
  node::task<> probe_through_vm(node::self me, swim::probe_beam e);
  base::duration vm_answer_time() const {
    return std::max<base::duration>(2 * settings.core.interval, vm_answer_time_min);
  }
  void tell_other_key(swim::address const& from, swim::refused why);
  void tell_other_version(swim::address const& from, std::uint8_t theirs);

  void perform(swim::send_packet const& e);
  void perform(swim::send_peer const& e);
  void perform(swim::probe_beam const& e);
  void perform(swim::expel const& e);
  void perform(swim::tell const& e);
};

// ---- the process

// It was started before the node ran.
void membership::shared::began() {
  if (at && !now) run_core();
}

void membership::shared::peer_came(std::string const& peer) {
  handle(swim::peer_up{.node = peer, .creation = node().creation_of(peer)});
  look_for(peer); // there is none at a VM
}
void membership::shared::peer_went(std::string const& peer, std::string const& reason) {
  if (!behind_vm.contains(peer)) handle(swim::peer_down{.node = peer, .reason = reason});
}
void membership::shared::follow_vm(std::string const& peer, std::string const& reason) {
  if (!now) return;
  if (!way->is_behind_vm(peer)) {
    if (behind_vm.erase(peer) > 0) handle(swim::peer_down{.node = peer, .reason = reason});
  } else if (behind_vm.insert(peer).second) {
    handle(swim::peer_up{.node = peer, .creation = way->vm_peers().at(peer).creation});
    handle(swim::peer_is_silent{peer});
  }
}
void membership::shared::peer_said(std::string peer, std::string bytes) {
  handle(swim::peer_message{.node = std::move(peer), .bytes = std::move(bytes)});
}

// ---- starting and stopping

// Beside its own words a node says that it drains, where there is room for it.
std::string membership::shared::metadata_of(membership_settings const& s) const {
  auto all = s.metadata;
  if (draining) all[swim::draining_key] = "true";
  auto out = swim::write_metadata(all);
  return out.size() <= limits.metadata_bytes_max ? out : swim::write_metadata(s.metadata);
}

std::optional<membership::wrong> membership::shared::check(membership_settings const& s) const {
  if (auto found = swim::find_wrong(s.core)) return found;
  if (swim::write_metadata(s.metadata).size() > limits.metadata_bytes_max)
    return wrong{.key = "metadata",
                 .text = fmt::format("is larger than {} bytes when encoded", limits.metadata_bytes_max)};
  return std::nullopt;
}

std::optional<membership::wrong> membership::shared::open(membership_settings const& s) {
  // Under TLS a cookie may be short, or everybody's: it does not keep strangers out there. Here it would have to.
  if (s.key_file.empty() && node().options().over_tls)
    return wrong{.key = "key_file",
                 .text =
                     "is required with TLS, because the membership key is then not derived from the cookie"};
  auto found = base::result<std::vector<std::string>, std::string>(
      boost::system::in_place_value, std::vector{swim::key_of_cookie(node().options().cookie)});
  if (!s.key_file.empty()) {
    if (!outside.read_keys) return wrong{.key = "key_file", .text = "files cannot be read here"};
    found = outside.read_keys(s.key_file);
  }
  if (!found) return wrong{.key = "key_file", .text = found.error()};
  if (!outside.open) return wrong{.key = "socket", .text = "there are no sockets here"};
  auto opened = outside.open(s);
  if (!opened) return wrong{.key = "socket", .text = opened.error()};
  at = *opened;
  keys = std::move(*found);
  settings = s;
  return std::nullopt;
}

void membership::shared::run_core() {
  swim::identity const us{
      .node = std::string(node().name().text()), .creation = node().creation(), .at = *at};
  now = std::make_shared<run>(us, settings, keys, outside.boot_id(), node().random().next());
  running_changed.tell(true);
  for (auto const& peer : peers()) peer_came(peer);
  behind_vm.clear();
  if (way)
    for (auto const& [peer, about] : way->vm_peers()) follow_vm(peer, {});
  if (vm) handle(swim::app_here{*vm});
  if (draining || !settings.metadata.empty()) tell_metadata();
  handle(swim::start{.wall = {.unix_ms = outside.unix_ms()}});
}

// While it runs.
void membership::shared::change(membership_settings s) {
  if (s.core != settings.core) handle(swim::configure{s.core});
  if (s.metadata != settings.metadata) handle(swim::set_metadata{metadata_of(s)});
  settings = std::move(s);
}

void membership::shared::stop() {
  handle(swim::leave{});
  auto const was = std::exchange(now, nullptr);
  if (was) was->end();
  if (std::exchange(at, std::nullopt) && outside.close) outside.close();
  if (!was) return;
  rearm();
  running_changed.tell(false);
}

// ---- the core

void membership::shared::handle(swim::event const& e) {
  auto const r = now; // somebody who hears the news may stop it
  if (r && r->handle(e, node().now(), [this](auto const& one) { perform(one); })) rearm();
}

void membership::shared::perform(swim::send_packet const& e) {
  now->datagram.clear();
  now->envelope.seal(e.bytes, {.node = e.node, .epoch = e.epoch}, now->datagram);
  if (at->port != 0 && e.to.port != 0) return outside.send(e.to, now->datagram);
  send_other(e.node, make(tup(am("datagram"), now->datagram)));
}

// Members exchange their datagrams over their connection if one of them has no socket for datagrams.
void membership::shared::hear_other(etf::term const& message) {
  auto const pair = message->tuple<2>();
  auto const bytes = pair && (*pair)[0].is_atom("datagram") ? (*pair)[1].binary() : std::nullopt;
  if (bytes) receive(base::as_text(*bytes), {});
}

void membership::shared::perform(swim::send_peer const& e) { send_peer(e.node, e.bytes); }

// What net_adm:ping asks, but of connected nodes only.
void membership::shared::perform(swim::probe_beam const& e) {
  if (!running() || node().process_count() >= node().options().limits.processes_max) return;
  if (behind_vm.contains(e.node)) {
    self().spawn([all = shared_from_this(), this, e](node::self me) { return probe_through_vm(me, e); });
    return;
  }
  if (!node().connected(e.node)) return;
  self().spawn([all = shared_from_this(), this, e](node::self me) -> node::task<> {
    me.raw().sends_first = true;
    auto const request = make(tup(am("is_auth"), me.node().name()));
    auto const answer = co_await me.call(node::destination("net_kernel", e.node), request, vm_answer_time());
    if (answer.has_value() && me.speaker().text() == e.node)
      handle(swim::beam_answered{.node = e.node, .id = e.id});
  });
}

// The gateway confirms the request at once, and passes on the answer. If it does not even confirm, then this node's own VM is
// the one that hangs, and a member that is not doubted yet must not be blamed for that.
node::task<> membership::shared::probe_through_vm(node::self me, swim::probe_beam e) {
  way->send(*make(tup(am("probe"), am(e.node), me.pid())));
  auto const confirmed = co_await me.receive_within(settings.core.interval / 2,
                                                    [](etf::view m) { return m.is_atom("probing"); });
  auto const member = now ? now->core.find(e.node) : std::nullopt;
  if (!confirmed && member && member->status == swim::status::alive)
    co_return handle(swim::beam_answered{.node = e.node, .id = e.id});
  auto const answer =
      co_await me.receive_within(vm_answer_time(), [](etf::view m) { return m.is_atom("answered"); });
  if (answer) handle(swim::beam_answered{.node = e.node, .id = e.id});
}

void membership::shared::perform(swim::expel const& e) {
  if (behind_vm.contains(e.node)) way->send(*make(tup(am("disconnect"), am(e.node))));
  disconnect(e.node);
}

void membership::shared::disconnect(std::string const& expelled) {
  if (!node().connected(expelled)) return;
  if (names) names->part(etf::atom(expelled));
  node().disconnect(expelled, "expelled");
}

void membership::shared::perform(swim::tell const& e) {
  if (auto const* const c = std::get_if<swim::member_changed>(&e.news)) now->losses.handle(*c, node().now());
  node().tell(now->lines.of(e.news, absences));
  news.tell(e.news);
}

// ---- the facade

membership::membership(node::core& node) : all_(std::make_shared<shared>(node)) {}
void membership::set_names(names n) { all_->names.emplace(std::move(n)); }
void membership::set_gateway(gateway const& way) {
  all_->way = way;
  way.observe([weak = std::weak_ptr(all_)](gateway::change const& c) {
    auto const all = weak.lock();
    if (all && (c.kind == gateway::change::what::vm_sees || c.kind == gateway::change::what::vm_lost))
      all->follow_vm(c.node, c.reason);
  });
}
void membership::set_absences(absences const& known) { all_->absences = known; }
void membership::set_outside(membership_outside outside) { all_->outside = std::move(outside); }
void membership::set_defaults(membership_settings s) { all_->defaults = std::move(s); }
membership_settings const& membership::defaults() const { return all_->defaults; }

void membership::prepare(membership_settings const& s, std::function<void()> then) const {
  if (all_->outside.prepare) return all_->outside.prepare(s, std::move(then));
  then();
}

std::optional<membership::wrong> membership::start(membership_settings s) {
  auto& a = *all_;
  if (auto found = a.check(s)) return found;
  bool const same_socket = a.at && s.port == a.settings.port && s.address == a.settings.address &&
                           s.key_file == a.settings.key_file;
  if (same_socket && a.now) return a.change(std::move(s)), std::nullopt;
  a.stop();
  if (auto found = a.open(s)) return found;
  a.need_peers();
  if (a.node().creation() != 0) a.run_core(); // else when the node runs
  return std::nullopt;
}

void membership::stop() { all_->stop(); }
void membership::reopen() {
  if (!started() || !all_->settings.address.empty()) return;
  auto settings = all_->settings;
  stop();
  if (auto const found = start(std::move(settings)))
    all_->node().tell(node::notice{.level = "error",
                                   .text = fmt::format("membership has stopped: {}", found->text),
                                   .event = "membership"});
}
bool membership::started() const { return all_->now != nullptr; }

std::vector<swim::member> membership::members() const {
  return all_->now ? all_->now->core.members() : std::vector<swim::member>();
}
std::optional<swim::member> membership::find(std::string_view node) const {
  return all_->now ? all_->now->core.find(node) : std::nullopt;
}
bool membership::joined() const { return all_->now && all_->now->core.joined(); }
std::size_t membership::count(swim::status s) const { return all_->now ? all_->now->core.count(s) : 0; }
std::string membership::leader() const { return all_->now ? all_->now->core.leader() : std::string(); }
bool membership::is_lost(std::string_view node) const {
  return all_->now && all_->now->losses.contains(node, all_->node().now());
}
bool membership::is_outnumbered() const { return all_->now && all_->now->losses.outnumber_the_living(); }
swim::metrics membership::metrics() const { return all_->now ? all_->now->core.metrics() : swim::metrics(); }
swim::refusals membership::refusals() const {
  return all_->now ? all_->now->envelope.refused_so_far() : swim::refusals();
}
membership_health membership::health() const {
  return {.self = all_->now ? all_->now->core.health() : swim::self_health(),
          .full_queues = all_->node().busy_peers()};
}

bool membership::set_metadata(swim::metadata const& m) {
  if (!all_->now || swim::write_metadata(m).size() > all_->limits.metadata_bytes_max) return false;
  all_->settings.metadata = m;
  all_->tell_metadata();
  return true;
}

void membership::set_draining(bool draining) {
  if (std::exchange(all_->draining, draining) != draining && all_->now) all_->tell_metadata();
}

bool membership::spread(std::string name, std::string payload) {
  if (!all_->now || name.size() + payload.size() > all_->limits.event_bytes_max ||
      name.size() > all_->limits.name_bytes_max)
    return false;
  all_->handle(swim::user_event{.name = std::move(name), .payload = std::move(payload)});
  return true;
}

bool membership::merge(std::vector<swim::hearsay> entries) {
  for (auto& e : entries) all_->handle(std::move(e));
  return all_->now != nullptr;
}

bool membership::tell(std::string const& node, std::vector<swim::hearsay> entries) {
  if (!all_->now || !all_->node().connected(node)) return false;
  all_->handle(swim::tell_hearsay{.to = node, .entries = std::move(entries)});
  return true;
}

void membership::observe(std::function<void(swim::news const&)> told) { all_->news.add(std::move(told)); }
void membership::observe_running(std::function<void(bool on)> told) {
  all_->running_changed.add(std::move(told));
}

void membership::app_here(std::string vm) {
  all_->vm = vm;
  all_->handle(swim::app_here{std::move(vm)});
}
void membership::app_gone() {
  all_->vm.reset();
  all_->handle(swim::app_gone{});
}

void membership::joins_wait(std::vector<std::string> nodes) {
  all_->handle(swim::joins_wait{std::move(nodes)});
}

bool membership::confirm_expulsion(std::string const& node) {
  if (started() && all_->settings.core.expel == swim::expelling::never) return false;
  auto const member = find(node);
  if (member ? member->status == swim::status::alive : all_->node().is_owner(etf::atom(node))) return false;
  all_->disconnect(node);
  return true;
}

void membership::packet(std::string_view datagram, swim::address const& from) {
  all_->receive(datagram, from);
}

void membership::shared::receive(std::string_view datagram, swim::address const& from) {
  if (!now) return;
  auto const opened = now->envelope.open(datagram, now->core.epoch());
  if (opened)
    return handle(swim::packet{.bytes = std::string(opened->plain), .from = from, .epoch = opened->epoch});
  switch (opened.error()) {
  case swim::refused::unknown_key:
  case swim::refused::not_authentic: return tell_other_key(from, opened.error());
  case swim::refused::wrong_version:
    return tell_other_version(from, static_cast<std::uint8_t>(datagram.front()));
  case swim::refused::too_many_senders: return renew();
  default: return; // counted
  }
}

// Each is worth a line once: most likely somebody's cookie or key differs, or not all are updated yet.
void membership::shared::tell_other_key(swim::address const& from, swim::refused why) {
  if (std::exchange(now->told_refused, true)) return;
  node().tell(node::notice{.level = "warning",
                           .text = fmt::format("rejected a datagram from {} ({}): its cookie or membership "
                                               "key most likely differs; this is logged only once",
                                               swim::describe(from), swim::name_of(why)),
                           .event = "membership_refused",
                           .fields = {{"from", swim::describe(from)}}});
}

void membership::shared::tell_other_version(swim::address const& from, std::uint8_t theirs) {
  if (std::exchange(now->told_version, true)) return;
  node().tell(node::notice{
      .level = "warning",
      .text = fmt::format(
          "rejected a datagram from {} (version {}, expected {}): members of different releases probe each "
          "other over their connection until both are upgraded; this is logged only once",
          swim::describe(from), theirs, swim::envelope::version),
      .event = "membership_refused",
      .fields = {{"from", swim::describe(from)}}});
}

// There is no place for the window of another sender: all give way, and what was sealed before with them.
void membership::shared::renew() {
  auto const before = now->core.epoch();
  handle(swim::renew{});
  if (now && now->core.epoch() > before) now->envelope.forget_senders();
}

void membership::follow_cookie() {
  if (!all_->settings.key_file.empty()) return;
  all_->keys = {swim::key_of_cookie(all_->node().options().cookie)};
  keys({boost::system::in_place_value, all_->keys});
}

void membership::keys(base::result<std::vector<std::string>, std::string> found) {
  auto& a = *all_;
  if (!a.now) return;
  if (!found) {
    a.node().tell(node::notice{.level = "warning",
                               .text = fmt::format("keeping the previous membership keys: {}", found.error()),
                               .event = "membership_keys"});
    return;
  }
  a.now->told_refused = false;
  a.now->envelope.set_keys(std::move(*found));
  a.node().tell(node::notice{
      .level = "notice", .text = "the membership keys have changed", .event = "membership_keys"});
}

} // namespace remora::hosts
