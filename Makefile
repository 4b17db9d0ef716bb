# Thin names over CMake, ctest and Common Test. `make` builds priv/remora; `make help` lists the rest.
PREFIX ?= /usr/local
SECONDS_EACH ?= 60
SUITES ?=
SEED ?= 1
RUNS ?= 2000
MINUTES ?= 5

.PHONY: docs reference all deps build installable programs run test test-full test-repeats retest test-list api model unit sim sim-discovery sim-election sim-membership sim-scopes beam chaos compare deploys otp-suites asan otp27 otp29 bench fuzz lint fmt clean install help static static-arm64 package deb real-gleam-libraries release-check portable posix test-posix macos
# Ninja and ctest use every core, and two of them must not share a directory.
.NOTPARALLEL:
all: build

help:
	@echo "make                 priv/remora, a Release build; with REMORA_STATIC=1 it runs on any Linux"
	@echo "make run             a small cluster, shown step by step"
	@echo "make test            the quick tier; T=scope CASE=name selects tests"
	@echo "make fmt             formats the sources"
	@echo "make lint            the linters, on new files or FILES=..."
	@echo "make docs            the Gleam and Erlang API reference, in build/docs"
	@echo "make install         the program and the libraries, in PREFIX=/usr/local"
	@echo "make clean           removes build/ and priv/remora"
	@echo; echo "More tests:"
	@echo "make test-full       all other tests that CI runs"
	@echo "make test-list       the names of the tests"
	@echo "make retest          the tests that failed last time"
	@echo "make test-repeats    more seeds of the simulators, and more combinations of OTP releases"
	@echo "make test-posix      the quick tier on the POSIX implementation"
	@echo "make unit            doctest units only"
	@echo "make beam            Common Test, SUITES=\"link call\""
	@echo "make otp27 otp29     newer OTPs beside the machine's own"
	@echo "make otp-suites      OTP's own test suites with native nodes as their peers, for most of an hour"
	@echo "make fuzz            each fuzz target for SECONDS_EACH=60"
	@echo "make bench           speed beside OTP and other peers; fails below a floor"
	@echo "make model           spin on the models of elections, scopes and shards, for a quarter of an hour"
	@echo "make portable        the units with the compilers and libraries of newer Debians; TOOLS=trixie/g++/1.83 is one"
	@echo "make macos           compiles and links for macOS, on Linux"
	@echo; echo "Faults:"
	@echo "make sim             simulated clusters, SEED=1 RUNS=2000; build/release/test/sim --seed N --trace shows one"
	@echo "make sim-discovery   the same of discovery: sources that fail and lie, nodes that die and return"
	@echo "make sim-election    the same of election: disks, clocks and links that fail, voters that change"
	@echo "make sim-scopes      the same of native scopes: connections that fail, companions that hang, die and return"
	@echo "make sim-membership  detection times, traffic and false deaths of membership, up to 10,000 members"
	@echo "make chaos           random faults in a cluster of real VMs, SEED=1 MINUTES=5, and then compare; needs root"
	@echo "make compare         the same faults with plain OTP, visible and hidden companions, SEED=1 REPEATS=1 FAULTS=a,b MODES=a,b"
	@echo "make deploys         a singleton and entities through rolling restarts of five VMs, ROUNDS=20; for over half an hour"
	@echo "make pog             durable entities through the adapter for pog, POG_DEPS=DIRECTORY; needs root"
	@echo; echo "Releases:"
	@echo "make api             adds new entries to the API listing"
	@echo "make reference       regenerates priv/remora.toml, and the settings and metrics in the manual"
	@echo "make static          a program for any Linux"
	@echo "make static-arm64    the same for 64-bit ARM"
	@echo "make package         the packages for Hex, in build/package"
	@echo "make deb             a Debian package, in build/deb"
	@echo "make release-check   tries all of these as users do; needs root"

# Each target installs what it needs, and no more: .ci/packages says what for. Where it cannot, the machine may have the
# same software from elsewhere, so the build goes on and CMake reports what is really missing.
deps:
	@.ci/deps
deps-%:
	@! command -v apt-get > /dev/null || .ci/deps $* || echo "remora: going on with what is installed" >&2

# Presets are kept in a dotfile; CMake looks for this name.
CMakeUserPresets.json:
	@printf '{"version": 6, "include": [".cmake/presets.json"]}\n' > $@

build/%/build.ninja: CMakeUserPresets.json | deps-build
	@cnode/package/configure.sh $*

