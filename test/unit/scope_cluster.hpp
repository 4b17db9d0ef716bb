// Some companions of one scope on paper: their cores, and the messages between them, which arrive in the order of each
// connection and when a test says so. Node "a" has the VM "va"; its processes are numbers.
//
//   cluster c({"a", "b"});
//   c.claim("a", "key", 1);                  a process asks for a name; nothing is delivered yet
//   c.run();                                 until nothing moves
//   CHECK(c.take("a") == lines{"1 ok", ..})  what readers and callers of that companion heard since
#pragma once

#include "etf/parse.hpp"
#include "etf/print.hpp"
#include "scope/core.hpp"
#include "support/world.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace remora::test {

class scope_cluster {
public:
  using name = std::string;

  explicit scope_cluster(std::vector<name> const& nodes, scope::options o = {}, scope::limits l = {})
      : options(o), limits(l) {
    for (auto const& n : nodes) start(n);
    for (auto const& a : nodes)
      for (auto const& b : nodes)
        if (a < b) connect(a, b);
    run();
    for (auto const& n : nodes) take(n);
  }

  scope::core& at(name const& n) { return *nodes_.at(n).core; }
  static etf::pid pid(name const& n, std::uint32_t process) {
    return {.node = etf::atom("v" + n + "@h"), .id = process, .serial = 0, .creation = 1};
  }
  static etf::term term(std::string const& text) { return *etf::parse(text); }

  void start(name const& n, bool restoring = false) {
    auto& one = nodes_[n];
    one.core = std::make_unique<scope::core>(scope::identity{.scope = etf::atom("s"),
                                                             .node = etf::atom(n + "@h"),
                                                             .vm = etf::atom("v" + n + "@h"),
                                                             .vm_creation = 1,
                                                             .content_key = 42,
                                                             .unix_us = 1'000'000,
                                                             .restoring = restoring},
                                             options, ++seed_, limits);
  }
  void end(name const& n) { // as a program that is killed
    for (auto const& [other, node] : nodes_)
      if (connected(n, other)) cut(n, other);
    nodes_.erase(n);
  }

  void connect(name const& a, name const& b) {
    links_.insert({a, b});
    links_.insert({b, a});
    on(a, scope::peer_up{etf::atom(b + "@h")});
    on(b, scope::peer_up{etf::atom(a + "@h")});
  }
  void cut(name const& a, name const& b) {
    for (auto const& way : {std::pair(a, b), std::pair(b, a)}) {
      links_.erase(way);
      wire_.erase(way);
    }
    on(a, scope::peer_down{etf::atom(b + "@h")});
    on(b, scope::peer_down{etf::atom(a + "@h")});
  }
  bool connected(name const& a, name const& b) const { return links_.contains({a, b}); }

  void on(name const& n, scope::event const& e) {
    auto const found = nodes_.find(n);
    if (found == nodes_.end()) return;
    scope::effects out;
    found->second.core->handle(e, now, out);
    for (auto const& effect : out) carry_out(n, effect);
    for (auto const& effect : out)
      if (auto const* const asked = std::get_if<scope::ask_vm>(&effect); asked && !reaches(n, asked->vm))
        on(n, scope::vm_lacks_scope{asked->vm});
  }
  std::uint64_t put(name const& n, scope::kind kind, std::string const& key, std::uint32_t process,
                    std::string const& metadata, bool arbitrated) {
    on(n, scope::put{.id = ++id_,
                     .kind = kind,
                     .key = term(key),
                     .who = pid(n, process),
                     .metadata = term(metadata),
                     .arbitrated = arbitrated});
    return id_;
  }
  std::uint64_t claim(name const& n, std::string const& key, std::uint32_t process,
                      std::string const& m = "[]") {
    return put(n, scope::kind::name, key, process, m, true);
  }
  std::uint64_t write(name const& n, std::string const& key, std::uint32_t process,
                      std::string const& m = "[]") {
    return put(n, scope::kind::name, key, process, m, false);
  }
  std::uint64_t join(name const& n, std::string const& group, std::uint32_t process,
                     std::string const& m = "[]") {
    return put(n, scope::kind::member, group, process, m, false);
  }
  void move(name const& n, std::string const& key, std::uint32_t from, std::uint32_t to) {
    on(n,
       scope::put{
           .id = ++id_, .key = term(key), .who = pid(n, to), .metadata = term("[]"), .from = pid(n, from)});
  }
  void fence(name const& n, std::string const& key, std::uint32_t process, std::uint64_t token) {
    on(n, scope::put{
              .id = ++id_, .key = term(key), .who = pid(n, process), .metadata = term("[]"), .token = token});
  }
  void drop(name const& n, std::string const& key) { on(n, scope::drop{.id = ++id_, .key = term(key)}); }
  void leave(name const& n, std::string const& group, std::uint32_t process) {
    on(n, scope::drop{.id = ++id_, .kind = scope::kind::member, .key = term(group), .who = pid(n, process)});
  }

