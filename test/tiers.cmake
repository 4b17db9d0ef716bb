# The tests that ctest runs, in three tiers. `make test` runs `quick`, `make ci` adds `ci`, and `make release-check` runs `release`.
# release.cmake has the last tier, except for the further runs of the simulators and suites.
#
# support/test.sh gives ctest four slots per core. A test that mostly waits for nodes takes one slot, and a test that computes
# takes four, so that it cannot starve tests with timeouts. COST is the usual duration in seconds: ctest starts long tests first.
# One more slot is for the tests marked BUILDS, which run one at a time on the CPU time that the others leave.
# A test that judges by the clock runs ALONE.

# remora_test(NAME TIER COST [COMPUTES] [BUILDS] [ALONE] [NEEDS fixture...] [PROVIDES fixture] [LOCKS resource...]
#             [ENV name=value...] RUN command...)
#
# The command runs in the top directory. If its output ends with `N passed, N failed`, those are its cases; otherwise it is one.
function(remora_test name tier cost)
  cmake_parse_arguments(PARSE_ARGV 3 test "COMPUTES;BUILDS;ALONE" "PROVIDES" "NEEDS;LOCKS;ENV;RUN")
  math(EXPR timeout "600 + 6 * ${cost}") # It ends a test that hangs, and must not be reached on a busy machine.
  if(test_BUILDS AND tier STREQUAL "release")
    math(EXPR timeout "${timeout} + 7200") # The others may leave it little time for hours.
  endif()
  if(test_BUILDS)
    list(PREPEND test_RUN test/support/in_idle_time.sh)
    list(APPEND test_LOCKS idle_time)
  endif()
  if(TARGET timed)
    list(POP_FRONT test_RUN program)
    if(TARGET ${program})
      set(program $<TARGET_FILE:${program}>)
    endif()
    list(PREPEND test_RUN timed ${PROJECT_BINARY_DIR}/times.txt ${name} ${program})
  endif()
  add_test(NAME ${name} COMMAND ${test_RUN} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  set(slots 1)
  if(test_COMPUTES)
    set(slots 4)
  endif()
  if(tier STREQUAL "quick")
    list(APPEND tier ci)
  endif()
  set_tests_properties(${name} PROPERTIES LABELS "${tier}" COST ${cost} TIMEOUT ${timeout} PROCESSORS ${slots}
    FIXTURES_REQUIRED "${test_NEEDS}" FIXTURES_SETUP "${test_PROVIDES}"
    RUN_SERIAL ${test_ALONE} RESOURCE_LOCK "${test_LOCKS}" ENVIRONMENT "${test_ENV}")
endfunction()

# ---- Units ----------------------------------------------------------------------------------------------------------

# There is one test for each directory of cnode, and `other` has every case that these leave.
function(remora_units prefix tier program)
  set(patterns)
  foreach(part cli discovery dist door etf face global hosts io node pg raft scope shard swim)
    remora_test(${prefix}.${part} ${tier} 5 COMPUTES ${ARGN}
      RUN test/support/doctest.sh ${program} --source-file=*unit/${part}_*)
    list(APPEND patterns *unit/${part}_*)
  endforeach()
  list(JOIN patterns , patterns)
  remora_test(${prefix}.other ${tier} 5 COMPUTES ${ARGN}
    RUN test/support/doctest.sh ${program} --source-file-exclude=${patterns})
endfunction()

remora_units(unit quick $<TARGET_FILE:unit>)

# ---- Simulators -----------------------------------------------------------------------------------------------------

# The tier `ci` runs the seeds after DONE, up to LAST.
function(remora_further_seeds name cost done last)
  math(EXPR first "${done} + 1")
  math(EXPR runs "${last} - ${done}")
  remora_test(sim.${name}.from_${first} ci ${cost} COMPUTES RUN sim ${ARGN} --seed ${first} --runs ${runs} --keep-going)
endfunction()

# The same seeds find little twice, so each version has its own. Those of 0.8.0 begin at 80,000,000.
math(EXPR first_new_seed "(${PROJECT_VERSION_MAJOR} * 10000 + ${PROJECT_VERSION_MINOR} * 100 + ${PROJECT_VERSION_PATCH}) * 100000")
function(remora_new_seeds name runs)
  if(runs GREATER 0)
    remora_test(sim.${name}.new_seeds release 200 COMPUTES RUN sim ${ARGN} --seed ${first_new_seed} --runs ${runs} --keep-going)
  endif()
endfunction()

# The tiers `quick` and `ci` go on up to their seed. The other numbers count the new seeds of a release, the seeds that run twice to
# compare the traces, and those that run under sanitizers.
function(remora_simulator name quick ci new repeated sanitized)
  remora_test(sim.${name} quick 3 COMPUTES RUN sim ${ARGN} --runs ${quick} --keep-going)
  remora_further_seeds(${name} 40 ${quick} ${ci} ${ARGN})
  remora_new_seeds(${name} ${new} ${ARGN})
  remora_test(sim.${name}.repeats ci 3 COMPUTES RUN sim ${ARGN} --seed 5000 --runs ${repeated} --repeat)
  remora_test(sim.${name}.checkers ci 5 COMPUTES RUN sim ${ARGN} --self-test)
  if(is_release)
    remora_test(asan.sim.${name} release 60 COMPUTES NEEDS sanitized
      RUN build/fuzz/test/sim ${ARGN} --seed 10000 --runs ${sanitized} --keep-going)
  endif()
endfunction()

# The scripts look for their programs in build/release, so other builds have only units, simulators and fuzz corpora.
string(COMPARE EQUAL "${PROJECT_BINARY_DIR}" "${PROJECT_SOURCE_DIR}/build/release" is_release)

remora_simulator(cluster 200 2000 0 50 190)
remora_test(sim.claims quick 3 COMPUTES RUN sim --only claims --runs 200 --keep-going)
remora_further_seeds(claims 15 200 1000 --only claims)
remora_new_seeds(claims 250 --only claims)
remora_simulator(discovery 50 500 375 50 125 --discovery)
remora_simulator(election 50 500 2375 50 75 --election)
remora_simulator(churn 50 1000 2250 50 75 --churn)
remora_simulator(load 1 5 0 1 2 --load)
remora_test(sim.load.large release 20 COMPUTES RUN sim --load --nodes 256 --lines 0)
remora_simulator(membership 40 400 0 20 50 --membership)
remora_simulator(scopes 200 2000 2000 50 125 --scopes)
remora_simulator(shards 30 300 425 10 20 --shards)
remora_test(sim.membership.table release 20 COMPUTES RUN sim --membership --table --short)

file(GLOB fuzz_targets CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}/fuzz fuzz/fuzz_*.cpp)
list(TRANSFORM fuzz_targets REPLACE "fuzz_(.*)\\.cpp" "\\1")
if(REMORA_SANITIZE)
  foreach(target ${fuzz_targets})
    remora_test(corpus.${target} quick 1 COMPUTES RUN replay_${target} test/fuzz/corpus/${target})
  endforeach()
