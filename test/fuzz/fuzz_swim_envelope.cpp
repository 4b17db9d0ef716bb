// Arbitrary datagrams, and one that was sealed and changed by what comes: nothing opens but what was sealed,
// and that once.
#include "fuzz/fuzz.hpp"
#include "swim/envelope.hpp"

#include "base/bytes.hpp"

#include <mutex>
#include <string>

using namespace remora;
using fuzz::must;

static constexpr std::uint64_t epoch = 1'700'000'000'000;

static void introduce(swim::envelope& sender, swim::envelope& bystander) {
  std::string sealed;
  sender.seal("hello", {.node = "c@h", .epoch = epoch}, sealed);
  must(bystander.open(sealed, epoch).has_value(), "the bystander knows the sender");
}

extern "C" int LLVMFuzzerTestOneInput(std::uint8_t const* data, std::size_t size) {
  static swim::envelope sender({"a key of sixteen"}, 1, "a@h");
  static swim::envelope reader({"a key of sixteen", "another one of.."}, 2, "b@h");
  // libFuzzer copies compared strings into its corpus, so an input can be a datagram that an earlier run
  // sealed for the reader. Arbitrary datagrams therefore go to a node that has had its only one.
  static swim::envelope bystander({"a key of sixteen", "another one of.."}, 3, "c@h");
  static std::once_flag introduced;
  std::call_once(introduced, [] { introduce(sender, bystander); });
  std::string const bytes(base::as_text({data, size}));
  must(!bystander.open(bytes, epoch), "nobody has sealed that");
  std::string sealed;
  sender.seal(bytes.substr(0, 100), {.node = "b@h", .epoch = epoch}, sealed);
  auto changed = sealed;
  bool differs = false;
  for (std::size_t i = 0; i + 1 < size; i += 2) {
    auto& at = changed[data[i] % changed.size()];
    at = static_cast<char>(static_cast<std::uint8_t>(at) ^ data[i + 1]);
  }
  differs = changed != sealed;
  if (differs) must(!reader.open(changed, epoch), "what was changed does not open");
  auto const opened = reader.open(sealed, epoch);
  must(opened.has_value() && opened->plain == bytes.substr(0, 100) && opened->epoch == epoch,
       "what was sealed opens");
  must(!reader.open(sealed, epoch), "and once only");
  return 0;
}
