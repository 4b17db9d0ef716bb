// The distribution handshake, version 6, in both roles as one machine (dist_util.erl; protocol.md 2).
//
//   initiator                                 acceptor
//   name 'N'            ->                                      named{} is asked of the node, decide() answers
//                       <-  status 's'
//   's' true            ->                                      only after alive
//                       <-  challenge 'N'
//   challenged{} is told to the node, answer() goes on
//   reply 'r'           ->                                      authenticated{} is told to the node, proceed()
//                                                               answers
//                       <-  ack 'a', or ours: status 's' name_in_use
//   up                                        up
//
// Messages are u16 length + body; over TLS the length is a u32 from the first one on (inet_tls_dist.erl,
// {packet, 4}). Each phase has setup_time; what ends it early is an outcome with its
// reason, which costs this one connection. The machine does not know sockets, other connections or the node's
// tables: whether a name may come in is the node's decision.
#pragma once

#include "base/bytes.hpp"
#include "base/time.hpp"
#include "dist/digest.hpp"

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace remora::dist {

struct handshake_config {
  std::string our_name;
  std::uint32_t creation = 0;
  std::uint64_t flags = 0;
  std::string cookie;
  std::uint32_t challenge = 0; // from the operating system's generator, new for each handshake
  base::duration setup_time = std::chrono::seconds(7);
  std::size_t length_bytes = 2; // of a message's length; 4 over TLS
  bool yields =
      false; // initiator: whom the peer takes for us, if it says `alive`, is another node of this name
  std::string pass{}; // Initiator: bytes to send after the name, which OTP ignores (node/admission.hpp).
};

enum class handshake_error : std::uint8_t {
  timeout,       // the peer was silent for setup_time
  malformed,     // not the message that belongs here
  bad_name,      // not name@host
  wrong_name,    // the peer that answered is not the one that was dialled
  missing_flags, // a mandatory capability is missing
  not_allowed,   // the peer does not allow us
  bad_cookie,    // its proof is wrong: the cookies differ
  declined,      // after alive the initiator kept its old connection
  reflected,     // the challenge that it gave us is one of our own
  name_in_use,   // another node of our name is connected to it, and stays
  needs_tls,     // its first bytes are those of TLS
};
std::string_view describe(handshake_error e); // a sentence
std::string_view name_of(handshake_error e);  // one word

// What we answer to a name.
enum class status : std::uint8_t { ok, ok_simultaneous, nok, alive, not_allowed, named };

class handshake {
public:
  // With an empty `peer`, a node of any name may answer.
  static handshake initiate(handshake_config config, std::string peer, base::time_point now);
  static handshake accept(handshake_config config, base::time_point now);

  struct named {      // acceptor: somebody wants in; decide() must follow
    std::string name; // with wants_name only the host
    std::uint64_t flags;
    std::uint32_t creation;
    bool wants_name;
    std::string pass{}; // Whatever follows the name.
  };
  struct lost_race {};       // initiator: nok; the peer's own attempt at us goes on instead
  struct challenged {        // initiator: the peer wants our proof before it has given its own; answer() must
                             // follow.
    std::uint32_t challenge; // the node sees to it that the answer is of use to that peer alone
    std::string peer{};
  };
  struct authenticated {}; // acceptor: the proof is right; proceed() must follow
  struct up {
    std::string peer;
    std::uint64_t flags;    // of both
    std::uint32_t creation; // of the peer
    bool took_over = false; // initiator: the peer said `alive`. It ends the connection that it had
  };
  struct failed {
    handshake_error why;
    std::string detail;
  };
  using outcome = std::variant<named, lost_race, challenged, authenticated, up, failed>;

  // Takes at most one message from the front of `input`; `used` says how many bytes. No outcome and used ==
  // 0: more bytes are needed.
  std::optional<outcome> read(base::bytes_view input, std::size_t& used, base::time_point now);
  std::optional<outcome> wake(base::time_point now);
  std::optional<base::time_point> next_deadline() const { return deadline_; }

  void decide(status answer, base::time_point now, std::string given_name = {},
              std::uint32_t given_creation = 0);
  void answer(base::time_point now);
  void use_cookie(std::string cookie) {
    config_.cookie = std::move(cookie);
  } // Before decide(), for this peer.
  outcome proceed();
  void refuse_name(); // instead of proceed(): the node that is connected under this name lives

  bool challenged_us() const { return phase_ == phase::challenged; } // answer() is due
  // The peer has our proof, and says nothing if it is wrong.
  bool awaits_ack() const { return phase_ == phase::ack; }
  // Our own challenge, while its answer is worth something to somebody.
  std::optional<std::uint32_t> outstanding() const;

  base::buffer& output() { return out_; } // to be written; the caller empties it

  bool initiator() const { return initiator_; }
  std::string const& peer() const { return peer_; } // empty until it is known
  bool waiting_for_decision() const {
    return phase_ == phase::deciding || phase_ == phase::challenged || phase_ == phase::proved;
  }

private:
  enum class phase : std::uint8_t {
    status,
    challenge,
    challenged,
    ack, // initiator waits for
    name,
    deciding,
    alive_answer,
    reply,
    proved, // acceptor waits for
    over
  };

  handshake(handshake_config config, bool initiator, base::time_point now);
  void send_name();
  void send_challenge(base::time_point now);
  void begin_message(std::size_t body);
  void rest(base::time_point now) { deadline_ = now + config_.setup_time; }
  outcome fail(handshake_error why, std::string detail = {});
  outcome name_lives();
  std::optional<outcome> message(base::bytes_view body, base::time_point now);
  std::optional<outcome> on_status(std::string_view text, base::time_point now);
  std::optional<outcome> on_challenge(base::bytes_view body, base::time_point now);
  outcome on_ack(base::bytes_view body);
  outcome on_name(base::bytes_view body);
  std::optional<outcome> on_alive_answer(std::string_view text, base::time_point now);
  outcome on_reply(base::bytes_view body);

  handshake_config config_;
  bool initiator_;
  phase phase_;
  std::string peer_;
  std::uint64_t peer_flags_ = 0;
  std::uint32_t peer_creation_ = 0;
  std::uint32_t peer_challenge_ = 0; // initiator: what 'r' will answer
  bool took_over_ = false;           // initiator: the peer said `alive`, and we `true`
  digest ack_digest_{};              // acceptor: what 'a' will carry
  std::optional<base::time_point> deadline_;
  base::buffer out_;
};

} // namespace remora::dist
