#include "io/driver.hpp"

#include "base/node_name.hpp"
#include "base/origins.hpp"
#include "io/clock.hpp"
#include "io/descriptor.hpp"
#include "io/owner_socket.hpp"
#include "io/resolve.hpp"
#include "io/silence.hpp"
#include "io/sockets.hpp"
#include "os/facilities.hpp"
#include "os/system.hpp"

#include <boost/asio/socket_base.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace remora::io {

namespace {
constexpr auto last_words_time = std::chrono::seconds(1); // a hung-up connection stays so long at most
constexpr auto unread_time =
    std::chrono::seconds(60); // what a lost peer had sent waits so long for who takes it
constexpr auto overdue_time = std::chrono::milliseconds(100);
constexpr auto write_retry_period = std::chrono::milliseconds(250);
constexpr auto output_check_period = std::chrono::seconds(1);
constexpr auto output_check_slack = std::chrono::seconds(2); // The check usually shares another wake-up.
// A process that exits loses its connections before its listener, whose backlog can still take a redial.
constexpr auto exit_time = std::chrono::seconds(5);
constexpr std::size_t losses_max = 1024;
constexpr int read_soon_rounds = 16;                         // then the other connections have their turn
// A peer that streams small messages and asks for nothing back wakes us for each of them, which costs more
// than the message. So after this many small reads, soon after each other, that made us write nothing,
// bytes may gather for a moment before the next read.
constexpr int stream_reads_min = 8;
constexpr std::size_t stream_bytes_max = 16U << 10U; // of one read: above it, waiting saves nothing
constexpr auto stream_gap_max = std::chrono::microseconds(200);
constexpr auto gather_time = std::chrono::microseconds(400);
constexpr int gather_bytes = 64 << 10; // more of them wake us; the socket's buffer need not grow for it

std::vector<std::uint8_t> address_bytes(tcp::socket const& socket) {
  error_code ec;
  auto const from = unmapped(socket.remote_endpoint(ec).address());
  if (ec) return {}; // it is gone already
  auto const copy = [](auto const& bytes) { return std::vector<std::uint8_t>(bytes.begin(), bytes.end()); };
  return from.is_v4() ? copy(from.to_v4().to_bytes()) : copy(from.to_v6().to_bytes());
}

} // namespace

// One socket. Operations in flight outlive whoever started them, hence the shared pointer.
struct driver::session : std::enable_shared_from_this<session> {
  session(node::connection_id an_id, io::stream a_stream)
      : id(an_id), stream(std::move(a_stream)), wake_reader(stream.socket().get_executor()),
        last_words(stream.socket().get_executor()), write_retry(stream.socket().get_executor()) {}

  node::connection_id id;
  io::stream stream;
  asio::steady_timer wake_reader; // sleeps while the core does not want to read
  asio::steady_timer last_words;  // running once it is hung up, or broken and not read
  asio::steady_timer write_retry;
  std::optional<node::no_connection>
      if_unanswered; // What a close means, from a plain dial until the peer's first byte.
  std::weak_ptr<guest_writer> guest;
  bool is_lent = false;
  bool will_retry_write = false;
  bool waiting_to_write = false;
  bool hung_up = false;
  bool broken = false; // a write has failed
  os::tcp_output output = os::tcp_output::empty;
  base::time_point last_read;
  int stream_reads = 0;      // in a row
  std::uint64_t written = 0; // by all sessions, at the last read

  void tell_guest(guest_writer::progress made) const {
    if (auto const told = guest.lock()) told->node_wrote(made);
  }

  // Only a socket whose output is being checked is lent, or a stall would go unnoticed.
  void lend() {
    auto const borrower = guest.lock();
    if (!borrower || output == os::tcp_output::empty) return;
    is_lent = true;
    borrower->lend(stream);
  }

  // After a read of this size: may the next one wait?
  bool streams(std::size_t count, base::time_point at, std::uint64_t written_now) {
    bool const goes_on =
        count <= stream_bytes_max && at - last_read <= stream_gap_max && written == written_now;
    stream_reads = goes_on ? std::min(stream_reads + 1, stream_reads_min) : 0;
    last_read = at;
    written = written_now;
    return stream_reads == stream_reads_min;
  }
};

std::uint16_t fixed_port_of(std::string_view node, std::uint16_t port, std::uint16_t companion_port) {
  return companion_port != 0 && base::basename_of(node).ends_with("_remora") ? companion_port : port;
}

