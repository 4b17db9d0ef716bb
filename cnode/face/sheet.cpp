#include "face/sheet.hpp"

#include "base/utf8.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <numeric>
#include <utility>

namespace remora::face {

namespace {

constexpr std::string_view gap = "  ";

std::size_t columns(std::string_view text) { // characters; wide ones count as one
  return static_cast<std::size_t>(std::count_if(
      text.begin(), text.end(), [](char c) { return (static_cast<unsigned char>(c) & 0xc0U) != 0x80U; }));
}

std::string first_columns(std::string_view text, std::size_t count) {
  std::size_t at = 0;
  while (at < text.size() && count > 0) {
    at += std::max<std::size_t>(base::utf8_size(base::as_bytes(text.substr(at))), 1);
    --count;
  }
  return std::string(text.substr(0, at));
}

// Takes as many words from the front as fit into `count` columns. A longer word is split.
std::string take_words(std::string& text, std::size_t count) {
  auto taken = first_columns(text, std::max<std::size_t>(count, 1));
  if (taken.size() < text.size() && text[taken.size()] != ' ')
    if (auto const space = taken.rfind(' '); space != std::string::npos && space > 0) taken.resize(space);
  text.erase(0, text.find_first_not_of(' ', taken.size()));
  return taken;
}

std::string_view code_of(paint p) {
  switch (p) {
  case paint::plain: return "";
  case paint::title: return "\033[1m";
  case paint::good: return "\033[32m";
  case paint::warning: return "\033[33m";
  case paint::bad: return "\033[31m";
  case paint::dim: return "\033[2m";
  }
  return "";
}

} // namespace

void sheet::title(std::string text) {
  if (!lines_.empty()) lines_.push_back({});
  lines_.push_back({.cells = {{.text = std::move(text), .as = paint::title}}});
}

void sheet::line(std::string text, paint as) { lines_.push_back({.cells = {{std::move(text), as}}}); }

void sheet::row(std::vector<cell> cells) { lines_.push_back({.cells = std::move(cells), .in_table = true}); }

sheet sheet::wrapped(std::size_t width) const {
  sheet out;
  for (auto at = lines_.begin(); at != lines_.end();) {
    auto const end = std::find_if(at, lines_.end(), [](one const& l) { return !l.in_table; });
    if (end != at) {
      out.add_wrapped({at, end}, width);
      at = end;
    } else if (auto const& cells = (at++)->cells; cells.empty()) {
      out.lines_.emplace_back();
    } else {
      out.add_wrapped(0, cells.front(), width);
    }
  }
  return out;
}

// Later lines are indented further than the first.
void sheet::add_wrapped(std::size_t indent, cell const& text, std::size_t width) {
  auto const own_indent = std::min(text.text.find_first_not_of(' '), text.text.size());
  indent = std::min(indent + own_indent, width / 2);
  auto rest = base::to_line(text.text.substr(own_indent));
  auto margin = indent;
  do {
    line(std::string(margin, ' ') + take_words(rest, width - margin), text.as);
    margin = std::min(indent + 2, width / 2);
  } while (!rest.empty());
}

// The last column wraps within itself. If that would leave it too narrow, each row becomes running text.
void sheet::add_wrapped(std::vector<one> table, std::size_t width) {
  std::vector<std::size_t> widths;
  for (auto const& r : table)
    for (std::size_t c = 0; c < r.cells.size(); ++c) {
      if (c == widths.size()) widths.push_back(0);
      widths[c] = std::max(widths[c], columns(base::to_line(r.cells[c].text)));
    }
  auto const start_of = [&](std::size_t column) {
    return std::accumulate(widths.begin(), widths.begin() + static_cast<std::ptrdiff_t>(column),
                           column * gap.size());
  };
  auto const fits = [&] { return widths.empty() || start_of(widths.size() - 1) + widths.back() <= width; };
  auto const& head = table.front().cells;
  if (auto const optional = std::ranges::find_if(head, &cell::optional); optional != head.end() && !fits())
    widths.resize(static_cast<std::size_t>(optional - head.begin()));
  bool const is_columns = fits() || start_of(widths.size() - 1) <= width * 2 / 3;
  for (auto& r : table) {
    if (r.cells.size() > widths.size()) r.cells.resize(widths.size());
    if (!is_columns) {
      cell joined{"", r.cells.size() > 1 ? r.cells[1].as : paint::plain};
      for (auto const& c : r.cells) joined.text += c.text + std::string(gap);
      add_wrapped(0, joined, width);
    } else if (fits() || r.cells.size() < widths.size()) {
      row(std::move(r.cells));
    } else {
      auto rest = base::to_line(r.cells.back().text);
      do {
        r.cells.back().text = take_words(rest, width - start_of(widths.size() - 1));
        r.cells.back().to_right = false;
        row(r.cells);
        for (auto& c : r.cells) c.text.clear();
      } while (!rest.empty());
    }
  }
}

std::string sheet::finish(terminal const& on) const {
  if (on.wraps && on.width > 0) return wrapped(on.width).finish({.colours = on.colours, .width = on.width});
  std::string out;
  std::vector<std::size_t> widths; // of the table that the line is in
  std::size_t table_end = 0;
  auto const count = on.height == 0 ? lines_.size() : std::min(lines_.size(), on.height);
  for (std::size_t i = 0; i < count; ++i) {
    if (count < lines_.size() && i + 1 == count) {
      out += fmt::format("{} more lines\n", lines_.size() - i);
      break;
    }
    if (lines_[i].in_table && i >= table_end) {
      widths.clear();
      for (table_end = i; table_end < lines_.size() && lines_[table_end].in_table; ++table_end)
        for (std::size_t c = 0; c < lines_[table_end].cells.size(); ++c) {
          if (c == widths.size()) widths.push_back(0);
          widths[c] = std::max(widths[c], columns(base::to_line(lines_[table_end].cells[c].text)));
        }
    }
    std::string line;
    std::size_t used = 0;
    auto const& cells = lines_[i].cells;
    for (std::size_t c = 0; c < cells.size(); ++c) {
      auto text = base::to_line(cells[c].text);
      auto const room = on.width == 0 ? std::string::npos : on.width - std::min(used, on.width);
      auto size = columns(text);
      if (size > room) text = first_columns(text, room), size = room;
      bool const last = c + 1 == cells.size();
      auto const padding =
          lines_[i].in_table && !(last && !cells[c].to_right) ? widths[c] - std::min(size, widths[c]) : 0;
      auto const fill =
          std::string(std::min(padding, room == std::string::npos ? padding : room - size), ' ');
      auto const code = on.colours && !text.empty() ? code_of(cells[c].as) : std::string_view();
      if (cells[c].to_right) line += fill;
      line += fmt::format("{}{}{}", code, text, code.empty() ? "" : "\033[m");
      if (!cells[c].to_right) line += fill;
      used += size + fill.size();
      if (!last && (on.width == 0 || used + gap.size() <= on.width)) line += gap, used += gap.size();
    }
    while (line.ends_with(' ')) line.pop_back();
    out += line + '\n';
  }
  return out;
}

std::string show_time(std::int64_t ms) {
  struct unit {
    std::int64_t ms;
    std::string_view name;
  };
  static constexpr std::array<unit, 4> units{
      {{86'400'000, "d"}, {3'600'000, "h"}, {60'000, "min"}, {1'000, "s"}}};
  for (std::size_t i = 0; i < units.size(); ++i) {
    auto const& u = units.at(i);
    if (ms < u.ms) continue;
    auto const rest = i < 2 ? ms % u.ms / units.at(i + 1).ms : 0;
    return rest == 0 ? fmt::format("{} {}", ms / u.ms, u.name)
                     : fmt::format("{} {} {} {}", ms / u.ms, u.name, rest, units.at(i + 1).name);
  }
  return fmt::format("{} ms", std::max<std::int64_t>(ms, 0));
}

std::string show_bytes(std::int64_t bytes) {
  static constexpr std::array<std::string_view, 5> units{"B", "kB", "MB", "GB", "TB"};
  auto size = static_cast<double>(bytes);
  std::size_t unit = 0;
  for (; size >= 999.5 && unit + 1 < units.size(); ++unit) size /= 1'000;
  return fmt::format("{:.{}f} {}", size, unit > 0 && size < 9.95 ? 1 : 0, units.at(unit));
}

} // namespace remora::face
