# Every test that ctest runs, in two tiers: the label `quick` is `make test`, and `full` is `make test-full`.
# The label `repeats` is `make test-repeats`, which CI does not run.
#
# support/test.sh gives ctest four slots per core. A test that mostly waits for nodes takes one slot, and a test that computes
# takes four, so that it cannot starve tests with timeouts. COST is the usual duration in seconds: ctest starts long tests first.
# One more slot is for the tests marked BUILDS, which run one at a time on the CPU time that the others leave.

# remora_test(NAME TIER COST [COMPUTES] [BUILDS] [NEEDS fixture...] [PROVIDES fixture] [LOCKS resource...] [ENV name=value...]
#             RUN command...)
#
# The command runs in the top directory. If its output ends with `N passed, N failed`, those are its cases; otherwise it is one.
function(remora_test name tier cost)
  cmake_parse_arguments(PARSE_ARGV 3 test "COMPUTES;BUILDS" "PROVIDES" "NEEDS;LOCKS;ENV;RUN")
  if(test_BUILDS)
    list(PREPEND test_RUN test/support/in_idle_time.sh 10) # Lint has 19, because no test waits for it.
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
  math(EXPR timeout "600 + 6 * ${cost}") # It ends a test that hangs, and must not be reached on a busy machine.
  set(slots 1)
  if(test_COMPUTES)
    set(slots 4)
  endif()
  set_tests_properties(${name} PROPERTIES LABELS ${tier} COST ${cost} TIMEOUT ${timeout} PROCESSORS ${slots}
    FIXTURES_REQUIRED "${test_NEEDS}" FIXTURES_SETUP "${test_PROVIDES}"
    RESOURCE_LOCK "${test_LOCKS}" ENVIRONMENT "${test_ENV}")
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

# The numbers are seeds to run: in the quick tier, in all tiers together, twice each to compare the traces, and under sanitizers.
# The last number is for `make test-repeats`; the full tier runs a quarter as many other seeds.
function(remora_simulator name quick full repeated sanitized)
  remora_test(sim.${name} quick 3 COMPUTES RUN sim ${ARGN} --runs ${quick} --keep-going)
  math(EXPR next "${quick} + 1")
  math(EXPR rest "(${full} - ${quick} + 1) / 2")
  remora_test(sim.${name}.long repeats 20 COMPUTES RUN sim ${ARGN} --seed ${next} --runs ${rest} --keep-going)
  math(EXPR next "${next} + ${rest}")
  remora_test(sim.${name}.longer repeats 20 COMPUTES RUN sim ${ARGN} --seed ${next} --runs ${rest} --keep-going)
  remora_test(sim.${name}.repeats full 3 COMPUTES RUN sim ${ARGN} --seed 5000 --runs ${repeated} --repeat)
  remora_test(sim.${name}.checkers full 5 COMPUTES RUN sim ${ARGN} --self-test)
  if(is_release)
    math(EXPR first "(${sanitized} + 3) / 4")
    math(EXPR next "10000 + ${first}")
    remora_test(asan.sim.${name} full 15 COMPUTES NEEDS asan
      RUN build/asan/test/sim ${ARGN} --seed 10000 --runs ${first} --keep-going)
    remora_test(asan.sim.${name}.long repeats 40 COMPUTES NEEDS asan
      RUN build/asan/test/sim ${ARGN} --seed ${next} --runs ${sanitized} --keep-going)
  endif()
endfunction()

# The scripts look for their programs in build/release, so other builds have only units, simulators and fuzz corpora.
string(COMPARE EQUAL "${PROJECT_BINARY_DIR}" "${PROJECT_SOURCE_DIR}/build/release" is_release)

remora_simulator(cluster 200 2000 50 150)
remora_test(sim.claims quick 3 COMPUTES RUN sim --only claims --runs 200 --keep-going)
remora_test(sim.claims.long repeats 15 COMPUTES RUN sim --only claims --seed 201 --runs 800 --keep-going)
remora_simulator(discovery 50 500 50 100 --discovery)
remora_simulator(election 50 500 50 60 --election)
remora_simulator(churn 50 1000 50 60 --churn)
remora_simulator(load 1 5 1 1 --load)
remora_test(sim.load.large full 20 COMPUTES RUN sim --load --nodes 256 --lines 0)
remora_simulator(membership 40 400 20 40 --membership)
remora_simulator(scopes 200 2000 50 100 --scopes)
remora_simulator(shards 30 300 10 15 --shards)
remora_test(sim.membership.table full 20 COMPUTES RUN sim --membership --table --short)

