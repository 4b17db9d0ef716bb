#include "sim/load.hpp"

#include "base/node_name.hpp"
#include "discovery/core.hpp"
#include "sim/shared_cpu.hpp"
#include "swim/core.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <tuple>

namespace remora::sim {

namespace {

using namespace std::chrono_literals;
using discovery::side;

// The costs are estimated from the total CPU time of 64 real VMs. A VM's handshake includes its share of `global`.
constexpr base::duration vm_handshake_cost = 5ms;
constexpr base::duration companion_handshake_cost = 1'500us;
constexpr int handshake_steps = 10;
constexpr base::duration refusal_cost = 1ms;
constexpr base::duration message_cost = 40us; // At each end.
constexpr base::duration byte_cost = 30ns;
constexpr base::duration timer_cost = 20us;
constexpr base::duration setup_time = 7s;
constexpr std::int64_t start_unix_ms = 1'700'000'000'000;

struct loaded_host {
  std::string vm;
  std::string companion;
  swim::address address{};
  bool listens = false;
  std::unique_ptr<discovery::core> finder{};
  std::unique_ptr<swim::core> membership{};
  std::optional<base::time_point> wakes_at{};
};

struct handshake {
  side where;
  std::size_t from;
  std::size_t to;
  base::time_point began{};
  auto link() const { return std::tuple(where, std::min(from, to), std::max(from, to)); }
};

class cold_start {
public:
  explicit cold_start(settings const& s)
      : settings_(s), random_(s.seed), hosts_(s.nodes.value_or(64)), cpu_(2 * hosts_.size()) {
    for (std::size_t i = 0; i < hosts_.size(); ++i) {
      auto& h = hosts_[i];
      h.vm = fmt::format("v{}@seed{}", i, s.seed);
      h.companion = base::default_companion_of(h.vm);
      h.address.port = static_cast<std::uint16_t>(i + 1);
      index_[h.vm] = index_[h.companion] = i;
      listed_.nodes.push_back(h.vm);
      cpu_.at(cpu_.now() + 1ms * random_.below(500), [this, i] { start(i); });
    }
  }

  outcome run() {
    auto const peers = static_cast<std::int64_t>(hosts_.size()) - 1;
    auto const cost_of_one_host = peers * (vm_handshake_cost + companion_handshake_cost);
    await_whole("forms", 2s + 3 * cost_of_one_host * (peers + 1) / 2 / shared_cpu::cores);
    if (out_.complaints.empty()) {
      cpu_.pass(20s);
      kill_first_host();
      hosts_.front().listens = true;
      await_whole("rejoins", 1s + 2 * cost_of_one_host);
    }
    out_.steps = cpu_.steps();
    return out_;
  }

private:
  static std::size_t process_of(side where, std::size_t host) {
    return 2 * host + (where == side::app ? 1 : 0);
  }
  bool mutated(std::string_view name) const { return settings_.mutant == name; }
  void complain(std::string_view checker, std::string const& text) {
    if (out_.complaints.size() < 5) out_.complaints.push_back(fmt::format("{}: {}", checker, text));
  }

  void await_whole(std::string_view checker, base::duration within) {
    auto const all = hosts_.size() * (hosts_.size() - 1);
    auto const began = cpu_.now();
    while (links_.size() < all && cpu_.now() < began + within) cpu_.pass(100ms);
    auto const text = fmt::format("{} of {} links after {} ms, with {} dials and {} timeouts so far",
                                  links_.size(), all, (cpu_.now() - began) / 1ms, dials_, timeouts_);
    out_.trace.push_back(text);
    if (links_.size() < all) complain(checker, text);
  }

  void kill_first_host() {
    auto& dead = hosts_.front();
    dead.listens = false;
    dead.finder.reset();
    dead.membership.reset();
    for (std::size_t i = 1; i < hosts_.size(); ++i)
      for (auto const where : {side::companion, side::app}) {
        links_.erase({where, 0, i});
        handle(i, discovery::link_down{where, dead.vm, "connection_closed"});
        handle(i, swim::peer_down{where == side::app ? dead.vm : dead.companion, "connection_closed"});
      }
    auto const before = dials_;
    cpu_.pass(20s);
    // Three probers dial five times a second, and every other node a few times in all.
    if (dials_ - before > 400 + 5 * hosts_.size())
      complain("probers", fmt::format("a dead host was dialled {} times in 20 s", dials_ - before));
  }

  void start(std::size_t i) {
    auto& h = hosts_[i];
    h.listens = true;
    h.finder = std::make_unique<discovery::core>(discovery::identity{h.companion, i},
                                                 discovery::options{.sources = {listed_}},
                                                 discovery::openssl_signer(), random_.next());
    h.membership = std::make_unique<swim::core>(swim::identity{h.companion, 1, h.address}, swim::options{},
                                                directory_, random_.next());
    handle(i, swim::app_here{h.vm});
    handle(i, swim::start{{start_unix_ms + cpu_.now().time_since_epoch() / 1ms}});
    report_link(side::app, i, i, true);
    handle(i, discovery::link_up{side::companion, h.vm});
    handle(i, discovery::app_here{h.vm});
    handle(i, discovery::start{});
    if (!mutated("all_at_once")) return;
    for (auto const& vm : listed_.nodes)
      for (auto const where : {side::companion, side::app})
        if (vm != h.vm)
          cpu_.at(base::time_point(500ms), [this, i, where, vm] {
            perform(i, discovery::connect{where, vm});
          });
  }

  void handle(std::size_t i, discovery::event const& e) { step<discovery::effects>(i, hosts_[i].finder, e); }
  void handle(std::size_t i, swim::event const& e) { step<swim::effects>(i, hosts_[i].membership, e); }

