#include "scope/messages.hpp"

#include "etf/lists.hpp"

#include <array>
#include <span>

namespace remora::scope {

namespace {

constexpr std::array<std::string_view, 5> words = {"name", "claim", "member", "unname", "unmember"};

// Takes a tuple apart, and fails once for all of it.
class elements {
public:
  explicit elements(etf::view tuple) {
    auto const arity = tuple.arity();
    good_ =
        arity && *arity <= all_.size() && *arity > 0 && tuple.tuple_elements(std::span(all_).first(*arity));
    count_ = good_ ? *arity : 0;
    tag_ = good_ ? all_[0].atom_text().value_or("") : "";
  }
  std::string_view tag() const { return tag_; }
  std::size_t count() const { return count_; }

  etf::view term() { return next(); }
  template <class Int>
  Int number() {
    auto const v = next().unsigned_integer();
    good_ = good_ && v && *v <= Int(-1);
    return good_ ? static_cast<Int>(*v) : Int{};
  }
  std::string_view atom() { return keep(next().atom_text()); }
  base::bytes_view binary(std::size_t size) {
    auto const v = next().binary();
    good_ = good_ && v && v->size() == size;
    return good_ ? *v : base::bytes_view();
  }
  etf::list_view list() { return keep(next().list()); }
  etf::borrowed_pid pid() { return keep(next().borrow_pid()); }
  reason why() {
    auto const word = atom();
    for (auto const r : {reason::dropped, reason::ended, reason::conflict, reason::gone})
      if (word == name_of(r)) return r;
    good_ = false;
    return reason::dropped;
  }
  bool is_next(std::string_view atom) const { return good_ && at_ < count_ && all_[at_].is_atom(atom); }
  void expect(bool holds) { good_ = good_ && holds; }
  bool whole() const { return good_ && at_ == count_; }

private:
  etf::view next() {
    if (at_ < count_) return all_[at_++];
    good_ = false;
    return nil_;
  }
  template <class T>
  T keep(std::optional<T> const& v) {
    good_ = good_ && v;
    return v ? *v : T{};
  }

