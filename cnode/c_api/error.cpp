#include "c_api/error.hpp"

#include "remora.h"

#include <array>

namespace remora::c_api {

namespace {

// Exit handlers may make calls after the thread's own objects were destroyed, so this one has no destructor.
thread_local std::array<char, 2048> last_error{};

void set_error(std::string_view text) { last_error[text.copy(last_error.data(), last_error.size() - 1)] = 0; }

} // namespace

void fail(std::string const& why) { throw std::runtime_error(why); }
void fail_as_stopped() { fail("the node has stopped"); }

int guarded(std::function<int()> const& call) {
  try {
    return call();
  } catch (timed_out const& e) {
    set_error(e.what());
    return ERL_TIMEOUT;
  } catch (std::exception const& e) {
    set_error(e.what());
    return ERL_ERROR;
  }
}

} // namespace remora::c_api

char const* remora_error() { return remora::c_api::last_error.data(); }