file(GLOB fuzz_targets CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}/fuzz fuzz/fuzz_*.cpp)
list(TRANSFORM fuzz_targets REPLACE "fuzz_(.*)\\.cpp" "\\1")
foreach(target ${fuzz_targets})
  if(REMORA_SANITIZE)
    remora_test(corpus.${target} quick 1 COMPUTES RUN replay_${target} test/fuzz/corpus/${target})
  elseif(is_release)
    remora_test(asan.corpus.${target} full 1 COMPUTES NEEDS asan
      RUN build/asan/test/replay_${target} test/fuzz/corpus/${target})
  endif()
endforeach()

if(NOT is_release AND NOT REMORA_POSIX) # `make test-posix` tells the scripts of the quick tier where its programs are.
  return()
endif()

# ---- What other tests need ------------------------------------------------------------------------------------------

remora_test(setup.suites quick 1000 PROVIDES suites RUN test/beam/run.sh --compile)
remora_test(setup.gleam quick 1000 PROVIDES gleam RUN test/gleam/if_installed.sh test/gleam/build.sh)
remora_test(setup.otp27 full 1000 PROVIDES otp RUN test/support/otp.sh 27)
remora_test(setup.otp29 full 1000 PROVIDES otp RUN test/support/otp.sh 29)
# The builds whose tests take longest come first.
remora_test(setup.asan full 1200 BUILDS PROVIDES asan RUN make -s asan)
remora_test(setup.static full 1100 BUILDS PROVIDES static RUN make -s static)
remora_test(setup.last_release full 1000 BUILDS PROVIDES last_release RUN test/compat/release.sh)
remora_test(setup.release_0.4 repeats 1000 BUILDS PROVIDES release_0.4 ENV REMORA_RELEASE=e087d880 RUN test/compat/release.sh)
remora_test(setup.posix full 1000 BUILDS PROVIDES posix RUN make -s posix)

# ---- Common Test ----------------------------------------------------------------------------------------------------

# The quick tier runs each suite on the machine's OTP. The full tier runs it on other releases, and runs the cases and groups
# that are named here: they need root, Chromium, Prometheus, Elixir or Gleam, or take minutes. `all` is the whole suite.
set(full_only_companion_fault connection_outlasts_a_lost_route)
set(full_only_discovery epmd_of_other_hosts multicast_with_secret multicast_of_ipv6 partition_heals attempts_leave_nothing)
set(full_only_door cookie_on_stdin)
set(full_only_election hosts read_only_disk)
set(full_only_entity_delivery actors)
set(full_only_entity_insight elixir_logs)
set(full_only_entity_parity elixir_gen_server elixir_agent gleam_actor gleam_idioms)
set(full_only_face metrics_are_clean prometheus_scrapes alerts_and_dashboard)
set(full_only_membership hosts)
set(full_only_page all)
set(full_only_postgres_lease all)
set(full_only_postgres_url all)
set(full_only_program cookie_of_somebody_else silent_name_server)
set(full_only_scope_cut all)
set(full_only_shim cookie_is_hidden)
set(full_only_shim_guard other_users_listeners)
set(full_only_tls_parity variants)
set(full_only_vm_life network_comes_later)

# Besides the machine's OTP, the full tier runs a suite on the newest release, or on the groups that are named here. Its other
# groups repeat the same cases, and run in `make test-repeats`.
foreach(suite call global link pg)
  set(releases_${suite} otp29 otp25+27)
endforeach()
foreach(suite broadcast hidden)
  set(releases_${suite} otp27+29)
endforeach()
set(releases_handshake otp27 otp29)
set(releases_broadcast_link otp27)
# These test remora's own protocols and programs, rather than the wire protocol's details or OTP's internals.
foreach(suite automatic_voters c_node companion_absence companion_fault discovery door entity_cluster entity_insight example face
    model native page program scope scope_fence service shim_election shim_many shim_membership shim_race
    shim_singleton)
  set(releases_${suite} none)
endforeach()

# These take longest on one release, in seconds. The others take less than 20.
set(costs shim_singleton 190 entity_cluster 220 entity 50 entity_insight 45 scope 85 scope_fence 75 shim_election 65 global 65 election 55 shim 55 shim_membership 55 door 55
  shim_discovery 45 discovery 45 tls 40 shim_race 35 shim_many 35 model 30 program 30 frame 25 handshake 25 membership 25
  automatic_voters 70 hidden 65 singleton_tree 30 shim_local 45 shim_healing 70 tls_parity 150 vm_settings 35 page 100 scope_cut 30
  companion_fault 50 postgres_lease 30 postgres_url 40 broadcast_link 20)

