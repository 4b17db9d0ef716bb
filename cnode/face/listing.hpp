// Names, groups and members, a page at a time: of a hundred thousand names one look finds those that have the wanted text in
// them, in a few milliseconds, and prints no more than it shows. Upper and lower case are different, as they are in names.
#pragma once

#include "face/subject.hpp"

#include <cstddef>
#include <string_view>

namespace remora::face {

inline constexpr std::size_t rows_max = 50; // of one page

// #{columns, found, rows}; an unknown table has no rows. `from`: the first to be shown, in their order.
etf::term list_rows(subject const& s, std::string_view table, std::string_view wanted, std::size_t from);

// A name, a group or the key of an entity, in Erlang's syntax and cut after 200 bytes.
std::string show_name(etf::view name);

} // namespace remora::face
