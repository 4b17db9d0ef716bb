// Slows a caller of the control API to the pace of the connection that its request or its answer has to take, as a
// VM suspends a process that sends over a full connection. Only that caller waits, and this node keeps one
// message for it meanwhile.
#pragma once

#include "door/router.hpp"

#include <functional>
#include <optional>

namespace remora::door {

bool has_room(node::self me, etf::atom const& peer);

// Returns false if the deadline comes first.
node::task<bool> await_room(node::self me, etf::atom peer, std::optional<base::time_point> deadline);

// A request that nobody waits for cannot slow its sender by a late answer. It is carried out at once, and slows the
// control API instead (node/backpressure.cpp).
bool must_wait(node::self door, ticket const& to, etf::atom const& peer);

// Runs `work` in a process whose signals keep their order with those of `door`, and answers with its result.
using waiting_work = std::function<node::task<etf::term>(node::self sender)>;
answer send_aside(node::self door, ticket const& to, waiting_work work);

// Answers with the result of `send`, once the peer has room.
answer send_when_room(node::self door, ticket const& to, etf::atom const& peer,
                      std::function<etf::term(node::self sender)> send);

// For a result that another node has produced. After the deadline the answer is {error, timeout}.
void reply_when_room(node::self me, ticket const& to, etf::term const& result,
                     std::optional<base::time_point> deadline);

} // namespace remora::door
