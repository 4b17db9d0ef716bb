#include "door/given.hpp"

#include <algorithm>
#include <deque>
#include <utility>

namespace remora::door {

struct given::state {
  std::deque<std::pair<std::string, std::string>> values{}; // the oldest first
  std::function<void()> read{};
  secret_reader read_secret{};

  auto find(std::string_view handle) {
    return std::find_if(values.begin(), values.end(), [&](auto const& v) { return v.first == handle; });
  }
};

given::given() : state_(std::make_shared<state>()) {}

bool given::add(std::string handle, std::string value) {
  if (handle.empty() || handle.size() > handle_bytes_max || value.size() > value_bytes_max) return false;
  auto& all = state_->values;
  if (auto const found = state_->find(handle); found != all.end()) all.erase(found);
  if (all.size() >= values_max) all.pop_front();
  all.emplace_back(std::move(handle), std::move(value));
  return true;
}

void given::on_missing(std::function<void()> read) { state_->read = std::move(read); }

std::optional<std::string> given::find(std::string_view handle) const {
  auto found = state_->find(handle);
  if (found == state_->values.end() && state_->read) {
    state_->read();
    found = state_->find(handle);
  }
  return found != state_->values.end() ? std::optional(found->second) : std::nullopt;
}

void given::read_secrets_by(secret_reader read) { state_->read_secret = std::move(read); }

base::result<std::string, std::string> given::secret_in(std::string const& path) const {
  if (!state_->read_secret) return {boost::system::in_place_error, "files cannot be read here"};
  return state_->read_secret(path);
}

} // namespace remora::door
