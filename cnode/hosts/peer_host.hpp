// A host whose process talks with those of the same name on other nodes: {Tag, Pid, Bytes}, over the
// connections: a message of another node's pid than the connection's is not heard. Only members take part.
// What happens in the middle of a step is heard after it.
#pragma once

#include "hosts/host.hpp"

#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace remora::hosts {

class peer_host : public host {
public:
  void need_peers(); // starts the process, and hears of peers from now on

protected:
  // `name` and `tag` outlive it.
  peer_host(node::core& node, std::string_view name, std::string_view tag, std::string_view initial_call)
      : host(node, name, initial_call), name_(name), tag_(tag) {}

  std::vector<std::string> peers() const { return node().members(); }
  void send_peer(std::string const& node, std::string const& bytes); // dropped when it is not connected
  void send_other(std::string const& node, etf::term const& message); // for hear_other() there
  // Is there such a process at that peer? If not, peer_has_none() hears it, a round trip later.
  void look_for(std::string const& node);

  virtual bool wants_peers() const = 0; // else none of what follows is heard
  virtual void peer_came(std::string const& node) = 0;
  virtual void peer_went(std::string const& node, std::string const& reason) = 0;
  virtual void peer_said(std::string node, std::string bytes) = 0;
  virtual void peer_has_none(std::string const& /*node*/) {}
  virtual void hear_other(etf::term const&) {}

private:
  void hear(etf::term const& message) final;
  void on_peer(node::effect const& e);
  bool is_looked_for(etf::view message);

  std::string_view name_;
  std::string_view tag_;
  std::map<std::string, etf::reference, std::less<>> looked_for_; // our monitors, by peer
};

} // namespace remora::hosts
