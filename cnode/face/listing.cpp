#include "face/listing.hpp"

#include "etf/print.hpp"
#include "face/record.hpp"

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

namespace remora::face {

namespace {

constexpr std::size_t shown_bytes_max = 200; // of one name

using texts = std::vector<std::string>;

bool contains(std::string_view text, std::string_view wanted) {
  return text.find(wanted) != std::string_view::npos;
}

// Letters stand in a term as they are, whether an atom, a binary or a string has them, and that search is much faster. Numbers
// and punctuation exist only in the printed form.
bool has_text(etf::view term, std::string_view wanted) {
  auto const is_letter = [](char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_'; };
  auto const bytes = base::as_text(term.bytes());
  if (std::ranges::all_of(wanted, is_letter)) return contains(bytes, wanted);
  return contains(show_name(term), wanted) || (bytes.size() > shown_bytes_max / 2 && contains(bytes, wanted));
}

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

etf::term list_names(hosts::names const& n, std::string_view wanted, std::size_t from) {
  std::vector<name_row> found;
  n.for_each([&](etf::view name, etf::pid const& pid) {
    if (has_text(name, wanted) || pid.node.text().find(wanted) != std::string_view::npos)
      found.push_back({name, &pid});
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

etf::term list_groups(hosts::groups const& g, std::string_view wanted, std::size_t from) {
  std::vector<group_row> found;
  for (auto const& name : g.scopes()) {
    auto const* const scope = g.find(name);
    if (scope == nullptr) continue;
    for (auto const group : scope->groups())
      if (has_text(group, wanted) || contains(name, wanted)) found.push_back({name, group, scope});
  }
  std::vector<texts> rows;
  auto const less = [](auto const& a, auto const& b) {
    return a.scope != b.scope ? a.scope < b.scope : before(a.group, b.group);
  };
  for (auto const& row : page_of(found, from, less))
    rows.push_back({show_name(row.group), row.scope, std::to_string(row.in->members(row.group).size()),
                    std::to_string(row.in->local_members(row.group).size())});
  return rows_term({"Group", "Scope", "Members", "Joined here"}, found.size(), rows);
}

etf::term list_members(hosts::membership const& m, std::string_view wanted, std::size_t from) {
  std::vector<swim::member> found;
  for (auto& one : m.members())
    if (one.node.find(wanted) != std::string::npos) found.push_back(std::move(one));
  std::vector<texts> rows;
  for (auto const &one : page_of(found, from, [](auto const&a, auto const&b) { return a.node < b.node; }))
    rows.push_back({one.node, std::string(swim::name_of(one.status)), std::string(swim::name_of(one.kind)),
                    one.at.port == 0 ? "" : swim::describe(one.at), one.companion});
  return rows_term({"Node", "Status", "Kind", "Address", "Companion"}, found.size(), rows);
}

} // namespace

std::string show_name(etf::view name) {
  return name.empty() ? "" : etf::print(name, {.bytes_max = shown_bytes_max});
}

etf::term list_rows(subject const& s, std::string_view table, std::string_view wanted, std::size_t from) {
  if (table == "names" && s.hosts.names) return list_names(*s.hosts.names, wanted, from);
  if (table == "groups") return list_groups(s.hosts.groups, wanted, from);
  if (table == "members") return list_members(s.hosts.membership, wanted, from);
  return rows_term({}, 0, {});
}

} // namespace remora::face
