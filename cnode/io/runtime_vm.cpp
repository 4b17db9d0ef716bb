// Follows the settings that the application's VM can change while it runs (remora_vm_settings.erl).
#include "base/address.hpp"
#include "base/node_name.hpp"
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

std::vector<int> charlist(std::string_view text) { return {text.begin(), text.end()}; }

// The answer is {ok, Addresses} from `inet`, and {ok, Address} or {ok, Address, Port, Version} from an epmd module.
void take_addresses(etf::view answer, std::vector<io::asio::ip::address>& out) {
  auto const found = answer.arity() > 1U ? answer.element(1) : std::nullopt;
  if (!found) return;
  if (auto const address = address_of(*found)) out.push_back(*address);
  auto list = found->list();
  while (auto const one = list ? list->next() : std::nullopt)
    if (auto const address = address_of(*one)) out.push_back(*address);
}

node::task<> ask_vm(node::self me, etf::atom vm, std::string epmd_module, std::string node, bool is_ipv6,
                    std::shared_ptr<vm_lookup> lookup) {
  auto const name = charlist(base::basename_of(node));
  auto const host = charlist(base::host_of(node));
  bool const by_inet = epmd_module.empty();
  std::string const module = by_inet ? "inet" : epmd_module;
  std::string const function = by_inet ? "getaddrs" : "address_please";
  for (auto const* const family : {is_ipv6 ? "inet6" : "inet", is_ipv6 ? "inet" : "inet6"}) {
    auto const arguments = by_inet ? etf::make(etf::lst(host, etf::am(family)))
                                   : etf::make(etf::lst(name, host, etf::am(family)));
    auto const answer = co_await me.rpc(vm, module, function, arguments, vm_resolves_within);
    if (answer) take_addresses(*answer, lookup->addresses);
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
  auto const is_set_to = [&](std::string_view key, std::string_view word) {
    auto const value = map->find(key);
    return value && value->is_atom(word);
  };
  auto mode = options.dist_auto_connect;
  if (is_set_to("dist_auto_connect", "once")) mode = node::auto_connect::once;
  if (is_set_to("dist_auto_connect", "never")) mode = node::auto_connect::never;
  core.set_auto_connect(mode);
  if (is_set_to("connect_all", "false") && installed->names) installed->names->turn_off_connect_all();
  auto const module = map->find("epmd_module");
  vm_epmd_module = module ? module->atom_text().value_or("") : "";
  if (auto const cookie = map->find("cookie"); cookie && bytes_of(*cookie) != core.options().cookie) {
    core.set_cookie(std::string(bytes_of(*cookie)));
    installed->membership.follow_cookie();
  }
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
  if (!vm) co_return lookup->addresses;
  // An epmd module is always asked about a node.
  auto const node =
      host.find('@') == std::string::npos ? fmt::format("{}@{}", base::basename_of(*vm), host) : host;
  if (vm_epmd_module.empty() && base::read_address(base::host_of(node))) co_return lookup->addresses;
  // It is posted, because the node may be in the middle of a step.
  io::asio::post(context, [this, vm = etf::atom(*vm), module = vm_epmd_module, node, lookup] {
    bool const is_ipv6 = installed->application.uses_ipv6();
    enter([&] { core.spawn([=](node::self me) { return ask_vm(me, vm, module, node, is_ipv6, lookup); }); });
  });
  (void)co_await lookup->done.async_wait(io::as_result);
  co_return lookup->addresses;
}

} // namespace remora