driver::driver(asio::io_context& context, node::core& core, driver_options options,
               std::function<void(node::effect const&)> told)
    : context_(context), core_(core), options_(options), told_(std::move(told)), timer_(context),
      standby_([this](node::connection_id id) { return find_stream(id); }) {
  core_.set_step_hooks(now, [this](node::connection_id id) { flush_id(id); });
  core_.set_standby(&standby_);
}

void driver::serve(tcp::acceptor acceptor) {
  acceptor_.emplace(std::move(acceptor));
  asio::co_spawn(context_, accept_loop(), rethrow);
}

void driver::serve_owner(tcp::socket socket) { take({.stream = io::stream(std::move(socket))}, {}); }

void driver::know_port(std::string node, std::uint16_t port, std::optional<asio::ip::address> address) {
  known_ = {std::move(node), port};
  known_address_ = address;
}

std::optional<base::duration> driver::round_trip(node::connection_id id) const {
  auto const found = sessions_.find(id);
  if (found == sessions_.end()) return std::nullopt;
  return os::round_trip(found->second->stream.socket().native_handle());
}

void driver::stop() {
  error_code ignored;
  if (acceptor_) acceptor_->close(ignored);
}

asio::awaitable<void> driver::accept_loop() {
  while (acceptor_->is_open()) {
    tcp::socket socket(context_);
    auto const ec = co_await accept_socket(*acceptor_, socket);
    if (ec == asio::error::operation_aborted) co_return;
    if (ec == asio::error::no_descriptors && evict_greeting()) continue;
    if (ec == asio::error::no_descriptors && core_.make_room(now())) { // an unproven connection goes
      settle();
      continue;
    }
    if (ec) { // out of descriptors all the same, or the peer was gone already
      asio::steady_timer pause(context_, accept_pause);
      co_await pause.async_wait(as_result);
      continue;
    }
    if (core_.options().only_dials && !is_here(socket)) continue;
    if (options_.tls != nullptr) {
      asio::co_spawn(context_, greet(std::move(socket)), rethrow);
      continue;
    }
    auto const from = address_bytes(socket);
    take({.stream = io::stream(std::move(socket))}, from);
  }
}

void driver::take(tls::greeted made, std::vector<std::uint8_t> const& from) {
  auto const id = core_.accepted(static_cast<std::uint32_t>(entropy()), now(), from, std::move(made.proved),
                                 std::move(made.chain));
  if (id == 0) return; // we leave: closed as the stream leaves scope
  open(id, std::move(*made.stream));
  settle();
}

// The core hears of a connection when its TLS stands. Until then it has a place among others of its kind.
asio::awaitable<void> driver::greet(tcp::socket socket) {
  using namespace asio::experimental::awaitable_operators;
  auto const from = address_bytes(socket);
  error_code gone;
  auto const where = "from " + unmapped(socket.remote_endpoint(gone).address()).to_string();
  if (greetings_.size() >= options_.greetings_max) evict_greeting();
  asio::steady_timer limit(context_, options_.setup_time);
  auto const place = greetings_.insert(greetings_.end(), {.origin = base::origin_of(from), .limit = &limit});
  auto accepting = options_.tls->accept(std::move(socket));
  auto done = co_await (std::move(accepting) || limit.async_wait(as_result));
  greetings_.erase(place);
  auto* const greeted = std::get_if<tls::greeted>(&done);
  if (greeted != nullptr && greeted->stream) {
    take(std::move(*greeted), from);
    co_return;
  }
  auto why = greeted != nullptr ? std::move(greeted->error) : "it did not finish the TLS handshake in time";
  core_.tls_failed(std::move(why), where);
  settle();
}

bool driver::evict_greeting() {
  if (greetings_.empty()) return false;
  auto const most =
      base::oldest_of_most(greetings_, [](greeting const& g) { return std::string_view(g.origin); });
  most->limit->cancel();
  return true;
}

// A node whose distribution is plain waits for the rest of what it takes for a name, and says nothing.
asio::awaitable<tls::greeted> driver::secure(tcp::socket socket, std::string node) {
  using namespace asio::experimental::awaitable_operators;
  asio::steady_timer limit(context_, options_.setup_time * 3 / 4); // before the core gives the attempt up
  auto dialling = options_.tls->dial(std::move(socket), std::move(node));
  auto done = co_await (std::move(dialling) || limit.async_wait(as_result));
  if (auto* const greeted = std::get_if<tls::greeted>(&done)) co_return std::move(*greeted);
  co_return tls::greeted{
      .stream = {},
      .error =
          "it accepts the connection but does not answer the TLS handshake: its distribution may be plain"};
}

