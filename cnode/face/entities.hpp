// The entities of the whole cluster, for `remora entities` and the dashboard. cnode/doc/observability.md has the keys
// of these maps. A failure is #{error => Text}.
//
// By rpc: remora:entities(Kind), remora:entity(Kind, Key), and between companions remora:entity_troubles(Kind).
#pragma once

#include "face/subject.hpp"

#include <string>

namespace remora::face {

// An empty kind gives a list of all kinds.
node::task<etf::term> survey_entities(node::self me, subject s, std::string kind);
// The key is a text that a person has typed (key_spelling.hpp), or the shortened text of a key that a survey lists.
node::task<etf::term> inspect_entity(node::self me, subject s, std::string kind, std::string key);

void install_entities(subject const& s);

} // namespace remora::face
