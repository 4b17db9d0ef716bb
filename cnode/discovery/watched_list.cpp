#include "discovery/watched_list.hpp"

#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>

#include <algorithm>
#include <utility>

namespace remora::discovery {

namespace {

// It is empty if there is no string at that place.
std::string_view string_at(boost::json::value const& of, std::string_view pointer) {
  boost::system::error_code error;
  auto const* const found = of.find_pointer(pointer, error);
  return found != nullptr && found->is_string() ? std::string_view(found->get_string()) : std::string_view();
}

bool apply_event(std::string_view line, boost::json::array& items) {
  boost::system::error_code error;
  auto const event = boost::json::parse(line, error);
  auto const type = string_at(event, "/type");
  if (type == "BOOKMARK") return true;
  auto const name = string_at(event, "/object/metadata/name");
  if (name.empty() || (type != "ADDED" && type != "MODIFIED" && type != "DELETED")) return false;
  auto const* const old = std::ranges::find_if(
      items, [&](auto const& item) { return string_at(item, "/metadata/name") == name; });
  if (old != items.end()) items.erase(old);
  if (type != "DELETED") items.push_back(event.at("object"));
  return true;
}

} // namespace

void watched_list::receive(std::string_view bytes) {
  if (pending_.size() + bytes.size() <= pending_bytes_max) {
    pending_ += bytes;
    return;
  }
  pending_.clear();
  has_overflowed_ = true;
}

std::optional<std::string> watched_list::apply_events() {
  auto const lines = pending_.substr(0, pending_.rfind('\n') + 1);
  pending_.erase(0, lines.size());
  auto const body = std::exchange(list_, std::nullopt);
  if (std::exchange(has_overflowed_, false) || !body) return std::nullopt;
  boost::system::error_code error;
  auto list = boost::json::parse(*body, error);
  if (!list.is_object()) return std::nullopt;
  auto& items = list.get_object()["items"];
  if (!items.is_array()) items.emplace_array();
  for (std::string_view rest = lines; !rest.empty(); rest.remove_prefix(rest.find('\n') + 1))
    if (!apply_event(rest.substr(0, rest.find('\n')), items.get_array())) return std::nullopt;
  list_ = boost::json::serialize(list);
  return list_;
}

} // namespace remora::discovery