// The core gives an attempt up after setup_time, or earlier; what it waits for ends with it.
asio::awaitable<void> driver::dial(node::connection_id id, std::string node, std::uint16_t given_port) {
  using namespace asio::experimental::awaitable_operators;
  asio::steady_timer limit(context_, options_.setup_time);
  dials_.emplace(id, &limit);
  co_await (reach(id, std::move(node), given_port) || limit.async_wait(as_result));
  dials_.erase(id);
}

asio::awaitable<void> driver::reach(node::connection_id id, std::string node, std::uint16_t given_port) {
  auto const fail = [&](std::string why, std::string_view word, dist::failure_cause cause = {}) {
    core_.dial_failed(id, std::move(why), now(), word, cause);
    settle();
  };
  auto found = co_await find(node, given_port);
  if (!found.error.empty()) co_return fail(std::move(found.error), found.word, found.cause);
  if (options_.dials_owner_socket) co_return reach_by_owner_socket(id, node, found.port);
  // A host whose epmd has answered is not silent.
  auto connecting = options_.peer_port ? connect_for(node, found.addresses, found.port, options_.source)
                                       : connect_any(found.addresses, found.port, options_.source);
  auto c = co_await std::move(connecting);
  if (!c.socket.is_open())
    co_return fail((given_port != 0 || options_.peer_port ? "it does not accept: "
                                                          : "it is registered but does not accept: ") +
                       c.error,
                   "unreachable");
  bool const is_local = is_here(c.socket);
  if (!is_local) {
    if (node == known_.first)
      co_return fail("it listens on this machine, and its host's name leads elsewhere", "host_unknown");
  } else if (options_.may_dial && !options_.may_dial(found.port)) {
    co_return fail("its port belongs to another user of this machine; allow that user with "
                   "--discover-allow-user, or --allow-user for a command",
                   "foreign_user");
  }
  auto const to = address_bytes(c.socket);
  auto pass = options_.pass_for && is_local ? options_.pass_for(node, found.port) : std::string();
  tls::greeted made;
  if (options_.tls == nullptr) {
    made.stream.emplace(std::move(c.socket));
  } else {
    auto securing = secure(std::move(c.socket), node);
    made = co_await std::move(securing);
  }
  if (made.is_closed_unanswered) {
    auto const why = explain_unanswered(node, found.port);
    co_return fail(why.text, why.word);
  }
  if (!made.stream) co_return fail(std::move(made.error), "tls", made.cause);
  core_.dialled(id, static_cast<std::uint32_t>(entropy()), now(), to, std::move(made.chain), std::move(pass),
                std::move(made.check_name));
  if (core_.connection(id) != nullptr) {
    auto const s = open(id, std::move(*made.stream));
    if (options_.tls == nullptr) s->if_unanswered = explain_unanswered(node, found.port);
  }
  settle();
}

void driver::reach_by_owner_socket(node::connection_id id, std::string const& node, std::uint16_t port) {
  auto socket = dial_owner_socket(context_, node, port);
  if (socket.is_open()) {
    core_.dialled(id, static_cast<std::uint32_t>(entropy()), now(), {}, {}, options_.pass_for(node, port),
                  {});
    if (core_.connection(id) != nullptr) open(id, io::stream(std::move(socket)));
  } else {
    core_.dial_failed(id, std::string(lacks_owner_socket), now(), "unreachable",
                      dist::failure_cause::no_owner_socket);
  }
  settle();
}

void driver::note_loss(std::string const& node) {
  if (losses_.size() >= losses_max) losses_.pop_front();
  losses_.push_back({node, now()});
}

node::no_connection driver::explain_unanswered(std::string const& node, std::uint16_t port) const {
  auto const since = now() - exit_time;
  if (std::ranges::any_of(losses_, [&](loss const& one) { return one.at > since && one.node == node; }))
    return {"connection_closed", "it was connected a moment ago, and is most likely exiting"};
  return {
      std::string(node::closed_unanswered),
      fmt::format("port {} of {} accepts the connection and closes it unanswered; a proxy or service mesh "
                  "may not pass that port, or {}",
                  port, node,
                  options_.tls != nullptr ? "its distribution may be plain"
                                          : "it speaks TLS and this node does not")};
}

