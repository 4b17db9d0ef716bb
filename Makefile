# Thin names over CMake, ctest and Common Test. `make` builds priv/remora; `make help` lists the rest.
PREFIX ?= /usr/local
SECONDS_EACH ?= 60
SUITES ?=
SEED ?= 1
RUNS ?= 2000
MINUTES ?= 5
SIMS = cluster claims discovery election churn membership scopes shards
RECORD = test/release/record.txt
# These are not taken from the environment, where an unrelated variable would select no test.
T =
CASE =
EXCEPT =
TIER = quick
FILES =

.PHONY: all help deps build installable programs run test ci release-check retest configured test-list beam sim chaos compare bench fuzz lint fmt api docs reference install static static-arm64 package deb clean
# Ninja and ctest use every core, and two of them must not share a directory.
.NOTPARALLEL:
all: build

help:
	@echo "make                 priv/remora, a Release build; with REMORA_STATIC=1 it runs on any Linux"
	@echo "make run             a small cluster, shown step by step"
	@echo "make docs            the Gleam and Erlang API reference, in build/docs"
	@echo "make install         the program and the libraries, in PREFIX=/usr/local"
	@echo "make clean           removes build/ and priv/remora"
	@echo; echo "Three commands run every check:"
	@echo "make test            the quick tests; T=scope CASE=name selects some, and TIER=ci or release another tier"
	@echo "make ci              what CI runs at every commit, in under an hour; needs root"
	@echo "make release-check   all the others, in two hours or more; a second run resumes, and T=name repeats some; needs root"
	@echo; echo "While you work:"
	@echo "make test-list       the names of the tests in TIER=quick"
	@echo "make retest          the tests that failed last time"
	@echo "make fmt             formats the sources"
	@echo "make lint            the linters, on new files or FILES=..."
	@echo "make api             renews the API listing"
	@echo "make reference       regenerates priv/remora.toml, and the settings and metrics in the manual"
	@echo; echo "To search for faults, and to measure:"
	@echo "make sim             simulated clusters, SEED=1 RUNS=2000 SIMS=\"$(SIMS)\""
	@echo "make fuzz            each fuzz target for SECONDS_EACH=60"
	@echo "make chaos           random faults in a cluster of real VMs, SEED=1 MINUTES=5, and then compare; needs root"
	@echo "make compare         the same faults with plain OTP, visible and hidden companions, SEED=1 REPEATS=1 FAULTS=single|survival|a,b MODES=a,b"
	@echo "make bench           speed beside OTP and other peers; fails below a floor"
	@echo "make beam            whole suites with their output, SUITES=\"link call\""
	@echo; echo "Packages:"
	@echo "make static          a program for any Linux"
	@echo "make static-arm64    the same for 64-bit ARM"
	@echo "make package         the packages for Hex, in build/package"
	@echo "make deb             a Debian package, in build/deb"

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

# A target names what else it builds in with_program, so that Ninja keeps all cores busy.
with_program =
# A rename leaves a running program its file.
into_priv = mkdir -p priv && cp -f $(1) priv/remora.new && mv -f priv/remora.new priv/remora
ifeq ($(REMORA_STATIC),1)
build: static
	@$(call into_priv,build/static/cnode/remora)
else
# Huge pages save a compiler up to a tenth of its time.
build: build/release/build.ninja
	@GLIBC_TUNABLES=glibc.malloc.hugetlb=1 cmake --build build/release --target remora_bundled $(with_program)
	@$(call into_priv,build/release/cnode/bundled/remora)
endif

installable: with_program = installable
installable: build build/release/build.ninja
	@cmake --build build/release --target installable

programs: with_program = all
programs: build build/release/build.ninja
	@cmake --build build/release

run: with_program = calc
run: deps-run build build/release/build.ninja
	@cmake --build build/release --target calc
	@test/support/run.sh

needs_quick = deps-test
needs_ci = $(needs_quick) deps-full deps-lint
needs_release = $(needs_ci) deps-docs deps-model deps-package deps-deb deps-release
tier = $(if $(needs_$(TIER)),$(TIER),$(error TIER is "$(TIER)"; use quick, ci or release))

# T and CASE reach the shell unexpanded and as variables, so that a `$` or a quote in them keeps its meaning.
test release-check: export REMORA_TESTS := $(value T)
test release-check: export REMORA_CASE := $(value CASE)
test release-check: export REMORA_EXCEPT := $(value EXCEPT)
selection = $${REMORA_TESTS:+--tests-regex "$$REMORA_TESTS"} $${REMORA_EXCEPT:+--exclude-regex "$$REMORA_EXCEPT"}

test: $(needs_$(TIER)) programs
	@test/support/test.sh --label-regex $(tier) $(selection)

ci:
	@.ci/run

release-check:
	@python3 -B test/release/check.py "$(RECORD)" $(selection) --make $(needs_release) programs

retest: deps-test programs
	@test/support/test.sh --rerun-failed

configured: build/release/build.ninja
	@cmake --build build/release --target build.ninja > /dev/null

test-list: configured
	@ctest --test-dir build/release --show-only --label-regex $(tier) --fixture-exclude-any '.*' | sed -n 's/.*#[0-9]*: //p'

sim: programs
	@for name in $(SIMS); do \
	  case $$name in cluster) flags= ;; claims) flags="--only claims" ;; *) flags=--$$name ;; esac; \
	  build/release/test/sim $$flags --seed $(SEED) --runs $(RUNS) || exit 1; done

beam: deps-test deps-full programs
	@test/support/otp.sh 27 && test/support/otp.sh 29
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

bench: deps-test deps-full deps-bench programs
	@test/bench/run.sh

fuzz: deps-build deps-test deps-full
	@test/fuzz/run.sh $(SECONDS_EACH)

lint: deps-build deps-lint
	@test/support/lint.sh $(FILES)

api: build
	@test/compat/api.sh --write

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

package: deps-package static $(if $(filter aarch64,$(shell uname -m)),,static-arm64)
	@cnode/package/package.sh build/package build/programs/$$(uname -m)-linux \
	  $$(find build/programs -name '*-linux' ! -name "$$(uname -m)-linux")

deb: deps-deb installable
	@cnode/package/deb.sh build/deb

clean:
	@rm -rf build priv/remora CMakeUserPresets.json
