#include "node/admission.hpp"

#include "base/hkdf.hpp"

namespace remora::node {

std::string const* admission::cookie_of(std::string_view node) const {
  auto const found = cookies.find(node);
  return found == cookies.end() ? nullptr : &found->second;
}

// It follows dist_util:is_allowed/2.
bool admission::allows(std::string_view node) const {
  if (allowed.empty() || allowed.contains(node)) return true;
  auto const at = node.find('@');
  return at != std::string_view::npos &&
         (allowed.contains(node.substr(0, at + 1)) || allowed.contains(node.substr(at)) ||
          allowed.contains(node.substr(at + 1)));
}

std::string command_pass(std::string_view owner_token, std::string_view command) {
  auto const key = base::hkdf(base::as_bytes(owner_token), "remora command pass", command);
  return {key.begin(), key.end()};
}

} // namespace remora::node