// In TLS 1.3 only the client can be refused after its part of the handshake, so an alert here is about that role.
void driver::report_closed(session const& s, error_code const& ec) {
  if (s.if_unanswered && is_closed_by_peer(ec))
    return core_.closed(s.id, s.if_unanswered->text, now(), s.if_unanswered->word);
  auto why = options_.tls != nullptr ? options_.tls->explain(ec, false) : tls::failure{describe(ec)};
  core_.closed(s.id, std::move(why.text), now(), {}, why.cause);
}

// Where it listens, if it is one to be met.
asio::awaitable<lookup_result> driver::find(std::string node, std::uint16_t given_port) {
  lookup_result found;
  auto port = options_.peer_port;
  if (port) port = fixed_port_of(node, *port, options_.companion_port);
  if (given_port != 0) port = given_port;
  if (node == known_.first) port = known_.second;
  if (node == known_.first && known_address_) {
    found.port = *port;
    found.addresses = {*known_address_};
    co_return found;
  }
  auto dns = options_.dns;
  if (given_port == 0) dns.node = node;
  if (port) {
    auto host = co_await resolve(std::string(base::host_of(node)), dns);
    found.port = *port;
    found.addresses = std::move(host.addresses);
    if (options_.pass_for || core_.options().only_dials) add_loopback_if_here(found.addresses);
    found.error = std::move(host.error);
    found.word = "host_unknown";
    co_return found;
  }
  found = co_await lookup(node, options_.epmd_port, dns);
  auto const& any = options_.any_kind;
  if (!found.error.empty() || options_.kind.empty() || std::find(any.begin(), any.end(), node) != any.end())
    co_return found;
  auto const theirs = co_await kind_of(node, found, options_.epmd_port);
  found.error = dist::find_difference(options_.kind, theirs).value_or("");
  found.word = "other_cluster";
  found.cause = dist::cause_of_difference(options_.kind, theirs);
  co_return found;
}

driver::session_ptr driver::open(node::connection_id id, io::stream stream) {
  error_code ignored;
  auto& socket = stream.socket();
  socket.non_blocking(true, ignored);
  socket.set_option(tcp::no_delay(true), ignored);
  socket.set_option(asio::socket_base::keep_alive(true), ignored);
  os::retransmit_each_second(socket.native_handle(), true);
  auto s = std::make_shared<session>(id, std::move(stream));
  sessions_.emplace(id, s);
  asio::co_spawn(context_, read_loop(s), rethrow);
  return s;
}

asio::awaitable<void> driver::read_loop(session_ptr s) {
  bool gathers = false;
  while (!s->hung_up) {
    if (!core_.reading_wanted(s->id)) {
      s->wake_reader.expires_at(asio::steady_timer::time_point::max());
      co_await s->wake_reader.async_wait(as_result);
      continue;
    }
    if (gathers) {
      // The kernel would wake us for each segment meanwhile, though nobody reads.
      error_code ignored; // then it does
      s->stream.socket().set_option(tcp::socket::receive_low_watermark(gather_bytes), ignored);
      s->wake_reader.expires_after(gather_time);
      co_await s->wake_reader.async_wait(as_result);
      s->stream.socket().set_option(tcp::socket::receive_low_watermark(1), ignored);
      s->last_read = now(); // the pause is ours
      gathers = false;
      continue;
    }
    auto const room = core_.input_room(s->id);
    auto [ec, count] = co_await s->stream.async_read_some(room);
    if (s->hung_up) co_return co_await await_end(std::move(s), ec);
    if (ec) {
      report_closed(*s, ec);
      finish(*s);
    } else {
      s->if_unanswered.reset();
      core_.received(s->id, count, now());
    }
    settle();
    for (int round = 0; round < read_soon_rounds && read_soon(*s); ++round) settle();
    if (auto const guest = s->guest.lock(); guest && guest->has_written()) ++writes_;
    gathers = s->streams(count, now(), writes_);
  }
  co_await await_end(std::move(s), {});
}

// Of a node that was up, so that our last words arrive. `end` is what the last read said: the system tells it once.
asio::awaitable<void> driver::await_end(session_ptr s, error_code end) {
  auto const* const wire = core_.connection(s->id);
  if (wire == nullptr || !wire->connected()) co_return;
  if (!end) co_await s->stream.await_end();
  finish(*s);
}