  // One message from a to b. False: there is none.
  bool deliver(name const& a, name const& b) {
    auto& way = wire_[{a, b}];
    if (way.empty()) return false;
    auto const message = way.front();
    way.pop_front();
    ++delivered;
    on(b, scope::received{etf::atom(a + "@h"), message});
    return true;
  }
  void deliver_all(name const& a, name const& b) {
    while (deliver(a, b)) {
    }
  }
  void tick(name const& n) {
    auto const when = at(n).next_deadline();
    if (when && *when <= now) on(n, scope::tick{});
  }
  // All messages and what is due by now; no time goes by beyond a few milliseconds.
  void run() {
    for (bool moved = true; moved;) {
      moved = false;
      for (auto const& [n, node] : nodes_) tick(n);
      std::vector<std::pair<name, name>> ways;
      for (auto const& [way, queue] : wire_)
        if (!queue.empty() && !deaf.contains(way)) ways.push_back(way);
      for (auto const& [a, b] : ways) moved = deliver(a, b) || moved;
      if (moved) now += std::chrono::microseconds(100);
      for (auto const& [n, node] : nodes_)
        if (auto const when = node.core->next_deadline(); !moved && when && *when <= now + options.gather) {
          now = std::max(now, *when);
          moved = true;
        }
    }
  }
  void pass(base::duration time) {
    for (auto const end = now + time; now < end; run())
      now = std::min(end, now + std::chrono::milliseconds(20));
  }

  lines take(name const& n) { return std::exchange(nodes_.at(n).heard, {}); }
  std::string holder(name const& n, std::string const& key) {
    auto const found = at(n).find(term(key));
    return found ? fmt::format("{}{}{}", short_name(found->who), found->reachable ? "" : "?",
                               found->metadata.what() == etf::kind::nil ? ""
                                                                        : " " + etf::print(found->metadata))
                 : "-";
  }
  std::string members(name const& n, std::string const& group) {
    std::set<std::string> all;
    at(n).each_member(term(group), [&](auto const& m) { all.insert(short_name(m.who)); });
    return fmt::format("{}", fmt::join(all, " "));
  }
  static std::string short_name(etf::pid const& p) { // a1 is the process 1 of a's VM
    auto const text = p.node.text();
    return fmt::format("{}{}", text.substr(1, text.find('@') - 1), p.id);
  }

  scope::options options;
  scope::limits limits;
  base::time_point now = base::time_point{} + std::chrono::hours(1);
  std::set<std::pair<name, name>> deaf; // ways on which nothing is delivered by run()
  std::size_t delivered = 0;
  std::size_t bytes = 0;
  std::vector<std::pair<std::pair<name, name>, etf::term>> sent; // all, in their order
  bool keeps_sent = false;
  std::set<name> lasting_vms; // The VMs of these nodes stay connected without their companions.

private:
  struct node {
    std::unique_ptr<scope::core> core;
    lines heard;
  };

  bool reaches(name const& n, etf::atom const& vm) const {
    name const other(vm.text().substr(1, vm.text().find('@') - 1));
    return connected(n, other) || lasting_vms.contains(other);
  }

  void carry_out(name const& n, scope::effect const& e) {
    auto& heard = nodes_.at(n).heard;
    if (auto const* const s = std::get_if<scope::send>(&e)) {
      auto const text = s->to.text();
      std::pair const way{n, name(text.substr(0, text.find('@')))};
      if (!links_.contains(way)) return;
      bytes += s->message.size();
      if (keeps_sent) sent.emplace_back(way, s->message);
      wire_[way].push_back(s->message);
    } else if (auto const* const a = std::get_if<scope::answer>(&e)) {
      heard.push_back(fmt::format("{} {}{}", a->id, name_of(a->what),
                                  a->holder.node.empty() ? "" : " by " + short_name(a->holder)));
    } else if (auto const* const i = std::get_if<scope::entered>(&e)) {
      heard.push_back(fmt::format(
          "{} {}: {}{}", i->kind == scope::kind::name ? "name" : "member of", etf::print(i->key),
          short_name(i->who), i->metadata->what() == etf::kind::nil ? "" : " " + etf::print(i->metadata)));
    } else if (auto const* const o = std::get_if<scope::left>(&e)) {
      heard.push_back(fmt::format("{} {}: {} {}", o->kind == scope::kind::name ? "no name" : "no member of",
                                  etf::print(o->key), short_name(o->who), name_of(o->why)));
    } else if (auto const* const l = std::get_if<scope::lost>(&e)) {
      heard.push_back(
          fmt::format("lost {}: {} to {}", etf::print(l->key), short_name(l->who), short_name(l->holder)));
    } else if (!std::holds_alternative<scope::watch>(e) && !std::holds_alternative<scope::unwatch>(e) &&
               !std::holds_alternative<scope::ask_vm>(e)) {
      heard.push_back(describe(e));
    }
  }

  std::map<name, node> nodes_;
  std::set<std::pair<name, name>> links_;
  std::map<std::pair<name, name>, std::deque<etf::term>> wire_;
  std::uint64_t id_ = 0;
  std::uint64_t seed_ = 0;
};

} // namespace remora::test
