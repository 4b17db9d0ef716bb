// Follows the settings that the application's VM can change while it runs (remora_vm_settings.erl).
#include "base/address.hpp"
#include "etf/builder.hpp"
#include "io/runtime_parts.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora {

namespace {

// The VM repeats a change each second for as long as its own transition lasts.
constexpr auto tick_transition = std::chrono::seconds(10);
constexpr auto vm_resolves_within = std::chrono::seconds(3);

struct vm_lookup {
  explicit vm_lookup(io::asio::io_context& context) : done(context, vm_resolves_within) {}
  io::asio::steady_timer done;
  std::vector<io::asio::ip::address> addresses{};
};

// An address is a tuple of four bytes, or of eight pairs of bytes.
std::optional<io::asio::ip::address> address_of(etf::view tuple) {
  auto const parts = tuple.arity().value_or(0);
  std::string text;
  for (std::uint32_t i = 0; i < parts; ++i) {
    auto const part = tuple.element(i)->integer().value_or(-1);
    text += parts == 4 ? fmt::format("{}.", part) : fmt::format("{:x}:", part);
  }
  boost::system::error_code ec;
  auto const address = io::asio::ip::make_address(text.substr(0, text.size() - 1), ec);
  return ec ? std::nullopt : std::optional(address);
}

node::task<> ask_vm(node::self me, etf::atom vm, std::string host, std::shared_ptr<vm_lookup> lookup) {
  for (auto const* const family : {"inet", "inet6"}) {
    auto const arguments = etf::make(etf::lst(std::vector<int>(host.begin(), host.end()), etf::am(family)));
    auto const answer = co_await me.rpc(vm, "inet", "getaddrs", arguments, vm_resolves_within);
    auto const found = answer ? (*answer)->tuple<2>() : std::nullopt;
    auto list = found ? (*found)[1].list() : std::nullopt;
    while (auto const one = list ? list->next() : std::nullopt)
      if (auto const address = address_of(*one)) lookup->addresses.push_back(*address);
    if (!lookup->addresses.empty()) break;
  }
  lookup->done.expires_after({});
}

} // namespace

bool runtime::parts::follow_vm(etf::view settings) {
  auto const map = settings.map();
  if (!map) return false;
  auto const each_of = [&](std::string_view key, auto take) {
    auto const value = map->find(key);
    auto list = value ? value->list() : std::nullopt;
    while (auto const one = list ? list->next() : std::nullopt) take(*one);
  };
  auto const bytes_of = [](etf::view binary) {
    return base::as_text(binary.binary().value_or(base::bytes_view()));
  };
  node::admission rules;
  each_of("allowed", [&](etf::view one) { rules.allowed.emplace(bytes_of(one)); });
  each_of("cookies", [&](etf::view one) {
    if (auto const pair = one.tuple<2>()) rules.cookies.emplace(bytes_of((*pair)[0]), bytes_of((*pair)[1]));
  });
  core.set_admission(std::move(rules));
  vm_resolves = map->find("resolves").has_value();
  auto const ticktime = map->find("ticktime");
  auto const seconds = std::min(ticktime ? ticktime->integer().value_or(0) : 0, dist::tick_seconds_max);
  // It is posted, because a request that is being served may have caused this read.
  if (seconds > 0)
    io::asio::post(context, [this, seconds] {
      enter([&] { core.set_tick_time(std::chrono::seconds(seconds), tick_transition); });
    });
  return true;
}

io::asio::awaitable<std::vector<io::asio::ip::address>> runtime::parts::resolve_by_vm(std::string host) {
  auto const lookup = std::make_shared<vm_lookup>(context);
  auto const vm = vm_resolves && started ? installed->application.vm() : std::nullopt;
  if (!vm || base::read_address(host)) co_return lookup->addresses;
  // It is posted, because the node may be in the middle of a step.
  io::asio::post(context, [this, vm = etf::atom(*vm), host, lookup] {
    enter([&] { core.spawn([=](node::self me) { return ask_vm(me, vm, host, lookup); }); });
  });
  (void)co_await lookup->done.async_wait(io::as_result);
  co_return lookup->addresses;
}

} // namespace remora
