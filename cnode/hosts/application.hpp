// The application beside this node: its VM, as long as a process over there stands for it. It says each half
// second that it is there; one that did and does not any more counts as hanging, which its connection would
// tell after a minute only.
//
// The two share a cookie, and each of them answers handshakes. A stranger that this node dials could hand it
// the challenge that the VM has just given the stranger, and be let in there by this node's answer. So this
// node answers no challenge before the VM's front has said that it is none of the VM's
// (core::guard_challenges):
//
// While nobody can say, because the VM is not here yet, or hangs, no challenge is answered, and this node connects to
// nobody: others can connect to it. (What the VM gave before it hung may still be good when it goes on.) A VM that runs
// without the package, or whose connection has ended, is none of this pair.
//
// Under TLS the front also judges the certificates of each new peer (core::guard_certificates), because OpenSSL and OTP
// differ in what they accept. While nobody can judge, only the VM itself and the owner's commands get in.
#pragma once

#include "node/core.hpp"

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

namespace remora::hosts {

class application {
public:
  enum class change : std::uint8_t { here, gone, silent, heard_again };

  explicit application(node::core& node);
  void expect(); // it has started this node: it will be here
  // It cannot dial this node, and has said where it listens on this machine: what challenges there is the VM itself.
  void dialled(std::string vm);
  // What `who` is sent to learn whose a challenge is; it answers by challenge_is().
  using question = std::function<etf::term(std::uint64_t id, std::uint32_t challenge)>;
  // What `who` is sent to judge a peer's certificates; it answers by verdict_is().
  using certificate_question = std::function<etf::term(std::uint64_t id, node::applicant const&)>;
  // Until it ends, or another takes its place. Without `ask` it does not judge challenges, and without `judge` no certificates.
  void here(etf::pid const& who, question ask = {}, certificate_question judge = {});
  void challenge_is(etf::pid const& who, std::uint64_t id, bool ours);
  void verdict_is(etf::pid const& who, std::uint64_t id, std::optional<std::string> const& refusal);
  void beat(etf::pid const& who);
  void tell(etf::pid const& who, etf::term const& message); // It is dropped unless `who` stands for the VM.
  // Its beats come each half second: with less than four of them, one that is late looks like a VM that hangs.
  static constexpr base::duration silence_min = std::chrono::seconds(2);
  void set_silence_max(base::duration silence); // silence_min until it is set

  // Why singletons of the VM run nowhere, by name. A report lapses unless it is repeated, so none outlives its cause.
  static constexpr base::duration report_time = std::chrono::seconds(3);
  static constexpr std::size_t reports_max = 64; // Further ones are left out.
  void report_singleton(std::string name, std::string why);
  std::map<std::string, std::string> singleton_problems() const;
  void observe_singleton_problems(std::function<void(std::string const& name)> told);

  std::optional<std::string> vm() const; // its node's name
  std::uint32_t creation() const;        // 0 without a VM
  bool uses_ipv6() const; // A VM speaks only one family, so its connection to this node shows which.
  bool silent() const;
  // It is silent, or has timed out or been expelled since.
  bool hangs() const;
  void observe_hanging(std::function<void(bool hangs)> told);
  // The VM that started this node or last stood for it, while nobody does. Its name is empty before it first came.
  std::optional<std::string> absent_vm() const;
  void observe(std::function<void(change, std::string const& vm)> told); // several may

private:
  struct shared;
  std::shared_ptr<shared> all_;
};

} // namespace remora::hosts
