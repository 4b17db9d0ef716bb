#include "relink/nodes.hpp"

#include "c_api/call.hpp"
#include "c_api/lifecycle.hpp"

#include <fmt/format.h>

#include <iomanip>
#include <sstream>

namespace remora::relink {

namespace {

cli::settings settings_of(ei_cnode const& identity) {
  char const* const text = ::secure_getenv("REMORA_EI_OPTIONS");
  std::istringstream line(text != nullptr ? text : "");
  std::vector<std::string> words;
  for (std::string word; line >> std::quoted(word);) words.push_back(word);
  std::vector<char const*> options(words.size() + 1);
  std::ranges::transform(words, options.begin(), [](auto const& word) { return word.c_str(); });
  auto settings = c_api::read_settings(identity.thisnodename, options.data());
  for (std::string const option :
       {"cookie-file", "listen", "port", "port-min", "port-max", "epmd-port", "cluster-id", "lifeline"})
    if (settings.written.contains(option) && !(option == "port" && settings.no_epmd))
      c_api::fail(
          fmt::format("REMORA_EI_OPTIONS cannot have --{}: the program's own calls decide that", option));
  if (!settings.written.contains("hidden")) settings.node.hidden = true;
  settings.node.cookie = identity.ei_connect_cookie;
  settings.node.accept = false; // The program opens the socket, and ei registers it with epmd.
  return settings;
}

bool is_unused(std::shared_ptr<relay> const& one) {
  auto const is_idle = [&](node::self, node::self) -> node::task<int> { co_return one->is_idle() ? 1 : 0; };
  return one.use_count() == 1 && c_api::on_node(one->node(), is_idle) == 1;
}

struct node_table {
  std::mutex lock;
  std::map<std::pair<std::string, std::string>, std::shared_ptr<relay>> by_identity;
};

// It is never freed, because the nodes deliver messages during exit. A forked child starts its own nodes.
node_table& own_nodes() {
  static node_table* table = new node_table;
  [[maybe_unused]] static int const registered =
      pthread_atfork(nullptr, nullptr, [] { table = new node_table; });
  return *table;
}

} // namespace

std::shared_ptr<relay> relay_of(ei_cnode const& identity) {
  c_api::cancel_state const uncancelled(PTHREAD_CANCEL_DISABLE);
  auto& [lock, all] = own_nodes();
  std::lock_guard const hold(lock);
  std::pair<std::string, std::string> const key(identity.thisnodename, identity.ei_connect_cookie);
  if (auto const found = all.find(key); found != all.end()) return found->second;
  // ei has no call that ends a node, and some programs take a new name for each connection.
  std::erase_if(all, [](auto const& entry) { return is_unused(entry.second); });
  return all.emplace(key, std::make_shared<relay>(settings_of(identity))).first->second;
}

} // namespace remora::relink
