#include "io/silence.hpp"

#include "io/clock.hpp"

#include <map>

namespace remora::io {

namespace {

// It covers a round trip between continents. remora_join_core has the same limit for the dials of a VM.
constexpr auto silent_after = std::chrono::milliseconds(350);
constexpr std::size_t addresses_tried = 2; // By that time. A host with more may still answer.

class unanswered_connects : public asio::execution_context::service {
public:
  using key_type = unanswered_connects;
  using table = std::multimap<std::string, base::time_point>;
  static inline asio::execution_context::id id;

  explicit unanswered_connects(asio::execution_context& owner) : service(owner) {}

  table silent_from;

private:
  void shutdown() override {}
};

} // namespace

asio::awaitable<connected> connect_for(std::string subject, std::vector<asio::ip::address> addresses,
                                       std::uint16_t port, std::optional<asio::ip::address> source) {
  auto const executor = co_await asio::this_coro::executor;
  auto& silent_from =
      asio::use_service<unanswered_connects>(asio::query(executor, asio::execution::context)).silent_from;
  auto const from = addresses.size() <= addresses_tried ? now() + silent_after : base::time_point::max();
  struct removal { // It also runs when this coroutine is cancelled.
    unanswered_connects::table& of;
    unanswered_connects::table::iterator row;
    ~removal() { of.erase(row); }
  } const at_the_end{silent_from, silent_from.emplace(std::move(subject), from)};
  auto connecting = connect_any(std::move(addresses), port, source);
  co_return co_await std::move(connecting);
}

bool is_silent(asio::execution_context& context, std::string const& subject) {
  auto const [oldest, end] = asio::use_service<unanswered_connects>(context).silent_from.equal_range(subject);
  return oldest != end && now() >= oldest->second;
}

} // namespace remora::io