# The suites of the package run again with hidden companions, and with both kinds in one cluster. shim_many is about calls that
# share the way through a visible companion, and shim about starting and stopping a single one.
set(with_mixed automatic_voters companion_absence scope scope_fence shim_api shim_election shim_membership)
set(with_hidden ${with_mixed} entity_cluster entity_insight names shim_discovery shim_guard shim_healing shim_local shim_race
  shim_singleton tls vm_settings)
# These runs are repeats. Each suite has the same expectations in every visibility, or runs in the other one in the full tier.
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
  list(JOIN full_only_${suite} " " full_only)
  file(STRINGS beam/${suite}_SUITE.erl runs_on_each_release REGEX "suite\\.hrl|remora_ct:all")
  set(releases none)
  set(repeats "")
  if(runs_on_each_release)
    set(releases otp29)
    if(DEFINED releases_${suite})
      set(releases ${releases_${suite}})
    endif()
    set(repeats otp27 otp29 otp25+27 otp27+29)
    list(REMOVE_ITEM repeats ${releases})
    list(JOIN repeats " " repeats)
  endif()
  set(environment REMORA_BEAMS=${PROJECT_SOURCE_DIR}/build/beam REMORA_FULL_ONLY=${full_only} REMORA_REPEATS=${repeats})
  if(repeats)
    remora_test(suite.${suite}.repeats repeats ${cost} NEEDS suites otp
      ENV ${environment} REMORA_TIER=repeats REMORA_LANE=-${suite}.repeats RUN test/beam/run.sh ${suite})
  endif()
  if(NOT full_only STREQUAL all)
    remora_test(suite.${suite} quick ${cost} NEEDS suites
      ENV ${environment} REMORA_TIER=quick REMORA_LANE=-${suite} RUN test/beam/run.sh ${suite})
  endif()
  foreach(visibility hidden mixed)
    if(suite IN_LIST with_${visibility})
      set(tier full)
      if(suite IN_LIST repeats_${visibility})
        set(tier repeats)
      endif()
      remora_test(suite.${suite}.${visibility} ${tier} ${cost} NEEDS suites ENV ${environment} REMORA_TIER=quick
        REMORA_VISIBILITY=${visibility} REMORA_LANE=-${suite}.${visibility} RUN test/beam/run.sh ${suite})
    endif()
  endforeach()
  if(full_only OR NOT releases STREQUAL none)
    math(EXPR cost "3 * ${cost}")
    remora_test(suite.${suite}.full full ${cost} NEEDS suites otp
      ENV ${environment} REMORA_TIER=full REMORA_LANE=-${suite}.full RUN test/beam/run.sh ${suite})
  endif()
endforeach()

set(on_posix NEEDS suites posix
  ENV REMORA_BEAMS=${PROJECT_SOURCE_DIR}/build/beam REMORA_BIN=${PROJECT_SOURCE_DIR}/build/posix/cnode/remora REMORA_TIER=quick)
remora_test(posix.entities full 60 ${on_posix} REMORA_CASE=graceful_changes REMORA_LANE=-posix RUN test/beam/run.sh entity_cluster)
remora_test(posix.owner_socket full 10 ${on_posix} REMORA_LANE=-posix.owner_socket RUN test/beam/run.sh owner_socket)

remora_test(harness.selection full 15 NEEDS suites ENV REMORA_BEAMS=${PROJECT_SOURCE_DIR}/build/beam RUN test/beam/selection.sh)
remora_test(harness.rebar3 full 90 COMPUTES LOCKS checkout RUN rebar3 ct --dir test/beam --suite shim_api_SUITE)

remora_test(otp.25 full 100 RUN test/otp/run.sh --short 25)
remora_test(otp.27 repeats 100 NEEDS otp RUN test/otp/run.sh --short 27)
remora_test(otp.29 full 100 NEEDS otp RUN test/otp/run.sh --short 29)
remora_test(otp.in_turn full 300 NEEDS otp ENV REMORA_LANE=-in_turn RUN test/support/in_turn.sh 25,27,29
  pg,distribution,erl_link,signal,monitor,process,node_container,erpc,rpc,global,erl_distribution -- test/otp/run.sh)
remora_test(otp.in_turn.ei full 20 ENV REMORA_LANE=-ei RUN test/support/in_turn.sh ei_connect,ei_accept -- test/otp/run.sh 25)
remora_test(otp.package_compiles full 20 COMPUTES NEEDS otp RUN test/support/package_compiles.sh build/otp27 build/otp29)

