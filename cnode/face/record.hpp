// A map that is written pair by pair: how many there are is known at its end.
//
//   record().add("node", name).add("peers", peers).take()
#pragma once

#include "etf/builder.hpp"

#include <string_view>

namespace remora::face {

class record {
public:
  record() = default;
  explicit record(etf::view map) { // It begins with the pairs of another record.
    for (auto all = map.map(); auto const pair = all ? all->next() : std::nullopt; ++count_)
      pairs_.copy(pair->key).copy(pair->value);
  }

  template <class Value>
  record& add(std::string_view key, Value const& value) {
    ++count_;
    pairs_.atom(key);
    etf::put(pairs_, value);
    return *this;
  }
  etf::term take() const {
    etf::builder out;
    out.map(count_);
    out.raw().append(pairs_.bytes());
    return out.take();
  }

private:
  etf::builder pairs_;
  std::size_t count_ = 0;
};

} // namespace remora::face
