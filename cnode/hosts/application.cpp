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
  };
  std::optional<front> who{};
  std::optional<base::time_point> silent_at{}; // once it has beaten
  base::duration silence = silence_min;
  observers<change, std::string const&> changes{};

  // Dials whose challenge is not answered yet: no more than are under way.
  struct challenged {
    node::connection_id id;
    std::uint32_t challenge;
  };
  std::map<std::uint64_t, challenged> asked{}; // of the front
  std::uint64_t last_question = 0;
  std::vector<challenged> waiting{}; // for a front that can say whose they are
  bool expected = false;
  std::string dialled{};        // the VM that cannot dial
  std::string judged_for{};     // the VM of the last front that did
  bool lost_in_silence = false; // its connection ended because nothing came: it may still be there
  bool hangs = false;
  observers<bool> hanging{};

  // Whether there may be a VM whose challenge it is, and nobody to ask.
  bool vm_may_live() const {
    return expected || (!judged_for.empty() && (lost_in_silence || node().connected(judged_for)));
  }
  void guard(challenged const& c) {
    if (!dialled.empty() && node().dialled_name(c.id) == dialled) return node().answer_challenge(c.id);
    std::erase_if(waiting, [this](auto const& w) { return !node().waits_for_answer(w.id); });
    std::erase_if(asked, [this](auto const& a) { return !node().waits_for_answer(a.second.id); });
    if (who && who->ask && !who->silent) {
      asked.emplace(++last_question, c);
      self().send(who->pid, who->ask(last_question, c.challenge), false);
    } else if (who ? who->ask != nullptr : vm_may_live()) {
      waiting.push_back(c);
    } else {
      node().answer_challenge(c.id);
    }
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
      all->lost_in_silence = down->reason == "net_tick_timeout";
      all->later([a = all.get()] { a->guard_again(); });
    }
  });
  node.guard_challenges([weak = std::weak_ptr(all_), &node](node::connection_id id, std::uint32_t challenge) {
    if (auto const all = weak.lock())
      all->guard({id, challenge});
    else
      node.answer_challenge(id);
  });
}

void application::expect() { all_->expected = true; }
void application::dialled(std::string vm) { all_->dialled = std::move(vm); }

void application::here(etf::pid const& who, question ask) {
  auto& a = *all_;
  a.need_process();
  if (a.who && a.who->pid == who) return;
  if (a.who) {
    a.self().demonitor(a.who->ref);
    a.leave();
  }
  a.who = shared::front{
      .pid = who, .ref = a.self().monitor(who), .vm = std::string(who.node.text()), .ask = std::move(ask)};
  if (a.who->ask) a.judged_for = a.who->vm;
  a.guard_again();
  a.changes.tell(change::here, a.who->vm);
}

void application::challenge_is(etf::pid const& who, std::uint64_t id_asked, bool ours) {
  auto& a = *all_;
  auto const found = a.asked.find(id_asked);
  if (!a.who || a.who->pid != who || found == a.asked.end()) return;
  auto const id = found->second.id;
  a.asked.erase(found);
  if (ours)
    a.node().refuse_challenge(id);
  else
    a.node().answer_challenge(id);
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

void application::set_silence_max(base::duration silence) { all_->silence = silence; }

std::optional<std::string> application::vm() const {
  return all_->who ? std::optional(all_->who->vm) : std::nullopt;
}
std::uint32_t application::creation() const { return all_->who ? all_->who->pid.creation : 0; }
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
