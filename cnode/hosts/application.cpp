#include "hosts/application.hpp"

#include "hosts/core_host.hpp"
#include "hosts/host.hpp"

#include <chrono>
#include <map>
#include <utility>
#include <vector>

namespace remora::hosts {

namespace {
// A process that did not run itself cannot tell how long others were silent: after such a gap they have some time.
constexpr auto late = std::chrono::milliseconds(100);
} // namespace

struct application::shared : host {
  explicit shared(node::core& node) : host(node, {}, "remora_application:init/1") {}

  struct front {
    etf::pid pid;
    etf::reference ref;
    std::string vm;
    bool silent = false;
    question ask{};
    certificate_question judge{};
  };
  std::optional<front> who{};
  std::optional<base::time_point> silent_at{}; // once it has beaten
  base::duration silence = silence_min;
  observers<change, std::string const&> changes{};

  // A handshake that waits for the front. There are no more of them than handshakes in flight.
  struct held {
    node::connection_id id;
    std::optional<std::uint32_t> challenge; // Without one, its certificates are in question.
  };
  std::map<std::uint64_t, held> asked{}; // of the front
  std::uint64_t last_question = 0;
  std::vector<held> waiting{}; // for a front that can answer
  bool expected = false;
  std::string dialled{};        // the VM that cannot dial
  std::string judged_for{};     // the VM of the last front that did
  bool lost_in_silence = false; // its connection ended because nothing came: it may still be there
  bool hangs = false;
  observers<bool> hanging{};
  observers<std::string const&> singleton_reports{};
  struct report {
    std::string why;
    base::time_point until;
  };
  std::map<std::string, report> singletons{};

  // Whether there may be a VM whose challenge it is, and nobody to ask.
  bool vm_may_live() const {
    return expected || (!judged_for.empty() && (lost_in_silence || node().connected(judged_for)));
  }
  bool still_waits(held const& h) {
    return h.challenge ? node().waits_for_answer(h.id) : node().awaiting_verdict(h.id) != nullptr;
  }
  // The VM cannot be asked about itself before it is connected. One that started this node is on this machine, so
  // its name alone does not pass.
  bool is_own_vm(held const& h) {
    if (h.challenge) return !dialled.empty() && node().dialled_name(h.id) == dialled;
    auto const& peer = *node().awaiting_verdict(h.id);
    return node().is_owner(etf::atom(peer.node)) && (peer.chain.is_local || !expected);
  }
  void guard(held const& h) {
    std::erase_if(waiting, [this](auto const& w) { return !still_waits(w); });
    std::erase_if(asked, [this](auto const& a) { return !still_waits(a.second); });
    if (!still_waits(h)) return;
    bool const has_judge = !who ? vm_may_live() : h.challenge ? who->ask != nullptr : who->judge != nullptr;
    if (!has_judge || is_own_vm(h))
      return h.challenge ? node().answer_challenge(h.id) : node().give_verdict(h.id, std::nullopt);
    // A newcomer's `global` would hold the cluster's lock while it waits for this node, for several dials.
    if (!h.challenge && !who && lost_in_silence)
      return node().give_verdict(h.id, "the VM hangs, so no certificate can be judged");
    if (!who || who->silent) return waiting.push_back(h);
    asked.emplace(++last_question, h);
    self().send(who->pid,
                h.challenge ? who->ask(last_question, *h.challenge)
                            : who->judge(last_question, *node().awaiting_verdict(h.id)),
                false);
  }
  // The connection that the front's answer is about, if it was asked a question of this kind.
  std::optional<node::connection_id> take_asked(etf::pid const& from, std::uint64_t number,
                                                bool of_challenge) {
    auto const found = asked.find(number);
    if (!who || who->pid != from || found == asked.end() ||
        found->second.challenge.has_value() != of_challenge)
      return std::nullopt;
    return asked.extract(found).mapped().id;
  }
  // A dial that cannot answer its challenge would also displace the peer's own attempt, so none is made.
  void update_hanging() {
    bool const now = who ? who->silent : lost_in_silence;
    if (std::exchange(hangs, now) == now) return;
    node().suspend_dialling(now && !judged_for.empty());
    hanging.tell(now);
  }
  // The front has changed: those that wait are looked at again.
  void guard_again() {
    update_hanging();
    auto again = std::exchange(waiting, {});
    for (auto const& [question, c] : std::exchange(asked, {})) again.push_back(c);
    for (auto const& c : again) guard(c);
  }

