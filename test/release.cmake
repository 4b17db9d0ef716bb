# The tests of `make release-check`. An interruption loses the tests that are running, so a long check is split into several.
# release/conditional.txt lists those that run only if certain files have changed since the last release.

# ---- Other builds ---------------------------------------------------------------------------------------------------

# The fuzzers, the units and the simulators share one build with sanitizers. A fuzzer begins with its whole corpus.
remora_test(setup.sanitized release 1200 BUILDS PROVIDES sanitized RUN test/release/build.sh fuzz sanitized)
remora_units(asan.unit release build/fuzz/test/unit NEEDS sanitized)
foreach(target ${fuzz_targets})
  remora_test(fuzz.${target} release 30 COMPUTES NEEDS sanitized LOCKS fuzz RUN test/fuzz/run.sh 30 ${target})
endforeach()

# This repeats the quick tests that depend most on the system, with a ctest of its own that uses the whole machine.
set(system_tests "^(unit\\..*|suite\\.(c_node|discovery|epmd|handshake|io|native|native_restart|orphan|owner_socket|pressure|program|service|shim|shim_guard|suspend|tls|vm_life))$")
set(posix ${PROJECT_SOURCE_DIR}/build/posix)
remora_test(setup.posix release 1000 BUILDS PROVIDES posix RUN test/release/build.sh posix all)
remora_test(posix release 100 ALONE NEEDS posix
  ENV REMORA_PRESET=posix REMORA_BIN=${posix}/cnode/remora REMORA_CALC=${posix}/test/examples/calc
  REMORA_TESTNODE=${posix}/test/support/testnode RUN test/support/test.sh --tests-regex ${system_tests})

# The linker fails for any symbol that neither a library nor the system defines.
remora_test(setup.macos release 100 PROVIDES macos RUN cnode/package/macos.sh)
remora_test(macos release 400 BUILDS NEEDS macos RUN test/release/build.sh macos remora_program calc lines double_remora)

# This is Debian 13's clang with its newest Boost. newcomer.trixie has its g++.
remora_test(portable.clang release 600 BUILDS RUN test/support/portable.sh trixie/clang++/1.88)

# ---- Models -----------------------------------------------------------------------------------------------------------

foreach(model election extension names reading scope shard)
  remora_test(model.${model} release 300 COMPUTES ENV MODEL=${model} RUN test/model/run.sh)
endforeach()

# ---- OTP's own suites -----------------------------------------------------------------------------------------------

foreach(otp 27 29)
  remora_test(setup.debian_otp${otp} release 1000 PROVIDES debian_otp RUN test/support/otp.sh --debian ${otp})
endforeach()
remora_test(otp.package_compiles.debian release 20 COMPUTES NEEDS debian_otp
  RUN test/support/package_compiles.sh build/debian/otp27 build/debian/otp29)

file(STRINGS otp/cases.txt otp_suites REGEX "^[a-z_]+_SUITE$")
list(TRANSFORM otp_suites REPLACE _SUITE "")
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS otp/cases.txt)
foreach(suite ${otp_suites})
  if(suite MATCHES ^ei_) # These install the library, which is built with the machine's own ei.
    remora_test(otp.25.${suite} release 20 LOCKS otp25 checkout RUN test/otp/run.sh 25 ${suite})
    continue()
  endif()
  set(releases 29)
  if(suite MATCHES "^(global|pg)$") # These protocols differ most between the releases.
    list(APPEND releases 25)
  endif()
  foreach(otp ${releases})
    remora_test(otp.${otp}.${suite} release 300 LOCKS otp${otp} ENV REMORA_LANE=-${suite} RUN test/otp/run.sh ${otp} ${suite})
  endforeach()
endforeach()

# ---- Faults and deploys ---------------------------------------------------------------------------------------------

remora_test(suite.election.new_seed release 130 NEEDS suites
  ENV ${beams} REMORA_SEED=random REMORA_CASE=random_faults REMORA_LANE=-election.new_seed RUN test/beam/run.sh election)

remora_chaos(workers.long release 400 --seed 1 --minutes 5 --set accounts=100)
foreach(visibility hidden mixed)
  remora_chaos(workers.${visibility} release 60 --seed 1 --rounds 3 --set visibility=${visibility})
