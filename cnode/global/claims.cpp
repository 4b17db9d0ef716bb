#include "global/claims.hpp"

#include "global/state.hpp"

#include <algorithm>
#include <array>

namespace remora::global {

namespace {

constexpr auto release_memory = std::chrono::hours(1);
constexpr std::array<std::string_view, 3> standing_words{"held", "replaced", "dropped"};
constexpr std::array<std::string_view, 3> kind_words{"vm", "native", "passive"};

template <class Enum>
std::optional<Enum> read_word(etf::view word, std::array<std::string_view, 3> const& words) {
  auto const* const found = std::ranges::find(words, word.atom_text().value_or(""));
  return found != words.end() ? std::optional(static_cast<Enum>(found - words.begin())) : std::nullopt;
}

std::optional<claim> read_claim(etf::view item, etf::atom const& holder) {
  auto const parts = item.tuple<4>();
  if (!parts) return std::nullopt;
  auto const pid = (*parts)[1].as_pid();
  auto const how = read_word<standing>((*parts)[3], standing_words);
  if (!pid || pid->node != holder || !how) return std::nullopt;
  return claim{{.name = etf::normalised((*parts)[0]), .pid = *pid, .method = etf::term((*parts)[2])}, *how};
}

class lister {
public:
  lister(state const& s, etf::atom holder) : s_(s), holder_(std::move(holder)) {}

  void add_all() {
    for (auto const& row : s_.names()) add_held(&row);
    for (auto const& row : s_.claims().displaced) add_displaced(&row);
  }
  void add(etf::view name) {
    add_held(s_.names().find(name));
    add_displaced(s_.claims().displaced.find(name));
  }
  std::uint64_t digest() const { return digest_; }
  std::vector<etf::term> const& claims() const { return claims_; }

private:
  void add_held(entry const* row) {
    if (row != nullptr) add(*row, standing::held);
  }
  void add_displaced(entry const* row) {
    if (row == nullptr) return;
    bool const is_replaced = s_.names().find(*row->name) != nullptr && !s_.claims().has_missed_a_node;
    add(*row, is_replaced ? standing::replaced : standing::dropped);
  }
  void add(entry const& row, standing how) {
    if (row.pid.node != holder_) return;
    auto const index = static_cast<std::size_t>(how);
    digest_ += digest_of(*row.name, row.pid) + index;
    claims_.push_back(etf::make(etf::tup(row.name, row.pid, row.method, etf::am(standing_words.at(index)))));
  }

  state const& s_;
  etf::atom holder_;
  std::uint64_t digest_ = 0;
  std::vector<etf::term> claims_;
};

} // namespace

std::optional<listing> read_listing(etf::view answer, etf::atom const& holder) {
  auto const parts = answer.tuple<4>();
  if (!parts) return std::nullopt;
  auto const digest = (*parts)[0].unsigned_integer();
  auto knows = (*parts)[1].list();
  auto const kind = read_word<holder_kind>((*parts)[2], kind_words);
  auto items = (*parts)[3].list();
  if (!digest || !knows || !kind || (!items && !(*parts)[3].is_atom("same"))) return std::nullopt;
  listing out{.digest = *digest, .kind = *kind};
  while (auto const node = knows->next()) out.knows.emplace_back(node->atom_text().value_or(""));
  if (!items) return out;
  auto& claims = out.claims.emplace();
  while (auto const item = items->next()) {
    auto one = read_claim(*item, holder);
    if (!one) return std::nullopt;
    claims.push_back(std::move(*one));
  }
  return out;
}

std::optional<etf::term> list_claims(state const& s, etf::view arguments) {
  std::array<etf::view, 4> parts;
  auto walk = arguments.list();
  if (!walk || walk->left() != parts.size()) return std::nullopt;
  for (auto& part : parts) part = walk->next().value_or(etf::view());
  auto const holder = parts[0].atom_text();
  auto names = parts[1].list();
  auto const digests = parts[2].map();
  auto nodes = parts[3].list();
  if (!holder || (!names && !parts[1].is_atom("all")) || !digests || !nodes) return std::nullopt;

  lister found(s, etf::atom(*holder));
  if (!names) found.add_all();
  while (auto const name = names ? names->next() : std::nullopt) found.add(*name);
  std::vector<etf::atom> knows;
  while (auto const node = nodes->next()) {
    etf::atom const name(node->atom_text().value_or(""));
    if (name == s.us || s.nodes.is_known(name)) knows.push_back(name);
  }
  auto const given = digests->find(*holder);
  bool const is_same = given && given->unsigned_integer() == found.digest();
  auto const kind = *holder == s.us.text() ? holder_kind::native : holder_kind::passive;
  return etf::make(etf::tup(found.digest(), knows, etf::am(kind_words.at(static_cast<std::size_t>(kind))),
                            is_same ? etf::make(etf::am("same")) : etf::make(found.claims())));
}

own_claims::own_claims(std::size_t released_max) : released_(release_memory, released_max) {}

void own_claims::release(entry const& row, base::time_point now) {
  released_.lapse(now);
  released_.put(digest_of(*row.name, row.pid), true, now);
}

void own_claims::renew(entry const& row, base::time_point now) {
  if (is_released(*row.name, row.pid))
    released_.put(digest_of(*etf::normalised(*row.name), row.pid), false, now);
}

bool own_claims::is_released(etf::view name, etf::pid const& pid) const {
  if (released_.size() == 0) return false;
  auto const* const found = released_.find(digest_of(*etf::normalised(name), pid));
  return found != nullptr && *found;
}

} // namespace remora::global