# A rename leaves a running program its file.
into_priv = mkdir -p priv && cp -f $(1) priv/remora.new && mv -f priv/remora.new priv/remora
ifeq ($(REMORA_STATIC),1)
build: static
	@$(call into_priv,build/static/cnode/remora)
else
build: build/release/build.ninja
	@cmake --build build/release --target remora_bundled
	@$(call into_priv,build/release/cnode/bundled/remora)
endif

installable: build build/release/build.ninja
	@cmake --build build/release --target installable

programs: build build/release/build.ninja
	@cmake --build build/release

run: deps-run build build/release/build.ninja
	@cmake --build build/release --target calc
	@test/support/run.sh

# T and CASE reach the shell unexpanded and as variables, so that a `$` or a quote in them keeps its meaning.
test test-full test-repeats test-posix: export REMORA_TESTS := $(value T)
test test-full test-repeats test-posix: export REMORA_CASE := $(value CASE)
test test-full test-repeats test-posix: export REMORA_EXCEPT := $(value EXCEPT)
select_tests = test/support/test.sh $${REMORA_TESTS:+--tests-regex "$$REMORA_TESTS"} \
  $${REMORA_EXCEPT:+--exclude-regex "$$REMORA_EXCEPT"}

test: deps-test programs
	@$(select_tests) --label-regex quick

test-full: deps-test deps-full deps-lint deps-docs deps-deb deps-model programs
	@$(select_tests) --label-regex full

test-repeats: deps-test deps-full programs
	@$(select_tests) --label-regex repeats

posix: build/posix/build.ninja
	@cmake --build build/posix --target remora_program

test-posix: deps-test posix
	@cmake --build build/posix
	@REMORA_PRESET=posix REMORA_BIN="$(CURDIR)/build/posix/cnode/remora" REMORA_CALC="$(CURDIR)/build/posix/test/examples/calc" \
	  REMORA_TESTNODE="$(CURDIR)/build/posix/test/support/testnode" $(select_tests) --label-regex quick

retest: deps-test programs
	@test/support/test.sh --rerun-failed

test-list: build/release/build.ninja
	@cmake --build build/release --target build.ninja > /dev/null
	@for tier in quick full repeats; do echo "$$tier:"; \
	  ctest --test-dir build/release --show-only --label-regex $$tier --fixture-exclude-any '.*' | sed -n 's/.*#[0-9]*: /  /p'; done

unit: programs
	@build/release/test/unit

sim: programs sim-election
	@build/release/test/sim --seed $(SEED) --runs $(RUNS)
	@build/release/test/sim --only claims --seed $(SEED) --runs $(RUNS)
	@build/release/test/sim --shards --seed $(SEED) --runs $(RUNS)

sim-election: RUNS = 10000
sim-election: programs
	@build/release/test/sim --election --seed $(SEED) --runs $(RUNS)
	@build/release/test/sim --churn --seed $(SEED) --runs $(RUNS)

sim-discovery: programs
	@build/release/test/sim --discovery --seed $(SEED) --runs $(RUNS)

sim-membership: programs
	@build/release/test/sim --membership --table --seed $(SEED)

sim-scopes: RUNS = 10000
sim-scopes: programs
	@build/release/test/sim --scopes --seed $(SEED) --runs $(RUNS)

beam: programs otp27 otp29
	@test/beam/run.sh $(SUITES)

chaos: ARBITER = voters
chaos: VISIBILITY = visible
chaos: HOSTS = 3
chaos: PGBOUNCER = 0
chaos: deps-chaos build
	@test/chaos/run.sh --seed $(SEED) --minutes $(MINUTES) --set hosts=$(HOSTS) --set arbiter=$(ARBITER) --set visibility=$(VISIBILITY) --set accounts=100 \
	  --set pgbouncer=$(PGBOUNCER)
	@test/gleam/on_otp27.sh test/durable/run.sh chaos 18 $(SEED)
	@test/gleam/on_otp27.sh test/durable/run.sh pooled 6 $(SEED)
	@test/gleam/on_otp27.sh test/durable/run.sh operations 10 $(SEED)
	@$(MAKE) -s compare

compare: REPEATS = 1
compare: deps-chaos build
	@test/chaos/run.sh --compare $(SEED) --repeats $(REPEATS) $(if $(FAULTS),--faults $(FAULTS)) $(if $(MODES),--modes $(MODES))