endforeach()
remora_chaos(compare.all release 900 --compare 1 --faults single)
remora_chaos(survival.all release 1380 --compare 1 --faults survival)
file(GLOB scenarios CONFIGURE_DEPENDS chaos/scenarios/*.steps)
foreach(script ${scenarios})
  get_filename_component(scenario ${script} NAME_WE)
  remora_chaos(${scenario} release 70 --script ${script})
endforeach()

# Four deploys have each fault once. The tests share out the sizes, the two listings and the accounts among the arbiters.
set(deploys --deploys 4 --set listing=kubernetes)
remora_chaos(deploys.voters.5 release 150 --deploys 4 --set hosts=5 --set splits=0)
remora_chaos(deploys.automatic.2 release 150 ${deploys} --set hosts=2 --set arbiter=automatic)
remora_chaos(deploys.automatic.accounts release 200 --deploys 4 --set arbiter=automatic --set accounts=100)
remora_chaos(deploys.lease.1 release 150 ${deploys} --set hosts=1 --set arbiter=lease)
remora_chaos(deploys.lease.accounts release 200 --deploys 4 --set arbiter=lease --set accounts=100)
remora_chaos(deploys.postgres.3 release 200 ${deploys} --set hosts=3 --set arbiter=postgres)
remora_chaos(deploys.pgbouncer release 200 --deploys 4 --set hosts=2 --set arbiter=postgres --set pgbouncer=1)

remora_test(discovery.kubernetes release 60 COMPUTES RUN test/discovery/run.sh kubernetes)

# ---- Durable entities -----------------------------------------------------------------------------------------------

remora_test(durable.pgbouncer release 150 ${with_gleam} RUN ${durable} pgbouncer)
remora_test(durable.checker release 25 ${with_gleam} COMPUTES RUN ${durable} planted)
remora_test(durable.chaos.long release 270 ${with_gleam} COMPUTES RUN ${durable} chaos 18)
remora_test(durable.pooled release 90 ${with_gleam} COMPUTES RUN ${durable} pooled 6)
remora_test(durable.deploys release 150 ${with_gleam} COMPUTES RUN ${durable} deploys 4)
remora_test(durable.moves release 45 ${with_gleam} COMPUTES RUN ${durable} moves)
remora_test(durable.operations release 250 ${with_gleam} ALONE RUN ${durable} operations 10)

set(with_pog NEEDS gleam ENV ${gleam_beams} DURABLE_DRIVER=durable_pog)
remora_test(pog.postgres release 150 ${with_pog} RUN ${durable} postgres)
remora_test(pog.operations release 200 ${with_pog} ALONE RUN ${durable} operations 7)

# ---- The last release -------------------------------------------------------------------------------------------------

# The nodes of both releases share a cluster, and replace each other one by one in both directions.
remora_test(setup.last_release release 1100 BUILDS PROVIDES last_release RUN test/compat/release.sh)
remora_test(compat.cluster release 150 NEEDS suites last_release ENV ${beams} REMORA_LANE=-upgrade RUN test/beam/run.sh upgrade)
remora_test(compat.durable release 90 ${with_gleam} COMPUTES NEEDS last_release RUN ${durable} last_release)

remora_test(compat.api_breaks release 15 COMPUTES ${unoptimised} RUN test/compat/api_breaks.sh)
remora_test(compat.sidecar release 40 RUN test/compat/sidecar.sh)
remora_test(compat.production release 70 ${unoptimised} RUN test/package/production.sh test/compat/user_tree.sh)

# ---- Installation and guides ----------------------------------------------------------------------------------------

remora_test(production release 70 ${unoptimised} RUN test/package/production.sh)
remora_test(api_reference release 15 COMPUTES ${unoptimised} RUN cnode/package/docs.sh build/docs)
remora_test(demo.without_gleam release 20 ${unoptimised} GLEAM= RUN test/support/run.sh)
remora_test(harness.rebar3 release 90 COMPUTES ${unoptimised} LOCKS checkout RUN rebar3 ct --dir test/beam --suite shim_api_SUITE)
remora_test(install.prefix release 30 COMPUTES LOCKS checkout RUN test/support/install.sh)
remora_test(install.native release 120 COMPUTES ${unoptimised} LOCKS checkout RUN test/package/native.sh)
remora_test(install.fetch_content release 400 BUILDS RUN test/package/fetch_content.sh)
remora_test(install.archive release 400 BUILDS RUN test/package/archive.sh)
remora_test(install.sources release 400 COMPUTES ${unoptimised} RUN test/package/sources.sh)
# It compiles on all cores and then runs a cluster, which idle time would starve.
remora_test(newcomer.trixie release 600 ALONE RUN test/support/newcomer.sh trixie)
# CI may have only the stand-ins for Gleam's libraries.
remora_test(gleam.entities release 200 NEEDS suites otp ENV ${beams} REMORA_LANE=-gleam.entities
  RUN test/beam/run.sh entity_parity entity_delivery)

# ---- The static program and the packages ----------------------------------------------------------------------------

set(static build/programs/${CMAKE_HOST_SYSTEM_PROCESSOR}-linux)
remora_test(setup.static release 1100 BUILDS PROVIDES static RUN make -s static)
remora_test(static.anywhere release 60 NEEDS static RUN test/support/static.sh ${static})
remora_test(static.probes release 200 COMPUTES NEEDS static RUN test/support/probe_others.sh ${static})
remora_test(static.gleam.package release 75 NEEDS static ENV REMORA_BIN=${static} RUN test/gleam/on_otp27.sh test/gleam/run.sh)

# Other tests are running the static program, so it must not be replaced.
remora_test(setup.packages release 1000 BUILDS NEEDS static PROVIDES packages RUN make -s --assume-old=static package)
remora_test(package.hex release 300 COMPUTES NEEDS packages RUN test/package/run.sh build/package)
remora_test(package.arm64 release 200 COMPUTES NEEDS packages RUN test/package/arm64.sh build/package)
remora_test(package.deb release 300 COMPUTES LOCKS checkout RUN test/support/deb.sh)
remora_test(package.manifests release 20 RUN test/release/manifests.sh)