  void leave() {
    auto const vm = who->vm;
    who.reset();
    silent_at.reset();
    guard_again();
    changes.tell(change::gone, vm);
  }
  void began() override { self().raw().sends_first = true; }
  void hear(etf::term const& message) override {
    auto const down = message->tuple<5>();
    auto const ref = down && (*down)[0].is_atom("DOWN") ? (*down)[1].as_reference() : std::nullopt;
    if (ref && who && who->ref == *ref) leave();
  }
  std::optional<base::time_point> next_deadline() const override { return silent_at; }
  void tick() override {
    auto const now = node().now();
    if (!silent_at || now < *silent_at) return;
    if (now - *silent_at > late) { // we are late ourselves
      silent_at = now + silence;
      return;
    }
    silent_at.reset();
    who->silent = true;
    guard_again();
    changes.tell(change::silent, who->vm);
  }
};

application::application(node::core& node) : all_(std::make_shared<shared>(node)) {
  node.observe_peers([weak = std::weak_ptr(all_)](node::effect const& e) {
    auto const all = weak.lock();
    if (!all || all->judged_for.empty()) return;
    if (auto const* const up = std::get_if<node::peer_up>(&e); up != nullptr && up->node == all->judged_for)
      all->lost_in_silence = false;
    if (auto const* const down = std::get_if<node::peer_down>(&e);
        down != nullptr && down->node == all->judged_for) {
      all->lost_in_silence = down->reason == "net_tick_timeout" || down->reason == "expelled";
      all->later([a = all.get()] { a->guard_again(); });
    }
  });
  node.guard_challenges([weak = std::weak_ptr(all_), &node](node::connection_id id, std::uint32_t challenge) {
    if (auto const all = weak.lock())
      all->guard({id, challenge});
    else
      node.answer_challenge(id);
  });
  node.guard_certificates([weak = std::weak_ptr(all_), &node](node::connection_id id) {
    if (auto const all = weak.lock())
      all->guard({id, std::nullopt});
    else
      node.give_verdict(id, std::nullopt);
  });
}

void application::expect() { all_->expected = true; }
void application::dialled(std::string vm) { all_->dialled = std::move(vm); }

void application::here(etf::pid const& who, question ask, certificate_question judge) {
  auto& a = *all_;
  a.need_process();
  if (a.who && a.who->pid == who) return;
  if (a.who) {
    a.self().demonitor(a.who->ref);
    a.leave();
  }
  a.who = shared::front{.pid = who,
                        .ref = a.self().monitor(who),
                        .vm = std::string(who.node.text()),
                        .ask = std::move(ask),
                        .judge = std::move(judge)};
  if (a.who->ask) a.judged_for = a.who->vm;
  a.guard_again();
  a.changes.tell(change::here, a.who->vm);
}

void application::challenge_is(etf::pid const& who, std::uint64_t id_asked, bool ours) {
  auto const id = all_->take_asked(who, id_asked, true);
  if (!id) return;
  if (ours)
    all_->node().refuse_challenge(*id);
  else
    all_->node().answer_challenge(*id);
}

void application::verdict_is(etf::pid const& who, std::uint64_t id_asked,
                             std::optional<std::string> const& refusal) {
  if (auto const id = all_->take_asked(who, id_asked, false)) all_->node().give_verdict(*id, refusal);
}

void application::beat(etf::pid const& who) {
  auto& a = *all_;
  if (!a.who || a.who->pid != who) return;
  a.silent_at = a.node().now() + a.silence;
  a.rearm();
  if (!std::exchange(a.who->silent, false)) return;
  a.guard_again();
  a.changes.tell(change::heard_again, a.who->vm);
}

void application::tell(etf::pid const& who, etf::term const& message) {
  if (all_->running() && all_->who && all_->who->pid == who) all_->self().send(who, message, false);
}

void application::report_singleton(std::string name, std::string why) {
  all_->singleton_reports.tell(name);
  auto& all = all_->singletons;
  auto const now = all_->node().now();
  std::erase_if(all, [now](auto const& one) { return one.second.until <= now; });
  if (all.size() < reports_max || all.contains(name))
    all[std::move(name)] = {std::move(why), now + report_time};
}

std::map<std::string, std::string> application::singleton_problems() const {
  std::map<std::string, std::string> out;
  for (auto const& [name, report] : all_->singletons)
    if (all_->node().now() < report.until) out.emplace(name, report.why);
  return out;
}

void application::observe_singleton_problems(std::function<void(std::string const&)> told) {
  all_->singleton_reports.add(std::move(told));
}

void application::set_silence_max(base::duration silence) { all_->silence = silence; }

std::optional<std::string> application::vm() const {
  return all_->who ? std::optional(all_->who->vm) : std::nullopt;
}
std::uint32_t application::creation() const { return all_->who ? all_->who->pid.creation : 0; }
bool application::uses_ipv6() const {
  auto const name = vm();
  for (auto const& peer : all_->node().figures())
    if (peer.name == name) return peer.address.find(':') != std::string::npos;
  return false;
}

bool application::silent() const { return all_->who && all_->who->silent; }
bool application::hangs() const { return all_->hangs; }
void application::observe_hanging(std::function<void(bool)> told) { all_->hanging.add(std::move(told)); }
std::optional<std::string> application::absent_vm() const {
  bool const absent = !all_->who && (all_->expected || all_->lost_in_silence);
  return absent ? std::optional(all_->judged_for) : std::nullopt;
}
void application::observe(std::function<void(change, std::string const& vm)> told) {
  all_->changes.add(std::move(told));
}

} // namespace remora::hosts
