// What arrives on a connected peer's link: frame bodies in, signals out (erl_dist_protocol, "Distribution
// Header"; external.c, erts_prepare_dist_ext; protocol.md 3.1, 3.3, 3.4).
//
//   112 131 Ctl [131 Payload]               pass-through: neither atom cache nor fragments negotiated
//   131  68 AtomHeader Ctl [Payload]        otherwise
//   131  69 SeqId FragId AtomHeader Ctl FirstPart
//   131  70 SeqId FragId NextPart
//
// The atom cache is only read: 2048 slots, filled by the peer. An entry applies even if its message is
// dropped later. A fragmented message is delivered with its last part, which keeps the order of each sender,
// because a sender finishes one message before the next.
//
// A message that is well formed and beyond a limit of ours costs itself, not the connection: OTP has no such limits. Nor is
// there a time in which the rest of a message must come: its sender may be suspended in the middle of it, for hours.
#pragma once

#include "base/bytes.hpp"
#include "base/keyed_hash.hpp"
#include "base/result.hpp"
#include "dist/control.hpp"
#include "etf/reader.hpp"

#include <boost/unordered/unordered_flat_map.hpp>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace remora::dist {

struct inbound_limits {
  etf::term_limits term;
  std::size_t frame_bytes_max = 192U << 20U; // one frame; a message of a peer without fragments is one frame
  std::size_t message_bytes_max = 192U << 20U; // one message put together from fragments
  // The payloads of all half-received messages of one peer. A VM interleaves the fragments of all its senders, so a pause
  // in reading would let none of them finish.
  std::size_t fragmented_bytes_max = std::size_t{4} << 30U;
  // What else is kept of them: enough for 30,000, and for 300,000 whose payloads found no room. A peer has as many as processes
  // that send something large. More, and its connection is closed.
  std::size_t fragmented_kept_max = 128U << 20U;
};

enum class frame_error : std::uint8_t {
  too_large,        // more than frame_bytes_max
  unknown_frame,    // neither 112 nor 131 68, 69, 70; or 112 where a header was negotiated
  bad_header,       // the atom header is cut off or wrong
  empty_cache_slot, // a reference to an atom that was never sent
  bad_term,         // etf::term_error
  bad_control,      // control_error
  trailing_bytes,   // more than control and payload
  missing_payload,
  bad_fragment,    // unknown sequence, wrong order, or a second first part
  fragments_limit, // message_bytes_max, fragmented_bytes_max or fragmented_kept_max
};
std::string_view describe(frame_error e);

struct frame_failure {
  frame_error why;
  std::string_view detail; // of the term or control error
};

// A signal: its control message (views into the inbound's scratch, valid until the next frame) and its
// payload.
struct signal {
  control_message control;
  etf::term payload; // empty without one
  // The payload is well formed and more than our limits allow: what it would have been, and an atom in its place.
  std::string_view beyond_limit = {};
  etf::term caller = {}; // {Pid, Tag} of gen:call, if that is what was beyond it: who waits for an answer
};

class inbound {
public:
  inbound(std::uint64_t negotiated_flags, inbound_limits limits);

  // One frame body without its length. No signal: a part of a fragmented message, or a dropped one.
  base::result<std::optional<signal>, frame_failure> read(base::bytes_view body);

  std::size_t fragmented_bytes() const { return fragmented_bytes_; }
  std::size_t fragmented_kept() const { return fragmented_kept_; }
  static constexpr std::size_t fragment_headroom = 4096; // before the payload of each, see canonical()
  static constexpr std::size_t kept_each =
      256; // of each half-received message, beside its control message and atoms

private:
  struct partial {
    std::uint64_t next = 0; // the fragment id that must come
    base::buffer control;   // canonical
    base::buffer payload;   // as received, behind fragment_headroom bytes
    std::vector<etf::atom> atoms;
    std::size_t kept = 0;   // bytes of all but the payload
    bool too_large = false; // its payload is not kept
    etf::term caller;       // then
  };
  using outcome = base::result<std::optional<signal>, frame_failure>;

  outcome pass_through(base::bytes_view body);
  outcome with_header(base::bytes_view rest);
  outcome first_fragment(base::bytes_view rest);
  outcome next_fragment(base::bytes_view rest);
  std::optional<frame_failure> read_atom_header(base::cursor& in);
  bool same_header(base::cursor& in) const;
  base::result<parsed_control, frame_failure> read_control(base::bytes_view& rest);
  std::optional<frame_failure> new_cache_entry(base::cursor& in, bool long_atoms, std::size_t slot);
  outcome deliver(base::bytes_view control_and_payload, bool version_bytes);
  static outcome without_payload(control_message const& control, std::string_view limit, etf::term caller);
  etf::term caller_of(base::bytes_view payload, std::span<etf::atom const> atoms);
  outcome finish(partial done);
  etf::term canonical(partial& done);
  bool has_room(base::bytes_view part, partial const& p) const;

  static constexpr std::size_t cache_slots = 2048;

  bool header_negotiated_;
  inbound_limits limits_;
  etf::reader reader_;
  std::vector<std::optional<etf::atom>> cache_; // cache_slots of them from the first cached atom on
  std::vector<etf::atom> atoms_;                // of the current header
  base::buffer header_;                         // the last header, when it may come again as it is
  std::uint64_t header_number_ =
      0;                       // counts the headers that were read, so that equal numbers are equal atoms
  base::buffer control_bytes_; // the last control message as it came, of header control_header_
  std::uint64_t control_header_ = 0;
  parsed_control last_control_{};
  base::buffer control_; // canonical control term of the current signal
  boost::unordered_flat_map<std::uint64_t, partial, base::keyed> partials_;
  std::size_t fragmented_bytes_ = 0;
  std::size_t fragmented_kept_ = 0;
};

} // namespace remora::dist