endif()

if(NOT is_release AND NOT REMORA_POSIX) # The test `posix` tells the scripts of the quick tier where its programs are.
  return()
endif()

# ---- What other tests need ------------------------------------------------------------------------------------------

set(beams REMORA_BEAMS=${PROJECT_SOURCE_DIR}/build/beam)
remora_test(setup.suites quick 1000 PROVIDES suites RUN test/beam/run.sh --compile)
remora_test(setup.gleam quick 1000 PROVIDES gleam RUN test/gleam/if_installed.sh test/gleam/build.sh)
remora_test(setup.otp27 ci 1000 PROVIDES otp RUN test/support/otp.sh 27)
remora_test(setup.otp29 ci 1000 PROVIDES otp RUN test/support/otp.sh 29)
remora_test(setup.suites.otp29 ci 1000 NEEDS suites otp PROVIDES suites_otp29 ENV ${beams} RUN test/beam/run.sh --compile-for-otp29)

# ---- Common Test ----------------------------------------------------------------------------------------------------

# The quick tier runs each suite on the machine's OTP. CI also runs it on other releases, and runs the cases and groups
# that are named here: they need root, Chromium, Prometheus, Elixir or Gleam, or take minutes. `all` is the whole suite.
set(full_only_broadcast_stop stops_give_up_once_and_count)
set(full_only_companion_fault connection_outlasts_a_lost_route)
set(full_only_dashboard all)
set(full_only_discovery epmd_of_other_hosts multicast_with_secret multicast_of_ipv6 partition_heals attempts_leave_nothing)
set(full_only_door cookie_on_stdin)
set(full_only_election hosts read_only_disk)
set(full_only_entity_delivery actors)
set(full_only_entity_insight elixir_logs)
set(full_only_entity_parity elixir_gen_server elixir_agent gleam_actor gleam_idioms)
set(full_only_face metrics_are_clean prometheus_scrapes alerts_and_dashboard)
set(full_only_membership hosts)
set(full_only_only_dials all)
set(full_only_page all)
set(full_only_postgres_lease all)
set(full_only_postgres_url all)
set(full_only_program cookie_of_somebody_else silent_name_server)
set(full_only_scope_cut all)
set(full_only_shim cookie_is_hidden)
set(full_only_shim_guard other_users_listeners)
set(full_only_tls_parity variants)
set(full_only_vm_life network_comes_later)

