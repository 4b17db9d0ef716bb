#include "raft/names_desk.hpp"

#include "base/check.hpp"

#include <algorithm>

namespace remora::raft {

void name_desk::begin(raft::term t, base::time_point settles, std::optional<name_set> left) {
  *this = name_desk(limits_);
  term_ = t;
  settles_ = settles;
  left_ = std::move(left);
}

void name_desk::end() { begin(0, {}); }

void name_desk::was_released(std::string const& name) {
  if (told_settled_ || left_) return;
  released_.insert(name);
  clear_row(name);
  if (later_.erase(name) > 0) offer(name);
}

void name_desk::clear_row(std::string const& name) {
  if (!told_settled_ && !rows_.contains(name)) write_row(name, {}, 0);
}

bool name_desk::has_refused_tokens() const {
  return term_ <= refused_term_ ||
         std::ranges::any_of(tokens_, [&](auto const& t) { return term_of(t.first) <= refused_term_; });
}

// ---- sessions

void name_desk::renew(std::string const& node, wire::session const& renewal, base::duration lease,
                      base::time_point now) {
  if (renewal.id == 0 || !has_room(node)) return;
  auto& s = sessions_[node];
  expire(node, s, now);
  if (renewal.id < s.id || (renewal.id == s.id && (s.over || renewal.sequence <= s.sequence))) return;
  if (renewal.id > s.id) {
    // It has found the one before to be over, or was started again. Then what had a name by it may still run there.
    if (!s.over && holds_any(node, s)) return;
    close(node, s);
    s = node_session{};
    s.id = renewal.id;
  }
  s.sequence = renewal.sequence;
  s.lease = lease;
  s.until = std::max(s.until, now + lease); // An earlier renewal may have been for longer.
  s.silent_from = now + lease / 2;
  s.is_revoked = false;
}

void name_desk::prolong(std::string const& node, base::time_point until) {
  if (auto const s = sessions_.find(node); s != sessions_.end())
    s->second.until = std::max(s->second.until, until);
}

std::optional<std::vector<std::uint64_t>> name_desk::silent_sessions(base::time_point now) const {
  if (!needs_revocation_) return std::nullopt;
  std::vector<std::uint64_t> ids;
  for (auto const& [node, s] : sessions_)
    if (!s.over && now >= s.silent_from) ids.push_back(s.id);
  std::ranges::sort(ids);
  return ids;
}

void name_desk::revoked(std::vector<std::uint64_t> const& sessions, base::duration lease,
                        base::time_point now) {
  for (auto& [node, s] : sessions_) {
    if (s.is_revoked || now < s.silent_from || !std::ranges::binary_search(sessions, s.id)) continue;
    s.is_revoked = true;
    s.until = std::max(s.until, now + lease);
  }
}

bool name_desk::holds_any(std::string const& node, node_session const& s) const {
  return std::ranges::any_of(s.owners, [&](auto const& o) {
    return names_.at(o.second).holder == candidate{node, o.first};
  });
}

name_desk::standing name_desk::standing_of(std::string const& node) const {
  auto const at = sessions_.find(node);
  if (at == sessions_.end()) return {};
  auto const& s = at->second;
  return {{s.id, s.sequence}, s.over, s.lease};
}

void name_desk::leave(std::string const& node) {
  auto const at = sessions_.find(node);
  if (at == sessions_.end()) return;
  close(node, at->second);
  at->second.over = true;
}

void name_desk::expire(base::time_point now) {
  for (auto& [node, s] : sessions_) expire(node, s, now);
}

void name_desk::expire(std::string const& node, node_session& s, base::time_point now) {
  if (s.over || s.id == 0 || s.until > now || (needs_revocation_ && !s.is_revoked)) return;
  close(node, s);
  s.over = true;
}

// Sessions that are over make room for others: their nodes begin anew when they come back.
bool name_desk::has_room(std::string const& node) {
  if (sessions_.size() < limits_.observers_max || sessions_.contains(node)) return true;
  return std::erase_if(sessions_, [](auto const& s) { return s.second.over; }) > 0;
}

void name_desk::close(std::string const& node, node_session& s) {
  auto const owners = std::exchange(s.owners, {});
  for (auto const& [owner, name] : owners) {
    node_session gone;
    gone.owners.emplace(owner, name);
    forget_owner(node, gone, owner);
  }
}

// ---- claims

std::optional<wire::claims_reply> name_desk::claimed(std::string const& node, wire::claims const& c,
                                                     base::time_point now) {
  auto const at = sessions_.find(node);
  if (at == sessions_.end()) return std::nullopt;
  auto& s = at->second;
  expire(node, s, now);
  if (s.over || s.id != c.session) return std::nullopt;
  if (c.batch == s.batch) return s.answered; // its answer was lost
  if (c.batch < s.batch) return std::nullopt;
  s.batch = c.batch;
  wire::claims_reply out{term_, c.session, c.batch, {}};
  for (auto const& one : c.all) out.all.push_back(take(node, s, one, now));
  s.answered = out;
  return out;
}

wire::verdict name_desk::take(std::string const& node, node_session& s, wire::claim const& c,
                              base::time_point now) {
  if (c.what == wire::claim::kind::hold) return keep(node, s, c, now);
  forget_owner(node, s, c.owner); // what it had it has no more
  if (c.what == wire::claim::kind::gone) return wire::verdict::taken;
  auto name = names_.find(c.name);
  bool const room = name != names_.end() ? name->second.waiting.size() < limits_.candidates_max
                                         : names_.size() < limits_.names_max;
  if (!room || s.owners.size() >= limits_.campaigns_max) return wire::verdict::full;
  if (name == names_.end()) name = names_.emplace(c.name, held_name{}).first;
  name->second.waiting.push_back({node, c.owner});
  s.owners.emplace(c.owner, c.name);
  if (!name->second.holder) offer(c.name);
  return wire::verdict::taken;
}

// It holds the name: by us, or by an earlier leader, whose word stands as long as nobody else can have it.
wire::verdict name_desk::keep(std::string const& node, node_session& s, wire::claim const& c,
                              base::time_point now) {
  auto const at = names_.find(c.name);
  bool const held = at != names_.end() && at->second.holder.has_value();
  if (held && at->second.holder == candidate{node, c.owner} && at->second.token == c.token) {
    at->second.confirmed = true;
    unconfirmed_.erase(c.name);
    return wire::verdict::taken;
  }
  bool const room = at != names_.end() || names_.size() < limits_.names_max;
  bool const is_outgrown = refused_term_ != 0 && term_of(c.token) <= refused_term_;
  if (held || settled(now) || term_of(c.token) >= term_ || is_outgrown || !room ||
      tokens_.contains(c.token) || s.owners.size() >= limits_.campaigns_max)
    return wire::verdict::refused;
  forget_owner(node, s, c.owner);
  s.until = std::max(s.until, settles_); // The earlier leader's lease may be longer than this one's.
  auto& n = names_[c.name];
  n.holder = candidate{node, c.owner};
  n.token = c.token;
  n.confirmed = true;
  free_.erase(c.name);
  later_.erase(c.name);
  s.owners.emplace(c.owner, c.name);
  tokens_.emplace(c.token, c.name);
  write_row(c.name, node, c.token);
  return wire::verdict::taken;
}

void name_desk::forget_owner(std::string const& node, node_session& s, std::uint64_t owner) {
  auto const had = s.owners.find(owner);
  if (had == s.owners.end()) return;
  auto const name = had->second;
  s.owners.erase(had);
  auto const at = names_.find(name);
  base::check(at != names_.end(), "named elections: a candidate's name is there");
  candidate const who{node, owner};
  auto& n = at->second;
  if (n.holder == who)
    release(name);
  else
    std::erase(n.waiting, who);
  drop_if_idle(name);
}

void name_desk::release(std::string const& name) {
  auto& n = names_.at(name);
  tokens_.erase(n.token);
  unconfirmed_.erase(name);
  n.holder.reset();
  n.token = 0;
  n.confirmed = false;
  n.told.reset();
  if (left_) left_->erase(name); // who had it has said that it has it no more
  if (!told_settled_ && !left_ && released_.size() < limits_.names_max) released_.insert(name);
  if (!n.waiting.empty()) offer(name);
  write_row(name, {}, 0);
}

void name_desk::offer(std::string const& name) {
  bool const may_be_held = !told_settled_ && (left_ ? left_->contains(name) : !released_.contains(name));
  (may_be_held ? later_ : free_).insert(name);
}

void name_desk::drop_if_idle(std::string const& name) {
  auto const at = names_.find(name);
  if (at->second.holder || !at->second.waiting.empty()) return;
  free_.erase(name);
  later_.erase(name);
  names_.erase(at);
}

// ---- what is given

void name_desk::give(base::time_point now) {
  if (settled(now) && !std::exchange(told_settled_, true)) {
    ++version_; // the table is complete: that is news
    free_.merge(later_);
    left_.reset();
    released_.clear();
  }
  for (auto at = free_.begin(); at != free_.end() && !exhausted();) {
    if (now < shards_from_ && at->starts_with(shard_prefix)) {
      at = free_.lower_bound(std::string(shard_prefix) + '\xff'); // No name has this byte.
      continue;
    }
    auto const name = *at;
    at = free_.erase(at);
    auto& n = names_.at(name);
    n.holder = n.waiting.front();
    n.waiting.pop_front();
    n.token = name_token_of(term_, ++given_);
    n.confirmed = false;
    n.told.reset();
    unconfirmed_.insert(name);
    tell_at_ = {};
    tokens_.emplace(n.token, name);
    write_row(name, n.holder->node, n.token);
  }
}

std::vector<std::pair<std::string, wire::grants>> name_desk::grants_due(base::time_point now,
                                                                        base::duration pause) {
  if (now < tell_at_) return {}; // each message of any node leads here
  std::map<std::string, wire::grants> by_node;
  std::map<std::string, std::size_t> bytes;
  tell_at_ = now + pause;
  for (auto const& name : unconfirmed_) {
    auto& n = names_.at(name);
    if (n.told && now < *n.told + pause) {
      tell_at_ = std::min(tell_at_, *n.told + pause);
      continue;
    }
    auto const& node = n.holder->node;
    auto& size = bytes[node];
    size += name.size() + wire::item_bytes;
    if (size > limits_.message_bytes_max / 2) { // the others next time
      tell_at_ = now;
      continue;
    }
    n.told = now;
    auto& g = by_node[node];
    g.term = term_;
    g.session = sessions_.at(node).id;
    g.all.push_back({n.holder->owner, n.token, name});
  }
  return {by_node.begin(), by_node.end()};
}

std::optional<std::vector<std::string>> name_desk::held(base::time_point now) const {
  if (!settled(now) && !left_) return std::nullopt;
  std::vector<std::string> out;
  std::size_t bytes = 0;
  auto const add = [&](std::string const& name) {
    bytes += name.size() + wire::item_bytes;
    out.push_back(name);
  };
  for (auto const& [name, n] : names_)
    if (n.holder) add(name);
  if (!settled(now))
    for (auto const& name : *left_)
      if (auto const at = names_.find(name); at == names_.end() || !at->second.holder) add(name);
  return bytes <= limits_.message_bytes_max / 2 ? std::optional(std::move(out)) : std::nullopt;
}

// ---- the table

void name_desk::write_row(std::string const& name, std::string const& node, std::uint64_t token) {
  auto const [at, fresh] = rows_.try_emplace(name);
  if (!fresh) {
    changes_.erase(at->second.version);
    empty_rows_.erase(at->second.version);
  }
  at->second = {node, token, ++version_};
  changes_.emplace(version_, name);
  if (!node.empty()) return;
  empty_rows_.insert(version_);
  if (empty_rows_.size() <= limits_.names_max) return;
  auto const oldest = *empty_rows_.begin();
  rows_.erase(changes_.at(oldest));
  changes_.erase(oldest);
  empty_rows_.erase(empty_rows_.begin());
  forgotten_ = oldest;
}

wire::table name_desk::table_since(std::uint64_t place) const {
  bool const anew = version_of(place) < forgotten_ && pass_of(place) < forgotten_;
  auto const pass = (anew ? forgotten_ : pass_of(place)) << 32U;
  wire::table out{term_, anew ? 0 : place, pass | version_, told_settled_, {}};
  std::size_t bytes = 0;
  for (auto at = changes_.upper_bound(version_of(out.from)); at != changes_.end(); ++at) {
    auto const& row = rows_.at(at->second);
    bytes += at->second.size() + row.node.size() + wire::item_bytes;
    if (bytes > limits_.message_bytes_max / 2 && !out.all.empty()) {
      out.to = pass | std::prev(at)->first;
      out.complete = false;
      break;
    }
    out.all.push_back({at->second, row.node, row.token});
  }
  return out;
}

name_desk::standing_of_token name_desk::look_up(std::uint64_t token, base::time_point now) const {
  using what = standing_of_token;
  if (tokens_.contains(token)) return what::current;
  if (term_of(token) > term_ || token > name_token_of(term_, given_)) return what::unknown;
  if (term_of(token) < term_ && !settled(now)) return what::unsure; // its holder may not have said so yet
  return what::stale;
}

} // namespace remora::raft