  template <class Effects>
  void step(std::size_t i, auto const& core, auto const& event) {
    if (!core) return;
    Effects effects;
    core->handle(event, cpu_.now(), effects);
    for (auto const& effect : effects)
      std::visit([this, i](auto const& one) { this->perform(i, one); }, effect);
    set_timer(i);
  }

  void set_timer(std::size_t i) {
    auto& h = hosts_[i];
    auto const next = base::earliest(h.finder->next_deadline(), h.membership->next_deadline());
    if (!next || (h.wakes_at && *h.wakes_at <= *next)) return;
    h.wakes_at = next;
    cpu_.at(*next, [this, i, next] {
      if (hosts_[i].wakes_at == next)
        cpu_.charge(process_of(side::companion, i), timer_cost, [this, i] { wake(i); });
    });
  }

  void wake(std::size_t i) {
    auto& h = hosts_[i];
    if (!h.finder) return;
    auto const is_due = [this](auto const& deadline) { return deadline && *deadline <= cpu_.now(); };
    if (is_due(h.finder->next_deadline())) handle(i, discovery::tick{});
    if (is_due(h.membership->next_deadline())) handle(i, swim::tick{});
    h.wakes_at.reset();
    set_timer(i);
  }

  template <class Event>
  void send(std::size_t from, std::size_t to, std::size_t bytes, Event e) {
    auto const cost = message_cost + byte_cost * static_cast<std::int64_t>(bytes);
    cpu_.charge(process_of(side::companion, from), cost, [] {});
    cpu_.charge(process_of(side::companion, to), cost, [this, to, e = std::move(e)] { handle(to, e); });
  }

  void report_link(side where, std::size_t own, std::size_t peer, bool dialled_here) {
    auto const& other = hosts_[peer];
    handle(own, discovery::link_up{where, other.vm, dialled_here});
    handle(own, swim::peer_up{where == side::app ? other.vm : other.companion, 1});
    if (where == side::app) handle(own, swim::peer_is_silent{other.vm});
  }

  void advance(handshake const& h, int steps_done) {
    if (links_.contains(h.link())) return; // The peer's own attempt has won.
    if (cpu_.now() - h.began > setup_time) {
      ++timeouts_;
      complain("timeout", fmt::format("a handshake of {} with {}", hosts_[h.from].vm, hosts_[h.to].vm));
      return handle(h.from, discovery::link_failed{h.where, hosts_[h.to].vm, "timeout"});
    }
    if (steps_done == handshake_steps) {
      links_.insert(h.link());
      report_link(h.where, h.from, h.to, true);
      return report_link(h.where, h.to, h.from, false);
    }
    auto const cost = h.where == side::app ? vm_handshake_cost : companion_handshake_cost;
    cpu_.charge(process_of(h.where, steps_done % 2 == 0 ? h.from : h.to), cost / handshake_steps,
                [this, h, steps_done] { advance(h, steps_done + 1); });
  }

  void perform(std::size_t i, discovery::connect const& e) {
    ++dials_;
    auto const to = index_.at(e.node);
    if (hosts_[to].listens) return advance({e.where, i, to, cpu_.now()}, 0);
    cpu_.charge(process_of(e.where, i), refusal_cost, [this, i, e] {
      handle(i, discovery::link_failed{e.where, e.node, "not_registered"});
    });
  }

  void perform(std::size_t i, discovery::probe_report const& e) {
    if (mutated(e.is_found ? "finds_in_silence" : "probes_in_silence")) return;
    for (std::size_t to = 0; to < hosts_.size(); ++to)
      if (to != i) send(i, to, e.node.size(), e);
  }

  void perform(std::size_t i, swim::send_packet const& e) {
    send(i, index_.at(e.node), e.bytes.size(), swim::packet{e.bytes, hosts_[i].address, e.epoch});
  }

  void perform(std::size_t i, swim::send_peer const& e) {
    auto const to = index_.at(e.node);
    if (e.node == hosts_[to].companion)
      send(i, to, e.bytes.size(), swim::peer_message{hosts_[i].companion, e.bytes});
  }

  // The probe passes through the companion's own VM, both ways.
  void perform(std::size_t i, swim::probe_beam const& e) {
    auto const own_vm = process_of(side::app, i);
    auto const answer = [this, i, e] { send(i, i, 0, swim::beam_answered{e.node, e.id}); };
    cpu_.charge(own_vm, message_cost, [this, own_vm, answer, vm = process_of(side::app, index_.at(e.node))] {
      cpu_.charge(vm, message_cost, [this, own_vm, answer] { cpu_.charge(own_vm, message_cost, answer); });
    });
  }

  void perform(std::size_t i, swim::tell const& e) {
    auto const* const c = std::get_if<swim::member_changed>(&e.news);
    if (c != nullptr && c->what == swim::change::died && hosts_[index_.at(c->member.node)].membership)
      complain("deaths", fmt::format("{} declares {} dead", hosts_[i].companion, c->member.node));
  }

  void perform(std::size_t, auto const&) {}

  settings settings_;
  base::random random_;
  std::shared_ptr<swim::directory> directory_ = swim::make_directory();
  std::vector<loaded_host> hosts_;
  shared_cpu cpu_;
  std::map<std::string, std::size_t> index_; // Of the host, by both of its names.
  discovery::node_list listed_;
  std::set<std::tuple<side, std::size_t, std::size_t>> links_;
  std::size_t dials_ = 0;
  std::size_t timeouts_ = 0;
  outcome out_;
};

} // namespace

outcome run_load(settings const& s) { return cold_start(s).run(); }

std::vector<core_mutant> const& load_mutants() {
  static std::vector<core_mutant> const all{
      {"all_at_once", "timeout"}, {"probes_in_silence", "probers"}, {"finds_in_silence", "rejoins"}};
  return all;
}

} // namespace remora::sim
