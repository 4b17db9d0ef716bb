// Election for native code and for the application beside us: one process that hosts the core (raft/core),
// named remora_election so that those of other nodes reach it. It rests until it is started.
//
//   service.election().start({.core = {.voters = {"a@h", "b@h", "c@h"}}, .state_dir = "/var/lib/remora"});
//   service.election().campaign("billing", me.pid());
//   if (service.election().lease_left() > base::duration::zero()) std::puts("this node leads");
//
// What must survive a crash is in one small file, which whoever has set_outside() reads and writes; without a
// folder for it the node is an observer, unless the voters are automatic or a Kubernetes Lease decides.
// Messages go over the connections, as {remora_raft, Pid, Bytes} from
// process to process.
//
// The application's VM may hang while this node is well: its candidates are withdrawn then, and this node
// leads no more, until the VM is heard again (hosts/application).
#pragma once

#include "base/histogram.hpp"
#include "base/result.hpp"
#include "hosts/kubernetes_lease.hpp"
#include "hosts/sql.hpp"
#include "node/core.hpp"
#include "raft/core.hpp"
#include "raft/file.hpp"

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace remora::hosts {

struct election_settings {
  raft::options core{};
  std::string state_dir{}; // a folder; the file in it has the node's name. Empty: nothing is kept
  // These say how to reach the Kubernetes Lease. Without a server, the pod's service account is used.
  std::string kubernetes_server{};
  std::string kubernetes_token_file{};
  std::string kubernetes_ca_file{};
  std::string query_node{};   // This VM runs the statements of core.postgres_lease.
  std::string postgres_url{}; // Without such a VM, this node connects to the database itself.
  friend bool operator==(election_settings const&, election_settings const&) = default;
};
std::vector<base::setting> settings_of(election_settings& s);

// What the epmd of a host knows. It is empty if the nodes do without epmd.
struct host_listing {
  struct entry {
    std::string name; // It has no host.
    bool is_remora = false;
    std::optional<bool> has_same_id{}; // It is set if that node and this one both have a cluster_id.
    friend bool operator==(entry const&, entry const&) = default;
  };
  std::vector<entry> nodes{};
  std::string problem{};
};

struct election_outside {
  // Reads what read() then answers at once; `then` runs later, or now.
  std::function<void(std::string const& dir, std::function<void()> then)> prepare;
  // The file's bytes; none: there is no file. The error is a sentence.
  std::function<base::result<std::optional<std::string>, std::string>(std::string const& dir)> read;
  // Out of the way, so that it can be looked at: it was not whole.
  std::function<void(std::string const& dir)> set_aside;
  // Writes and syncs in the order of the calls, and says so later: nothing, or a sentence.
  std::function<void(std::string const& dir, std::string bytes,
                     std::function<void(std::optional<std::string>)> done)>
      write;
  std::function<std::uint64_t()> entropy; // the operating system's
  std::function<std::int64_t()> unix_ms{};
  std::function<void(discovery::kubernetes&)> fill_in_service_account{};
  // It answers once, and never from inside the call.
  std::function<void(api_request, std::function<void(api_answer)> done)> call_api{};
  std::function<void(std::string host, std::function<void(host_listing)> done)> list_host{}; // Likewise.
  std::function<void(std::string const& url, sql_statement, std::function<void(sql_result)> done)> run_sql{};
  std::function<std::optional<std::string>(std::string const& url)> find_wrong_url{};
};

class election {
public:
  using wrong = base::wrong_option;
  using done = std::function<void(raft::result const&)>;
  struct holding { // what a process of this node holds
    std::string name;
    etf::pid pid;
    std::uint64_t token = 0; // 0: it holds it no more
  };

  explicit election(node::core& node);
  void set_outside(election_outside outside);
  void set_defaults(election_settings s); // what the command line says, for whoever starts it
  election_settings const& defaults() const;

  // Before start(), with the same.
  void prepare(election_settings const& s, std::function<void()> then) const;
  std::optional<wrong> start(election_settings s); // or changes how it runs
  void stop();                                     // a leader hands over, holders give back
  bool started() const;
  // Before stop(): passes an automatic vote or the Kubernetes Lease on. It takes at most twice `timeout_max`.
  void depart(std::function<void()> then);
  election_settings const& settings() const;

  raft::status status() const;
  std::string why_abstaining() const;   // a sentence, or nothing
  std::string why_no_leader() const;    // a sentence, or nothing
  std::string way_out() const;          // What an operator can do about that.
  std::string database_problem() const; // It is empty unless the statements of the lease keep failing.
  base::duration lease_left() const;    // of this node's leadership: 0 if it does not lead, or not surely
  base::duration name_lease() const;    // as it was set

  // Each is answered once; stopped, when it is not started.
  void elect(done told);
  void transfer(std::string to, done told); // empty: to the node that it thinks best
  void add_voter(std::string node, done told);
  void remove_voter(std::string node, done told);
  void check_token(std::uint64_t token, done told);
  void raise(std::uint64_t token, done told); // an owner's word to this node alone: raft::raise
  void recover(done told);                    // raft::recover
  void force_recovery(done told);

  // Named elections. A candidate is a process, of this node or another; it is withdrawn when it ends.
  enum class campaigning : std::uint8_t { ok, not_started, too_many, bad_name };
  campaigning campaign(std::string const& name, etf::pid const& who);
  bool withdraw(std::string const& name, etf::pid const& who); // false: it did not stand
  // The same for a process that may still be acting as the holder: the name is free only when its lease has run out.
  bool abandon(std::string const& name, etf::pid const& who);
  struct hold {
    std::uint64_t token = 0;
    base::duration lease_left{};
  };
  std::optional<hold> holds(std::string const& name, etf::pid const& who) const; // only while it surely does
  std::optional<raft::core::holder> leader_of(std::string const& name) const;
  std::vector<holding> held() const;
  bool awaits_leases() const; // A name was taken from a process that may still be running.
  std::vector<std::pair<std::string, raft::core::holder>>
  led() const;                                   // named elections, as they were last told
  std::vector<std::string> unheld_names() const; // Those that a process here campaigns for and nobody holds.
  base::histogram const& saves() const;          // how long its state took to the disk

  // Every piece of news; several observers may.
  void observe(std::function<void(raft::news const&)> told);
  void observe_held(std::function<void(holding const&)> told);
  void observe_running(std::function<void(bool on)> told);

  // While this node is alone (raft::core::is_alone) and does not drain, a VM that stalls keeps its names, because no other
  // node could use them. It keeps them for one more name_lease afterwards.
  bool is_alone() const;
  void observe_alone(std::function<void(bool is_alone)> told);

  // While this node drains, no candidate of it wins anything. Who holds a name is asked to give it back (observe_asked_back);
  // what is still held when take_back() comes is taken. Then the node gives up its leadership and an automatic vote.
  // From `ends_by` on, or after one name_lease if that is later, no holder here has a lease any more.
  void give_way(base::time_point ends_by = base::time_point::max());
  void take_back();
  void stay(); // it drains no more: all stand again
  void observe_asked_back(std::function<void(holding const&)> told);

  // From the application and from membership.
  void app_silent(std::string const& vm);
  void app_heard(std::string const& vm);
  void app_ended();                              // its VM is surely gone, and who held a name there with it
  void singleton_fails(std::string const& name); // raft::singleton_fails
  void suspected_dead(std::string const& node);
  void seen(std::function<std::vector<std::string>()> nodes); // asked once for all that is heard at a time
  // It is asked regularly while there is no leader. The time is filled in here.
  void set_survey(std::function<raft::seen()> survey);
  using inquirer = std::function<node::task<raft::inquiry_answer>(node::self, raft::inquiry)>;
  void set_inquirer(inquirer ask);
  // This adds to an inconclusive answer what the node's host and this node's own run.
  using host_reader = std::function<void(raft::inquiry const&, host_listing const& there,
                                         host_listing const& here, raft::inquiry_answer&)>;
  void set_host_reader(host_reader read);
  bool asks_for(std::string_view node) const; // A failed dial of it is no news: why_no_leader() reports it.

private:
  struct shared;
  std::shared_ptr<shared> all_;
};

} // namespace remora::hosts
