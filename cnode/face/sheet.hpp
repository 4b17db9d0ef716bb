// Text for a terminal: lines and tables whose columns are aligned, cut to its width, in colours where it has them. What comes
// from others cannot move its cursor (base::to_line).
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace remora::face {

struct terminal {
  bool colours = false;
  std::size_t width = 0;  // 0: any
  std::size_t height = 0; // likewise: lines that fit
  bool wraps = false;     // Text beyond the width continues on the next line, instead of being cut.
};

enum class paint { plain, title, good, warning, bad, dim };

struct cell {
  std::string text;
  paint as = paint::plain;
  bool to_right = false; // numbers
  bool optional =
      false; // In the first row of a table that wraps: this column and the rest go if it is too wide.
};

class sheet {
public:
  void title(std::string text); // of a section, after an empty line
  void line(std::string text, paint as = paint::plain);
  void row(std::vector<cell> cells); // rows that follow each other are a table
  std::string finish(terminal const& on) const;

private:
  struct one {
    std::vector<cell> cells;
    bool in_table = false;
  };
  sheet wrapped(std::size_t width) const;
  void add_wrapped(std::size_t indent, cell const& text, std::size_t width);
  void add_wrapped(std::vector<one> table, std::size_t width);

  std::vector<one> lines_;
};

// For people: 3 d 4 h, 12 min, 45 s, 120 ms; 1.2 MB.
std::string show_time(std::int64_t ms);
std::string show_bytes(std::int64_t bytes);

} // namespace remora::face
