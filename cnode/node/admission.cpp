#include "node/admission.hpp"

#include "base/node_name.hpp"

namespace remora::node {

std::string const* admission::cookie_of(std::string_view node) const {
  auto const found = cookies.find(node);
  return found == cookies.end() ? nullptr : &found->second;
}

// It follows dist_util:is_allowed/2. Commands such as `remora probe` have random names that no list could hold.
bool admission::allows(std::string_view node) const {
  if (allowed.empty() || allowed.contains(node) || base::is_visitor_name(node)) return true;
  auto const at = node.find('@');
  return at != std::string_view::npos &&
         (allowed.contains(node.substr(0, at + 1)) || allowed.contains(node.substr(at)) ||
          allowed.contains(node.substr(at + 1)));
}

} // namespace remora::node