# ---- Fault injection ------------------------------------------------------------------------------------------------

# Each cluster runs with the default leases, so it takes four slots, and only one runs at a time. The seed plays a fixed number
# of rounds, so that a busy machine gets the same faults.
set(one_cluster COMPUTES LOCKS chaos NEEDS suites ENV REMORA_BEAMS=${PROJECT_SOURCE_DIR}/build/beam)
remora_test(chaos.checker full 35 ${one_cluster} RUN test/chaos/run.sh --self-test)
remora_test(chaos.seed full 60 ${one_cluster} RUN test/chaos/run.sh --seed 1 --rounds 3)
remora_test(chaos.seed.mixed full 60 ${one_cluster} RUN test/chaos/run.sh --seed 1 --rounds 3 --set visibility=mixed)
remora_test(chaos.seed.postgres full 60 ${one_cluster} RUN test/chaos/run.sh --seed 1 --rounds 3 --set arbiter=postgres)
remora_test(chaos.seed.hidden repeats 60 ${one_cluster} RUN test/chaos/run.sh --seed 1 --rounds 3 --set visibility=hidden)
# These faults need no tick, so the default net_ticktime keeps a busy machine from breaking connections.
remora_test(chaos.compare full 100 ${one_cluster}
  RUN test/chaos/run.sh --compare 1 --faults name_churn,one_reset,companion_kill,companion_reset --set net_ticktime=60)
remora_test(chaos.compare.in_turn full 70 ${one_cluster}
  RUN test/support/in_turn.sh storm,fast_storm,broken_link,partition,vm_kill,rolling,vm_pause,companion_stop --
    test/chaos/run.sh --compare 1 --modes visible,hidden --faults)
remora_test(chaos.deploys.automatic full 90 ${one_cluster}
  RUN test/chaos/run.sh --deploys 4 --set hosts=2 --set arbiter=automatic --set listing=kubernetes)
remora_test(chaos.deploys.lease full 120 ${one_cluster}
  RUN test/chaos/run.sh --deploys 2 --set hosts=2 --set arbiter=lease)
remora_test(chaos.deploys.postgres full 120 ${one_cluster}
  RUN test/chaos/run.sh --deploys 2 --set hosts=2 --set arbiter=postgres --set splits=0)
remora_test(chaos.deploys.voters full 90 ${one_cluster} RUN test/chaos/run.sh --deploys 4 --set splits=0)
remora_test(chaos.deploys.accounts full 60 ${one_cluster}
  RUN test/chaos/run.sh --deploys 1 --set arbiter=automatic --set accounts=100 --set splits=0)
