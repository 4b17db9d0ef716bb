#include "face/fan_out.hpp"

#include "face/reading.hpp"

namespace remora::face {

namespace {

node::task<> ask_peer(node::self me, etf::pid to, etf::term ref, std::string peer, peer_question ask) {
  auto const answer = co_await ask(me, peer);
  me.send(to, etf::make(etf::tup(ref, peer, answer)), false);
}

} // namespace

node::task<std::map<std::string, etf::term>> ask_each(node::self me, std::vector<std::string> peers,
                                                      peer_question ask, base::duration timeout) {
  auto const ref = etf::make(me.make_ref());
  for (auto const& peer : peers)
    me.spawn(
        [to = me.pid(), ref, peer, ask](node::self asker) { return ask_peer(asker, to, ref, peer, ask); });
  auto const until = me.node().now() + timeout;
  auto const is_answer = [&ref](etf::view m) { return m.arity() == 3U && *m.element(0) == *ref; };
  std::map<std::string, etf::term> answers;
  for (std::size_t left = peers.size(); left > 0; --left) {
    auto const said = co_await me.receive_until(until, is_answer);
    if (!said) break;
    if (auto const answer = *(*said)->element(2); answer.bytes().size() <= view_bytes_max)
      answers.emplace(text_in(*(*said)->element(1)), etf::term(answer));
  }
  co_return answers;
}

} // namespace remora::face
