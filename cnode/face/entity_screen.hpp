// The results of entities.hpp, as text for people.
#pragma once

#include "etf/term.hpp"
#include "face/sheet.hpp"

namespace remora::face {

void put_shards(etf::view kind, sheet& to);
sheet show_kinds(etf::view kinds); // It takes one kind, or a list of them.
sheet show_entity(etf::view entity);

} // namespace remora::face
