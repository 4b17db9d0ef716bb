#include "face/listing.hpp"

#include "base/stable_hash.hpp"
#include "base/text_file.hpp"
#include "etf/normal.hpp"
#include "etf/print.hpp"
#include "etf/tags.hpp"
#include "face/key_spelling.hpp"
#include "face/record.hpp"
#include "pg/internal_groups.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <vector>

namespace remora::face {

namespace {

constexpr std::size_t shown_bytes_max = 200; // of one name
constexpr std::size_t shown_nodes_max = 64;  // of one group

using texts = std::vector<std::string>;

class name_search {
public:
  explicit name_search(std::string_view typed) : text_(base::trim(typed)) {
    for (auto const& reading : read_key(typed).terms) readings_.push_back(etf::normalised(*reading));
  }

  bool finds(std::string_view text) const { return text.find(text_) != std::string_view::npos; }

  // Printing is slow, and only numbers and punctuation need it.
  bool finds(etf::view name) const {
    return text_.empty() || finds_part_of(name) || (!is_word_ && finds(show_name(name)));
  }

private:
  // Whether a part of the name is one of the readings, or is an atom, a binary or a string with the text in it.
  bool finds_part_of(etf::view name) const {
    for (auto rest = name.bytes(); !rest.empty();) {
      auto const is_next = [&](etf::term const& reading) {
        return base::as_text(rest).starts_with(base::as_text(reading->bytes()));
      };
      auto const head = rest.first(etf::head_of(rest.data()).size);
      if (std::ranges::any_of(readings_, is_next) || finds(characters_of(head))) return true;
      rest = rest.subspan(head.size());
    }
    return false;
  }

  static std::string_view characters_of(base::bytes_view head) {
    switch (head.front()) {
    case etf::tag::small_atom_utf8: return base::as_text(head.subspan(2));
    case etf::tag::atom_utf8:
    case etf::tag::string: return base::as_text(head.subspan(3));
    case etf::tag::binary: return base::as_text(head.subspan(5));
    default: return {};
    }
  }

  static bool is_letter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_'; }

  std::string_view text_;
  bool is_word_ = std::ranges::all_of(text_, is_letter);
  std::vector<etf::term> readings_;
};

etf::term rows_term(texts const& columns, std::size_t found, std::vector<texts> const& rows) {
  return record().add("columns", columns).add("found", found).add("rows", rows).take();
}

// Only as many are put in order as it takes to know the page.
template <class Row, class Less>
std::vector<Row> page_of(std::vector<Row>& all, std::size_t from, Less less) {
  from = std::min(from, all.size());
  auto const begin = all.begin() + static_cast<std::ptrdiff_t>(from);
  auto const end = all.begin() + static_cast<std::ptrdiff_t>(std::min(from + rows_max, all.size()));
  if (begin == end) return {};
  std::nth_element(all.begin(), begin, all.end(), less);
  std::partial_sort(begin, end, all.end(), less);
  return {begin, end};
}

bool before(etf::view a, etf::view b) { return base::as_text(a.bytes()) < base::as_text(b.bytes()); }

struct name_row {
  etf::view name;
  etf::pid const* pid;
};

etf::term list_names(hosts::names const& n, name_search const& search, std::size_t from) {
  std::vector<name_row> found;
  n.for_each([&](etf::view name, etf::pid const& pid) {
    if (search.finds(name) || search.finds(pid.node.text())) found.push_back({name, &pid});
  });
  std::vector<texts> rows;
  for (auto const &row :
       page_of(found, from, [](auto const&a, auto const&b) { return before(a.name, b.name); }))
    rows.push_back({show_name(row.name), std::string(row.pid->node.text()), show_name(etf::make(*row.pid))});
  return rows_term({"Name", "On", "Process"}, found.size(), rows);
}

struct group_row {
  std::string scope;
  etf::view group;
  pg::scope const* in;
};

std::size_t count_in_group(pg::scope const& scope, etf::view group, std::string_view vm) {
  auto const is_on_vm = [&](etf::pid const& pid) { return pid.node.text() == vm; };
  return static_cast<std::size_t>(std::ranges::count_if(scope.members(group), is_on_vm) +
                                  std::ranges::count_if(scope.local_members(group), std::not_fn(is_on_vm)));
}

// For example, "a@h (2), b@h (1)".
std::string show_nodes_of(std::span<etf::pid const> members) {
  std::map<std::string_view, std::size_t> counts;
  for (auto const& pid : members) ++counts[pid.node.text()];
  texts shown;
  for (auto const& [node, count] : counts)
    if (shown.size() < shown_nodes_max) shown.push_back(fmt::format("{} ({})", node, count));
  if (counts.size() > shown.size()) shown.push_back(fmt::format("and {} more", counts.size() - shown.size()));
  return fmt::to_string(fmt::join(shown, ", "));
}

etf::term list_groups(subject const& s, name_search const& search, std::size_t from) {
  auto const& g = s.hosts.groups;
  auto const vm = s.hosts.application.vm().value_or("");
  std::vector<group_row> found;
  for (auto const& name : g.scopes()) {
    auto const* const scope = g.find(name);
    if (scope == nullptr) continue;
    for (auto const group : scope->groups())
      if (!pg::is_internal_group(group) && (search.finds(group) || search.finds(name)))
        found.push_back({name, group, scope});
  }
  std::vector<texts> rows;
  auto const less = [](auto const& a, auto const& b) {
    return a.scope != b.scope ? a.scope < b.scope : before(a.group, b.group);
  };
  for (auto const& row : page_of(found, from, less)) {
    auto const members = row.in->members(row.group);
    rows.push_back({show_name(row.group), row.scope, std::to_string(members.size()),
                    std::to_string(count_in_group(*row.in, row.group, vm)), show_nodes_of(members)});
  }
  return rows_term({"Group", "Scope", "Members", "Joined here", "On"}, found.size(), rows);
}

etf::term list_members(hosts::membership const& m, name_search const& search, std::size_t from) {
  std::vector<swim::member> found;
  for (auto& one : m.members())
    if (search.finds(one.node)) found.push_back(std::move(one));
  std::vector<texts> rows;
  for (auto const &one : page_of(found, from, [](auto const&a, auto const&b) { return a.node < b.node; }))
    rows.push_back({one.node, std::string(swim::name_of(one.status)), std::string(swim::name_of(one.kind)),
                    one.at.port == 0 ? "" : swim::describe(one.at), one.companion});
  return rows_term({"Node", "Status", "Kind", "Address", "Companion"}, found.size(), rows);
}

} // namespace

std::string show_name(etf::view name) {
  if (name.empty()) return "";
  // With twice the limit, a text that is within the limit cannot have been cut.
  auto text = etf::print(name, {.bytes_max = 2 * shown_bytes_max});
  if (text.size() <= shown_bytes_max) return text;
  auto const hash = base::stable_hash(base::as_text(etf::normalised(name)->bytes()));
  auto const suffix = fmt::format(" #{:08x}", hash >> 32U);
  return etf::print(name, {.bytes_max = shown_bytes_max - suffix.size()}) + suffix;
}

etf::term list_rows(subject const& s, std::string_view table, std::string_view typed, std::size_t from) {
  name_search const search(typed);
  if (table == "names" && s.hosts.names) return list_names(*s.hosts.names, search, from);
  if (table == "groups") return list_groups(s, search, from);
  if (table == "members") return list_members(s.hosts.membership, search, from);
  return rows_term({}, 0, {});
}

} // namespace remora::face