deploys: ROUNDS = 20
deploys: deps-chaos build
	@test/chaos/run.sh --deploys $(ROUNDS) --set hosts=5 --set splits=0
	@for arbiter in automatic lease postgres; do for size in 1 2 3 5; do \
	  test/chaos/run.sh --deploys $(ROUNDS) --set hosts=$$size --set arbiter=$$arbiter --set listing=kubernetes || exit 1; done; done
	@for arbiter in automatic lease postgres; do test/chaos/run.sh --deploys $(ROUNDS) --set arbiter=$$arbiter --set accounts=100 || exit 1; done
	@test/chaos/run.sh --deploys 4 --set hosts=2 --set arbiter=postgres --set pgbouncer=1
	@test/gleam/on_otp27.sh test/durable/run.sh deploys $(ROUNDS)
	@test/gleam/on_otp27.sh test/durable/run.sh upgrade
	@test/gleam/on_otp27.sh test/durable/run.sh rollback
	@test/gleam/on_otp27.sh test/durable/run.sh moves

.PHONY: pog
pog: deps-chaos build
	@test -n "$(POG_DEPS)" || { echo "set POG_DEPS to a directory with pog 4.1, pgo 0.20 and their dependencies, each as NAME/ebin"; exit 1; }
	@test/gleam/on_otp27.sh test/gleam/build.sh
	@for mode in postgres pgbouncer "operations 7"; do \
	  BEAMS=$(CURDIR)/build/gleam/beams POG_DEPS=$(POG_DEPS) test/gleam/on_otp27.sh test/durable/run.sh $$mode || exit 1; done

otp-suites: programs otp27 otp29
	@failed=0; for otp in 25 27 29; do test/otp/run.sh $$otp || failed=1; done; exit $$failed

asan: deps-test deps-full build/asan/build.ninja
	@cmake --build build/asan --target sanitized

otp27 otp29: deps-test deps-full
	@test/support/otp.sh $(@:otp%=%) build/$@

bench: deps-test deps-full deps-bench programs
	@test/bench/run.sh

fuzz: deps-build deps-test deps-full
	@test/fuzz/run.sh $(SECONDS_EACH)

lint: deps-build deps-lint
	@test/support/lint.sh $(FILES)

model: deps-model
	@test/model/run.sh

api: build
	@test/compat/api.sh --add

docs: deps-docs
	@cnode/package/docs.sh build/docs

reference: deps-reference build
	@test/support/reference.sh

fmt: deps-lint
	@git ls-files '*.cpp' '*.hpp' | xargs clang-format -i
	@test/support/new_files.sh | grep '\.gleam$$' | xargs -r "$$(test/gleam/compiler.sh --required)" format

install: installable
	@cmake --install build/release --prefix $(PREFIX)

# Called as erl/src/companion/remora_install.erl calls them.
static: deps-build
	@cnode/package/libpq.sh
	@$(MAKE) -s build/static/build.ninja
	@cmake --build build/static --target remora_program
	@install -D build/static/cnode/remora build/programs/$$(uname -m)-linux
	@cnode/package/sbom.sh > build/programs/remora.spdx

static-arm64: deps-build deps-arm64
	@mkdir -p build
	@cnode/package/arm64.sh > build/arm64.log 2>&1 || { cat build/arm64.log; exit 1; }
	@$(MAKE) -s build/static-arm64/build.ninja
	@cmake --build build/static-arm64 --target remora_program
	@install -D build/static-arm64/cnode/remora build/programs/aarch64-linux

# The linker fails for any symbol that neither a library nor the system defines.
macos: deps-build
	@cnode/package/macos.sh
	@$(MAKE) -s build/macos/build.ninja
	@cmake --build build/macos --target remora_program calc lines double_remora

package: deps-package static $(if $(filter aarch64,$(shell uname -m)),,static-arm64)
	@cnode/package/package.sh build/package build/programs/$$(uname -m)-linux \
	  $$(find build/programs -name '*-linux' ! -name "$$(uname -m)-linux")

deb: deps-deb installable
	@cnode/package/deb.sh build/deb

real-gleam-libraries:
	@test/gleam/libraries.sh --real > /dev/null

release-check: real-gleam-libraries deps-release deps-test deps-full pog lint package deb programs otp27 otp29
	@test/support/test.sh --tests-regex '^(install\.|lint\.findings)'
	@test/support/release.sh

portable:
	@test/support/portable.sh $(TOOLS)

clean:
	@rm -rf build priv/remora CMakeUserPresets.json