# Besides the machine's OTP, CI runs a suite on the newest release, or on the groups that are named here. The release check
# repeats the cases in all of these groups, on the versions that Debian has at the time, and with a new seed.
set(other_releases "otp27 otp29 otp25+27 otp27+29")
foreach(suite call global link pg)
  set(releases_${suite} otp29 otp25+27)
endforeach()
foreach(suite broadcast hidden)
  set(releases_${suite} otp27+29)
endforeach()
set(releases_handshake otp27 otp29)
set(releases_broadcast_link otp27)
# These test remora's own protocols and programs, rather than the wire protocol's details or OTP's internals. So they
# run only on the machine's OTP.
foreach(suite absence automatic_voters c_node companion_absence companion_fault dashboard discovery door entity_cluster entity_insight entity_order example face
    model native native_restart page program readiness replacement scope scope_fence scope_presence scope_rooms service shim_election shim_many shim_membership shim_race
    service_health shim_singleton stalls)
  set(releases_${suite} none)
endforeach()

# These take longest on one release, in seconds. The others take less than 20.
set(costs service_health 35 shim_singleton 190 entity_cluster 220 entity 50 entity_insight 45 entity_order 45 scope 85 scope_fence 75 shim_election 65 global 65 election 55 shim 55 shim_membership 55 door 55
  shim_discovery 45 discovery 45 tls 60 shim_race 35 shim_many 35 model 30 program 30 frame 25 handshake 25 membership 25
  automatic_voters 70 hidden 65 singleton_tree 30 shim_local 45 shim_healing 70 tls_parity 150 vm_settings 35 page 100 scope_cut 30
  companion_fault 50 postgres_lease 30 postgres_url 130 broadcast_link 20 names 45 rejoin 30 hung 100 casts 20 broadcast_stop 45
  dashboard 65 stalls 80 native_restart 45 lifetime 30 replacement 70 name_rounds 40 absence 45)

# The suites of the package run again with hidden companions, and with both kinds in one cluster. shim_many is about calls that
# share the way through a visible companion, and shim about starting and stopping a single one.
set(with_mixed automatic_voters companion_absence lobby scope scope_fence shim_api shim_election shim_membership)
set(with_hidden ${with_mixed} absence casts entity_cluster entity_insight entity_order hung lifetime mailbox name_rounds names readiness replacement scope_presence scope_rooms shim_discovery shim_guard shim_healing shim_local shim_race
  shim_singleton stalls tls vm_settings)
# These runs are left to the release check. Each suite has the same expectations in every visibility, or runs in the other one in CI.
set(repeats_hidden automatic_voters entity_insight scope scope_fence shim_election shim_membership shim_singleton tls)
set(repeats_mixed automatic_voters companion_absence scope_fence shim_api)