// Looks for more for a few microseconds before it sleeps: to be woken costs more than that. Answers whether
// there was something.
bool driver::read_soon(session& s) {
  if (s.hung_up || !core_.more_expected(s.id)) return false;
  auto const until = now() + options_.busy_wait;
  while (now() < until && core_.reading_wanted(s.id)) {
    auto const room = core_.input_room(s.id);
    error_code ec;
    std::size_t const count = s.stream.read_some(room, ec);
    if (count > 0) {
      core_.received(s.id, count, now());
      return true;
    }
    if (ec != asio::error::would_block && ec != asio::error::try_again)
      return false; // the read loop hears of it
  }
  return false;
}

// Carries out until nothing is left: what is written can wake a process that asks for more.
void driver::settle() {
  if (settling_) return;
  settling_ = true;
  while (true) {
    auto effects = core_.take_effects();
    auto const writable = core_.take_writable();
    if (effects.empty() && writable.empty()) break;
    // Before a hang_up may end it; the last one first: a call's answer follows what it made us tell others,
    // and somebody waits for it.
    for (auto i = writable.rbegin(); i != writable.rend(); ++i) flush_id(*i);
    for (auto& e : effects) carry_out(e);
  }
  settling_ = false;
  if (next_output_check_ && *next_output_check_ <= core_.now()) check_outputs();
  arm();
}

// A stalled socket gets the kernel's usual backoff, so that it lasts as long as one of OTP. Flushing it makes
// the kernel try again without counting a probe, so it still recovers as soon as the route is back.
void driver::check_outputs() {
  using enum os::tcp_output;
  next_output_check_.reset();
  for (auto const& [id, s] : sessions_) {
    if (s->output == empty) continue;
    take_from_guest(*s);
    auto const socket = s->stream.socket().native_handle();
    bool const was_stalled = s->output == stalled;
    if (was_stalled) os::push_output(socket);
    s->output = os::output_of(socket);
    if (was_stalled != (s->output == stalled)) os::retransmit_each_second(socket, was_stalled);
    if (s->output != empty) next_output_check_ = core_.now() + output_check_period;
  }
}

void driver::carry_out(node::effect& e) {
  if (auto* const d = std::get_if<node::dial>(&e)) {
    asio::co_spawn(context_, dial(d->connection, std::move(d->node), d->port), rethrow);
  } else if (auto const* const h = std::get_if<node::hang_up>(&e)) {
    hang_up(h->connection);
  } else if (auto const* const r = std::get_if<node::resume_reading>(&e)) {
    core_.read_buffered(r->connection, now());
    auto const found = sessions_.find(r->connection);
    if (found != sessions_.end()) found->second->wake_reader.cancel();
  } else {
    if (auto const* const down = std::get_if<node::peer_down>(&e); down != nullptr && !down->command)
      note_loss(down->node);
    told_(e);
  }
}

void driver::flush_id(node::connection_id id) {
  auto const found = sessions_.find(id);
  if (found == sessions_.end()) return;
  auto const s = found->second;
  flush(*s);
}

stream* driver::find_stream(node::connection_id id) {
  auto const found = sessions_.find(id);
  return found != sessions_.end() && found->second->guest.expired() ? &found->second->stream : nullptr;
}

int driver::admit_guest(node::connection_id id, std::weak_ptr<guest_writer> guest) {
  auto const found = sessions_.find(id);
  if (found == sessions_.end()) return -1;
  found->second->guest = std::move(guest);
  return found->second->stream.socket().native_handle();
}

void driver::take_from_guest(session& s) {
  auto const guest = std::exchange(s.is_lent, false) ? s.guest.lock() : nullptr;
  if (!guest) return;
  auto const writes = guest->take_back();
  core_.count_written(s.id, writes.signals, writes.bytes);
  if (auto* const wire = core_.connection(s.id)) wire->out().push_ahead(writes.unwritten.view());
}

// Writes at once what the socket takes; only when it takes no more does anybody wait for it.
void driver::flush(session& s) {
  core_.release_held();
  if (!s.waiting_to_write) write_what_fits(s);
}

