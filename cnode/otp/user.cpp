// user: the group leader of what we spawn on peers, hence an I/O server (the "Erlang I/O protocol";
// protocol.md 5.5). What it is given to print becomes an output effect. An unanswered request would hang the
// process that prints. logger_proxy: log events of such processes.
#include "node/server.hpp"
#include "otp/io_format.hpp"
#include "otp/parts.hpp"

#include "etf/print.hpp"
#include "etf/tags.hpp"

namespace remora::otp {

using etf::am;
using etf::make;
using etf::tup;

namespace {

// The text of put_chars in any of its forms; nullopt: not put_chars, or its characters are none.
std::optional<std::string> put_chars_text(etf::view request) {
  auto const arity = request.arity().value_or(0);
  if (arity == 0 || !request.element(0)->is_atom("put_chars")) return std::nullopt;
  if (arity == 2U) return io_characters(*request.element(1), encoding::latin1); // the form before Unicode
  bool const latin1 = request.element(1)->is_atom("latin1");
  if (arity == 3U) return io_characters(*request.element(2), latin1 ? encoding::latin1 : encoding::unicode);
  if (arity != 5U) return std::nullopt;
  auto const [tag, given_encoding, module, function, arguments] = *request.tuple<5>();
  auto list = arguments.list();
  if (!module.is_atom("io_lib") || !function.is_atom("format") || !list || list->left() != 2)
    return std::nullopt;
  auto const format = *list->next();
  return io_format(format, *list->next());
}

etf::term error(std::string_view why) { return make(tup(am("error"), am(why))); }

etf::term answer_one(etf::view request, std::string& printed) {
  if (auto text = put_chars_text(request)) {
    printed += *text;
    return make(am("ok"));
  }
  static constexpr std::string_view unsupported[] = {"getopts",   "setopts",   "get_geometry", "get_line",
                                                     "get_chars", "get_until", "get_password"};
  auto const first = request.arity().value_or(0) > 0 ? *request.element(0) : request;
  auto const name = first.atom_text().value_or("");
  auto const known = std::find(std::begin(unsupported), std::end(unsupported), name);
  return error(known != std::end(unsupported) ? "enotsup" : "request");
}

// {requests, Requests} at the front: where its second element is, else nullptr.
std::uint8_t const* several(std::uint8_t const* at) {
  auto const head = etf::head_of(at);
  if (at[0] != etf::tag::small_tuple || head.parts != 2) return nullptr;
  at += head.size;
  etf::view const tag({at, etf::head_of(at).size});
  return tag.is_atom("requests") ? at + tag.bytes().size() : nullptr;
}

// A request, or several in {requests, [..]}, which may be nested: they are done one after the other up to the
// first that fails. By the heads of what is around them, so that each is measured once, however deep it is.
etf::term answer_io(etf::view request, std::string& printed) {
  auto last = make(am("ok"));
  std::vector<std::uint64_t> left; // in each list around, the last one its tail
  auto const* at = request.bytes().data();
  for (;;) {
    if (!left.empty() && left.back() == 1) { // a tail is of no interest
      at += etf::term_size(at);
      left.pop_back();
    } else if (auto const* const list = several(at)) {
      if (!left.empty()) --left.back();
      if (list[0] != etf::tag::list && list[0] != etf::tag::nil) return error("request");
      auto const head = etf::head_of(list);
      at = list + head.size;
      if (head.parts > 0) left.push_back(head.parts);
    } else {
      if (!left.empty()) --left.back();
      etf::view const one({at, etf::term_size(at)});
      last = answer_one(one, printed);
      if (last->arity()) return last;
      // Each may print more than it is long (~9999c): all of them no more than one may.
      if (printed.size() > request.bytes().size() + format_limits{}.bytes_max) return error("request");
      at += one.bytes().size();
    }
    if (left.empty()) return last;
  }
}

// A short request may print much (~9999c), and all that was read at once is answered in one step. So the output is taken
// away in between.
class breather {
public:
  bool is_due(std::size_t printed) {
    if ((printed_ += printed) < bytes_max) return false;
    printed_ = 0;
    return true;
  }

private:
  static constexpr std::size_t bytes_max = 4U << 20U;
  std::size_t printed_ = 0;
};
constexpr auto breath = std::chrono::milliseconds(1);

node::task<> run_user(node::self me) {
  breather output;
  while (true) {
    auto const message = co_await me.receive();
    auto const request = message->tuple<4>();
    if (!request || !(*request)[0].is_atom("io_request")) continue;
    auto const from = (*request)[1].as_pid();
    if (!from) continue;
    std::string printed;
    auto const answer = answer_io((*request)[3], printed);
    me.send(*from, make(tup(am("io_reply"), (*request)[2], answer)));
    auto const size = printed.size();
    if (size > 0) me.node().tell(node::output{std::move(printed)});
    if (output.is_due(size)) co_await me.sleep(breath);
  }
}

// {log, Level, Fmt, Args, Meta} or {log, Level, Msg, Meta}
node::task<> run_logger_proxy(node::self me) {
  breather output;
  while (true) {
    auto const message = co_await me.receive();
    auto const arity = message->arity();
    if (!arity || *arity < 4 || !message->element(0)->is_atom("log")) continue;
    auto const level = message->element(1)->atom_text();
    if (!level) continue;
    auto const what = *message->element(2);
    std::string text =
        arity == 5U ? io_format(what, *message->element(3)) : etf::print(what, {.wide_lists = true});
    std::string node;
    if (auto const meta = message->element(*arity - 1)->map())
      if (auto const pid = meta->find("pid")) node = pid->node_text().value_or("");
    auto const size = text.size();
    me.node().tell(
        node::remote_log{.level = std::string(*level), .text = std::move(text), .node = std::move(node)});
    if (output.is_due(size)) co_await me.sleep(breath);
  }
}

} // namespace

etf::pid install_user(node::core& node) { return node.spawn(run_user, "user", "user:server/2"); }

void install_logger_proxy(node::core& node) {
  node.spawn(run_logger_proxy, "logger_proxy", "logger_olp:init/1");
}

} // namespace remora::otp