file(GLOB scenarios CONFIGURE_DEPENDS chaos/scenarios/*.steps)
foreach(script ${scenarios})
  get_filename_component(scenario ${script} NAME_WE)
  remora_test(chaos.${scenario} full 70 ${one_cluster} RUN test/chaos/run.sh --script ${script})
endforeach()

# ---- Discovery against glibc and a real Kubernetes control plane -----------------------------------------------------

remora_test(discovery.resolver full 30 RUN test/discovery/run.sh resolver)
remora_test(discovery.kubernetes full 60 COMPUTES RUN test/discovery/run.sh kubernetes)

# ---- The package, its examples and the manual -----------------------------------------------------------------------

set(with_gleam NEEDS gleam ENV BEAMS=${PROJECT_SOURCE_DIR}/build/gleam/beams)
remora_test(gleam.package quick 75 LOCKS gleam_test RUN test/gleam/if_installed.sh test/gleam/run.sh)
remora_test(gleam.docs quick 120 ${with_gleam} LOCKS gleam_docs RUN test/gleam/if_installed.sh test/gleam/docs.sh)
remora_test(gleam.package.otp27 full 75 LOCKS gleam_test RUN test/gleam/on_otp27.sh test/gleam/run.sh)
remora_test(gleam.docs.otp27 full 120 ${with_gleam} LOCKS gleam_docs RUN test/gleam/on_otp27.sh test/gleam/docs.sh)
set(durable test/gleam/on_otp27.sh test/durable/run.sh)
remora_test(durable.memory quick 10 ${with_gleam} RUN test/gleam/if_installed.sh test/durable/run.sh memory)
remora_test(durable.memory.otp27 full 10 ${with_gleam} RUN ${durable} memory)
remora_test(durable.postgres full 45 ${with_gleam} RUN ${durable} postgres)
remora_test(durable.pgbouncer full 45 ${with_gleam} RUN ${durable} pgbouncer)
remora_test(durable.checker full 25 ${with_gleam} COMPUTES RUN ${durable} planted)
remora_test(durable.chaos full 90 ${with_gleam} COMPUTES RUN ${durable} chaos 6)
# The last fault, cut_off, judges by the clock, so it is left to `make chaos` and `make pog`.
remora_test(durable.operations full 150 ${with_gleam} COMPUTES RUN ${durable} operations 6)
remora_test(durable.rollback full 90 ${with_gleam} COMPUTES NEEDS last_release RUN ${durable} rollback)
remora_test(durable.recommended full 60 ${with_gleam} COMPUTES RUN ${durable} recommended)
remora_test(durable.deploys full 45 ${with_gleam} COMPUTES RUN ${durable} deploys 1)
remora_test(examples full 100 ${with_gleam} LOCKS checkout RUN test/support/examples.sh)
remora_test(production full 70 RUN test/package/production.sh)
remora_test(shipment full 70 RUN test/package/shipment.sh)
remora_test(local_node full 20 NEEDS suites RUN test/package/local_node.sh)
remora_test(api_reference full 15 COMPUTES RUN cnode/package/docs.sh build/docs)
remora_test(readme full 60 LOCKS checkout RUN test/support/readme.sh)
remora_test(demo.without_gleam full 20 ENV GLEAM= RUN test/support/run.sh)
remora_test(install.prefix full 30 COMPUTES LOCKS checkout RUN test/support/install.sh)
remora_test(install.native full 120 COMPUTES LOCKS checkout RUN test/package/native.sh)
remora_test(install.fetch_content full 150 COMPUTES RUN test/package/fetch_content.sh)
remora_test(install.archive full 150 COMPUTES RUN test/package/archive.sh)
remora_test(install.sources full 200 COMPUTES RUN test/package/sources.sh)
remora_test(install.hex full 150 COMPUTES NEEDS static RUN test/package/hex.sh)

# ---- Compatibility with the baseline --------------------------------------------------------------------------------

remora_test(compat.state quick 5 RUN test/compat/state.sh)
remora_test(compat.api full 15 COMPUTES RUN test/compat/api.sh)
remora_test(compat.api_breaks full 15 COMPUTES RUN test/compat/api_breaks.sh)
remora_test(compat.sidecar full 40 RUN test/compat/sidecar.sh)
remora_test(compat.cluster full 150 NEEDS suites last_release
  ENV REMORA_BEAMS=${PROJECT_SOURCE_DIR}/build/beam REMORA_LANE=-upgrade RUN test/beam/run.sh upgrade)
remora_test(compat.cluster.0.4 repeats 150 NEEDS suites release_0.4
  ENV REMORA_BEAMS=${PROJECT_SOURCE_DIR}/build/beam REMORA_RELEASE=e087d880 REMORA_LANE=-upgrade.0.4 RUN test/beam/run.sh upgrade)
remora_test(compat.headers full 30 COMPUTES LOCKS checkout RUN test/compat/headers.sh)
remora_test(compat.examples full 120 RUN test/compat/examples.sh)
remora_test(compat.native full 30 COMPUTES NEEDS suites LOCKS checkout ENV REMORA_BEAMS=${PROJECT_SOURCE_DIR}/build/beam
  RUN test/compat/native.sh)

# These tests compile the package again and again, to check how it is built and used. Without its SSA optimiser, Erlang's compiler
# takes a third less time. The suites, the Gleam tests and install.hex run optimised code.
set_property(TEST api_reference compat.api compat.api_breaks compat.examples demo.without_gleam examples harness.rebar3
  install.native install.sources production readme shipment APPEND PROPERTY ENVIRONMENT ERL_COMPILER_OPTIONS=no_ssa_opt)

# ---- Everything else ------------------------------------------------------------------------------------------------

remora_units(asan.unit full build/asan/test/unit NEEDS asan)
remora_test(cost.reconcile full 5 COMPUTES RUN test/bench/reconcile.sh)
remora_test(cost.instructions full 20 COMPUTES RUN test/bench/instructions.sh)
remora_test(cost.floors quick 2 RUN test/bench/judge_test.sh)
foreach(model election extension reading scope shard)
  remora_test(model.${model} full 300 COMPUTES ENV MODEL=${model} RUN test/model/run.sh)
endforeach()
remora_test(lint.findings full 90 COMPUTES RUN test/support/lint_findings.sh)