file(GLOB suites CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}/beam beam/*_SUITE.erl)
list(TRANSFORM suites REPLACE "_SUITE.erl" "")
list(REMOVE_ITEM suites upgrade) # compat.cluster runs it.
foreach(suite ${suites})
  set(cost 10)
  if(";${costs};" MATCHES ";${suite};([0-9]+);")
    set(cost ${CMAKE_MATCH_1})
  endif()
  math(EXPR longer "3 * ${cost}")
  list(JOIN full_only_${suite} " " full_only)
  file(STRINGS beam/${suite}_SUITE.erl runs_on_each_release REGEX "suite\\.hrl|remora_ct:all")
  set(releases none)
  set(repeats "")
  if(runs_on_each_release)
    set(releases otp29)
    if(DEFINED releases_${suite})
      set(releases ${releases_${suite}})
    endif()
    string(REPLACE " " ";" repeats ${other_releases})
    list(REMOVE_ITEM repeats ${releases})
    list(JOIN repeats " " repeats)
  endif()
  set(environment ${beams} REMORA_FULL_ONLY=${full_only})
  if(NOT releases STREQUAL none)
    remora_test(suite.${suite}.repeats release ${longer} NEEDS suites suites_otp29 debian_otp
      ENV ${environment} REMORA_TIER=repeats REMORA_REPEATS=${other_releases} REMORA_OTP_ROOTS=${PROJECT_SOURCE_DIR}/build/debian
      REMORA_SEED=random REMORA_LANE=-${suite}.repeats RUN test/beam/run.sh ${suite})
  endif()
  if(NOT full_only STREQUAL all)
    remora_test(suite.${suite} quick ${cost} NEEDS suites
      ENV ${environment} REMORA_TIER=quick REMORA_LANE=-${suite} RUN test/beam/run.sh ${suite})
  endif()
  foreach(visibility hidden mixed)
    if(suite IN_LIST with_${visibility})
      set(tier ci)
      if(suite IN_LIST repeats_${visibility})
        set(tier release)
      endif()
      remora_test(suite.${suite}.${visibility} ${tier} ${cost} NEEDS suites ENV ${environment} REMORA_TIER=quick
        REMORA_VISIBILITY=${visibility} REMORA_LANE=-${suite}.${visibility} RUN test/beam/run.sh ${suite})
    endif()
  endforeach()
  if(full_only OR NOT releases STREQUAL none)
    remora_test(suite.${suite}.full ci ${longer} NEEDS suites suites_otp29 otp
      ENV ${environment} REMORA_TIER=full REMORA_REPEATS=${repeats} REMORA_LANE=-${suite}.full RUN test/beam/run.sh ${suite})
  endif()
endforeach()

remora_test(harness.selection ci 15 NEEDS suites ENV ${beams} RUN test/beam/selection.sh)
remora_test(harness.commands ci 10 RUN test/release/commands_test.sh)

remora_test(otp.package_compiles ci 20 COMPUTES NEEDS otp RUN test/support/package_compiles.sh build/otp27 build/otp29)

# ---- Fault injection ------------------------------------------------------------------------------------------------

# Each cluster runs with the default leases, so it takes four slots, and only one runs at a time.
function(remora_chaos name tier cost)
  remora_test(chaos.${name} ${tier} ${cost} COMPUTES LOCKS chaos NEEDS suites ENV ${beams} RUN test/chaos/run.sh ${ARGN})
endfunction()

remora_chaos(checker ci 35 --self-test)
# The seed plays a fixed number of rounds, so that a busy machine gets the same faults.
remora_chaos(seed ci 60 --seed 1 --rounds 3)
remora_chaos(seed.postgres ci 60 --seed 1 --rounds 3 --set arbiter=postgres)
# These faults need no tick, so the default net_ticktime keeps a busy machine from breaking connections.
remora_chaos(compare ci 100 --compare 1 --faults name_churn,one_reset,companion_kill,companion_reset --set net_ticktime=60)
remora_chaos(survival ci 280 --compare 1
  --faults stall_6s_start,pause_1.5s_stop,outage_3s_start,late_network,broadcast_burst,stall_beside_names,stop_after_burst)
remora_chaos(survival.day ci 65 --compare 1 --faults ordinary_day --modes visible)
# A tenth of the traffic saves CPU time. The deploys of the release check have all of it.
remora_chaos(deploys.postgres ci 120 --deploys 2 --set hosts=2 --set arbiter=postgres --set splits=0 --set call_pause_ms=100)

# ---- The package, its examples and the manual -----------------------------------------------------------------------

set(gleam_beams BEAMS=${PROJECT_SOURCE_DIR}/build/gleam/beams)
set(with_gleam NEEDS gleam ENV ${gleam_beams} POG_DEPS=) # The release check has that variable, which changes the driver.
remora_test(gleam.package quick 75 LOCKS gleam_test RUN test/gleam/if_installed.sh test/gleam/run.sh)
remora_test(gleam.docs quick 120 ${with_gleam} RUN test/gleam/if_installed.sh test/gleam/docs.sh)
remora_test(gleam.package.otp27 ci 75 LOCKS gleam_test RUN test/gleam/on_otp27.sh test/gleam/run.sh)
set(durable test/gleam/on_otp27.sh test/durable/run.sh)
remora_test(durable.memory quick 60 ${with_gleam} RUN test/gleam/if_installed.sh test/durable/run.sh memory)
remora_test(durable.memory.otp27 ci 60 ${with_gleam} RUN ${durable} memory)
remora_test(durable.postgres ci 150 ${with_gleam} RUN ${durable} postgres)
remora_test(durable.scale ci 80 ${with_gleam} ALONE RUN ${durable} scale)
remora_test(durable.chaos ci 90 ${with_gleam} COMPUTES RUN ${durable} chaos 6)
remora_test(durable.recommended ci 60 ${with_gleam} COMPUTES RUN ${durable} recommended)

# These tests compile the package again and again, to check how it is built and used. Without its SSA optimiser, Erlang's compiler
# takes a third less time. The suites, the Gleam tests and package.hex run optimised code.
set(unoptimised ENV ERL_COMPILER_OPTIONS=no_ssa_opt)
remora_test(examples ci 100 ${with_gleam} ${unoptimised} LOCKS checkout RUN test/support/examples.sh)
remora_test(shipment ci 70 ${unoptimised} RUN test/package/shipment.sh)
remora_test(readme ci 60 ${unoptimised} LOCKS checkout RUN test/support/readme.sh)

# ---- Compatibility with the last release ----------------------------------------------------------------------------

remora_test(compat.state quick 5 RUN test/compat/state.sh)
remora_test(compat.api ci 15 COMPUTES ${unoptimised} RUN test/compat/api.sh)
remora_test(compat.codecs ci 15 COMPUTES NEEDS gleam RUN test/compat/codecs.sh)
remora_test(compat.headers ci 30 COMPUTES LOCKS checkout RUN test/compat/headers.sh)
remora_test(setup.compat ci 1000 NEEDS gleam PROVIDES compat RUN test/compat/build.sh)
remora_test(compat.examples ci 100 NEEDS compat ${unoptimised} RUN test/compat/programs.sh examples)
remora_test(compat.gleam ci 60 NEEDS compat RUN test/compat/programs.sh gleam)
remora_test(compat.erlang ci 30 NEEDS compat suites ENV ${beams} RUN test/compat/programs.sh erlang)
remora_test(compat.readme ci 60 NEEDS compat ${unoptimised} LOCKS checkout RUN test/compat/programs.sh readme)
remora_test(compat.native ci 30 COMPUTES NEEDS compat suites LOCKS checkout ENV ${beams} RUN test/compat/programs.sh native)

# ---- Everything else ------------------------------------------------------------------------------------------------

remora_test(lint ci 600 BUILDS RUN test/support/lint.sh)
remora_test(local_node ci 20 NEEDS suites RUN test/package/local_node.sh)
remora_test(discovery.resolver ci 30 RUN test/discovery/run.sh resolver)
remora_test(cost.reconcile ci 5 COMPUTES RUN test/bench/reconcile.sh)
remora_test(cost.instructions ci 20 COMPUTES RUN test/bench/instructions.sh)
remora_test(cost.floors quick 2 RUN test/bench/judge_test.sh)

include(release.cmake)
