// Judges the headers of a request. Without a token the port is on loopback, and a page of another site in a browser here
// must not look: it would ask by a name of its own that leads to this machine (DNS rebinding). With a token each
// request has it, as a bearer's or, for browsers, as the password of any user.
#pragma once

#include <string>
#include <string_view>

namespace remora::face {

class access {
public:
  static constexpr std::size_t token_bytes_min = 16;
  static constexpr std::size_t token_bytes_max = 512;

  // `own_host`: of the node's name, by which this machine may be called, too.
  access(std::string own_host, std::string token)
      : own_host_(std::move(own_host)), token_(std::move(token)) {}

  enum class verdict { ok, wrong_host, no_token };
  verdict judge(std::string_view host, std::string_view authorization) const; // as the headers have them
  bool has_token() const { return !token_.empty(); }
  void set_token(std::string token) { token_ = std::move(token); }

private:
  bool is_own(std::string_view host) const;
  bool is_token(std::string_view text) const;

  std::string own_host_;
  std::string token_;
};

} // namespace remora::face