  static constexpr std::array<std::uint8_t, 1> nil_bytes = {106};
  inline static etf::view const nil_{base::bytes_view(nil_bytes)};
  std::array<etf::view, 8> all_;
  std::size_t count_ = 0;
  std::size_t at_ = 1;
  std::string_view tag_;
  bool good_ = false;
};

void read_sums(base::bytes_view bytes, bucket_sums& out) {
  base::cursor in(bytes);
  for (auto& sum : out.of) sum = in.u64();
}
void write_sums(etf::builder& b, bucket_sums const& sums) {
  std::array<std::uint8_t, 8 * buckets> bytes;
  for (std::size_t i = 0; i < buckets; ++i) base::store_be(bytes.data() + 8 * i, sums.of[i]);
  b.binary(base::bytes_view(bytes));
}

said read_log(elements& e) {
  log_begins m{.session = e.number<std::uint32_t>(),
               .incarnation = e.number<std::uint64_t>(),
               .seq = e.number<std::uint64_t>(),
               .settled = e.number<std::uint64_t>(),
               .vm = e.atom(),
               .claims = e.list(),
               .sums = {}};
  e.expect(m.settled <= m.seq && m.incarnation != 0);
  if (e.is_next("tail"))
    e.term();
  else
    read_sums(e.binary(8 * buckets), m.sums.emplace());
  return m;
}

ops read_ops(elements& e) {
  ops const m{.incarnation = e.number<std::uint64_t>(),
              .first = e.number<std::uint64_t>(),
              .settled = e.number<std::uint64_t>(),
              .all = e.list()};
  e.expect(m.first > 0);
  return m;
}

held read_held(elements& e) {
  held m{.incarnation = e.number<std::uint64_t>(),
         .stamp = e.number<std::uint64_t>(),
         .holder = {},
         .owner = {}};
  auto const pid = e.pid();
  m.holder = {
      .node = etf::atom::recent(pid.node), .id = pid.id, .serial = pid.serial, .creation = pid.creation};
  m.owner = e.atom();
  return m;
}

want read_want(elements& e) {
  want m{.incarnation = e.number<std::uint64_t>(),
         .id = e.number<std::uint32_t>(),
         .from = e.number<std::uint32_t>(),
         .buckets = {}};
  auto const bits = e.binary(m.buckets.bits.size());
  std::copy(bits.begin(), bits.end(), m.buckets.bits.begin());
  return m;
}

part read_part(elements& e) {
  part m{
      .incarnation = e.number<std::uint64_t>(), .id = e.number<std::uint32_t>(), .next = {}, .entries = {}};
  if (e.is_next("done"))
    e.term();
  else
    m.next = e.number<std::uint32_t>();
  m.entries = e.list();
  return m;
}

} // namespace

std::optional<std::string_view> scope_of(etf::view whole) {
  auto const three = whole.tuple<3>();
  bool const is_ours = three && ((*three)[0].is_atom(message_tag) || (*three)[0].is_atom(advice_tag));
  return is_ours ? (*three)[1].atom_text() : std::nullopt;
}

std::optional<said> read(etf::view message) {
  if (message.is_atom("bye")) return bye{};
  if (message.is_atom("none")) return none{};
  elements e(message);
  std::optional<said> out;
  if (e.tag() == "ops")
    out = read_ops(e);
  else if (e.tag() == "ack")
    out = ack{.incarnation = e.number<std::uint64_t>(),
              .seq = e.number<std::uint64_t>(),
              .judged = e.number<std::uint64_t>()};
  else if (e.tag() == "held")
    out = read_held(e);
  else if (e.tag() == "have")
    out = have{.session = e.number<std::uint32_t>(),
               .self = e.number<std::uint64_t>(),
               .incarnation = e.number<std::uint64_t>(),
               .seq = e.number<std::uint64_t>()};
  else if (e.tag() == "log")
    out = read_log(e);
  else if (e.tag() == "want")
    out = read_want(e);
  else if (e.tag() == "part")
    out = read_part(e);
  else if (e.tag() == "owners")
    out = owners{e.list()};
  else if (e.tag() == "check")
    out = check{.incarnation = e.number<std::uint64_t>(),
                .seq = e.number<std::uint64_t>(),
                .sum = e.number<std::uint64_t>()};
  return e.whole() ? out : std::nullopt;
}

std::optional<operation> read_operation(etf::view v) {
  elements e(v);
  operation o;
  std::size_t does = 0;
  while (does < words.size() && e.tag() != words[does]) ++does;
  if (does == words.size()) return std::nullopt;
  o.does = static_cast<operation::what>(does);
  o.key = e.term();
  if (o.does != operation::what::unname) o.who = e.pid();
  if (o.puts()) {
    o.metadata = e.term();
    o.stamp = e.number<std::uint64_t>();
  } else {
    o.why = e.why();
  }
  return e.whole() ? std::optional(o) : std::nullopt;
}

void write_put(etf::builder& b, operation::what does, etf::view key, etf::pid const& who, etf::view metadata,
               std::uint64_t stamp) {
  b.tuple(5)
      .atom(words[static_cast<std::size_t>(does)])
      .copy(key)
      .pid(who)
      .copy(metadata)
      .unsigned_integer(stamp);
}
void write_unname(etf::builder& b, etf::view key, reason why) {
  b.tuple(3).atom("unname").copy(key).atom(name_of(why));
}
void write_unmember(etf::builder& b, etf::view key, etf::pid const& who, reason why) {
  b.tuple(4).atom("unmember").copy(key).pid(who).atom(name_of(why));
}

// ---- whole messages

etf::builder writer::begin() const {
  etf::builder b;
  b.tuple(3).atom(message_tag).atom(scope_);
  return b;
}
etf::builder writer::begin(std::size_t arity, std::string_view tag) const {
  auto b = begin();
  b.tuple(arity).atom(tag);
  return b;
}

etf::term writer::operator()(have const& m) const {
  auto b = begin(5, "have");
  b.unsigned_integer(m.session).unsigned_integer(m.self);
  return b.unsigned_integer(m.incarnation).unsigned_integer(m.seq).take();
}

etf::term writer::log(log_begins const& m, std::size_t count, base::bytes_view items) const {
  auto b = begin(8, "log");
  b.unsigned_integer(m.session)
      .unsigned_integer(m.incarnation)
      .unsigned_integer(m.seq)
      .unsigned_integer(m.settled);
  b.atom(m.vm).list(count).raw().append(items);
  b.nil();
  if (m.sums)
    write_sums(b, *m.sums);
  else
    b.atom("tail");
  return b.take();
}

etf::term writer::ops(std::uint64_t incarnation, std::uint64_t first, std::uint64_t settled,
                      std::size_t count, base::bytes_view items) const {
  auto b = begin(5, "ops");
  b.raw().reserve(b.size() + items.size() + 64);
  b.unsigned_integer(incarnation)
      .unsigned_integer(first)
      .unsigned_integer(settled)
      .list(count)
      .raw()
      .append(items);
  return b.nil().take();
}

etf::term writer::operator()(ack const& m) const {
  auto b = begin(4, "ack");
  return b.unsigned_integer(m.incarnation).unsigned_integer(m.seq).unsigned_integer(m.judged).take();
}

etf::term writer::operator()(held const& m) const {
  auto b = begin(5, "held");
  return b.unsigned_integer(m.incarnation).unsigned_integer(m.stamp).pid(m.holder).atom(m.owner).take();
}

etf::term writer::operator()(want const& m) const {
  auto b = begin(5, "want");
  return b.unsigned_integer(m.incarnation)
      .unsigned_integer(m.id)
      .unsigned_integer(m.from)
      .binary(base::bytes_view(m.buckets.bits))
      .take();
}

etf::term writer::part(scope::part const& m, std::size_t count, base::bytes_view items) const {
  auto b = begin(5, "part");
  b.raw().reserve(b.size() + items.size() + 64);
  b.unsigned_integer(m.incarnation).unsigned_integer(m.id);
  if (m.next)
    b.unsigned_integer(*m.next);
  else
    b.atom("done");
  b.list(count).raw().append(items);
  return b.nil().take();
}

etf::term writer::operator()(check const& m) const {
  auto b = begin(4, "check");
  return b.unsigned_integer(m.incarnation).unsigned_integer(m.seq).unsigned_integer(m.sum).take();
}

etf::term writer::owners(std::vector<etf::atom> const& nodes) const {
  return etf::make(etf::tup(etf::am(advice_tag), scope_, etf::tup(etf::am("owners"), nodes)));
}

etf::term writer::operator()(bye const& /*m*/) const { return begin().atom("bye").take(); }
etf::term writer::operator()(none const& /*m*/) const { return begin().atom("none").take(); }

} // namespace remora::scope