void driver::write_what_fits(session& s) {
  using enum guest_writer::progress;
  while (true) {
    take_from_guest(s);
    auto* const wire = core_.connection(s.id);
    if (wire == nullptr) break;
    auto const parts = wire->out().gather();
    if (parts.empty()) {
      if (!s.hung_up) s.lend();
      s.tell_guest(all);
      break;
    }
    std::array<asio::const_buffer, dist::outbox::parts_max> buffers;
    for (std::size_t i = 0; i < parts.size(); ++i)
      buffers[i] = asio::buffer(parts[i].data(), parts[i].size());
    error_code ec;
    std::size_t const count = s.stream.write_some(std::span(buffers.data(), parts.size()), ec);
    if (count > 0) {
      ++writes_;
      if (s.output == os::tcp_output::empty) s.output = os::tcp_output::in_flight;
      if (!next_output_check_) next_output_check_ = core_.now() + output_check_period;
      core_.written(s.id, count, now());
      s.tell_guest(some);
    }
    if (ec == asio::error::would_block || ec == asio::error::try_again) {
      if (!std::exchange(s.waiting_to_write, true))
        asio::co_spawn(context_, write_when_ready(s.shared_from_this()), rethrow);
      return retry_write_later(s);
    }
    if (ec) { // the read loop hears of the same error; a hung-up one ends here
      s.tell_guest(failed);
      if (s.hung_up) return finish(s);
      if (!core_.reading_wanted(s.id)) end_unread(s, describe(ec));
      return;
    }
  }
  if (s.hung_up) part(s);
}

// The kernel reports room only when a third of its buffer is free. On a slow link that takes seconds, and the peer would
// count as stalled (node/backpressure.cpp).
void driver::retry_write_later(session& s) {
  if (std::exchange(s.will_retry_write, true)) return;
  s.write_retry.expires_after(write_retry_period);
  s.write_retry.async_wait([this, s = s.shared_from_this()](error_code ec) {
    s->will_retry_write = false;
    if (ec || s->hung_up || !s->waiting_to_write) return;
    core_.release_held();
    write_what_fits(*s);
    settle();
  });
}

// Nobody reads, because a process here takes no more: it may be waiting for the very peer that is gone.
void driver::end_unread(session& s, std::string why) {
  if (std::exchange(s.broken, true)) return;
  s.last_words.expires_after(unread_time);
  s.last_words.async_wait(
      [this, s = s.shared_from_this(), before = s.last_read, why = std::move(why)](error_code ec) {
        s->broken = false;
        if (ec || s->hung_up || core_.reading_wanted(s->id)) return;
        if (s->last_read != before) return end_unread(*s, why); // a process is working through it
        core_.closed(s->id, why, now());
        finish(*s);
        settle();
      });
}

asio::awaitable<void> driver::write_when_ready(session_ptr s) {
  auto [ec] = co_await s->stream.async_wait_to_write();
  s->waiting_to_write = false;
  if (ec || !s->stream.is_open()) co_return;
  flush(*s);
  settle();
}

void driver::hang_up(node::connection_id id) {
  if (auto const dialled = dials_.find(id); dialled != dials_.end()) dialled->second->cancel();
  auto const found = sessions_.find(id);
  if (found == sessions_.end()) return;
  auto const s = found->second;
  s->hung_up = true;
  s->wake_reader.cancel();
  if (core_.connection(id) == nullptr) return finish(*s);
  s->last_words.expires_after(last_words_time);
  s->last_words.async_wait([this, s](error_code ec) {
    if (!ec) finish(*s);
  });
  flush(*s);
}

// A node that was up reads all of it, and closes first: see await_end().
void driver::part(session& s) {
  auto const* const wire = core_.connection(s.id);
  if (wire == nullptr || !wire->connected()) return finish(s);
  s.stream.end_writing();
}

void driver::finish(session& s) {
  core_.release_held();
  auto const found = sessions_.find(s.id);
  if (found == sessions_.end()) return;
  auto const keep = found->second;
  sessions_.erase(found);
  take_from_guest(*keep);
  keep->hung_up = true;
  keep->last_words.cancel();
  keep->write_retry.cancel();
  keep->wake_reader.cancel();
  keep->stream.close();
  core_.closed(keep->id, {}, now());
}

// The timer is only ever moved to earlier: a wake that finds nothing due is cheaper than a system call per
// event.
void driver::arm() {
  auto next = core_.next_deadline();
  if (next_output_check_) next = base::earliest(next, *next_output_check_ + output_check_slack);
  // A timer that is long overdue has missed a suspend of the machine.
  if (!next || (armed_ && *armed_ <= *next && core_.now() < *armed_ + overdue_time)) return;
  armed_ = next;
  timer_.expires_at(to_steady(*next));
  timer_.async_wait([this](error_code ec) {
    if (ec) return;
    armed_.reset();
    core_.wake(now());
    settle();
  });
}

} // namespace remora::io
