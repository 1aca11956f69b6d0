# Running and packaging
#   make run              Starts one node that scrapes itself, at http://localhost:9090. LISTEN=:9090 lets other hosts reach it.
#   make demo             Starts three nodes on this machine that scrape each other. Both print their notifications, which needs Python 3.
#                         They use the debug build that the tests use, which is not for production.
#   make demo REGIONS=2   Starts two clusters of one node each, and a view of both.
#   make release          Builds the binary to deploy, and a separate file of debug symbols, in target/dist.
#   make packages         Builds a release archive, a .deb and an .rpm in target/dist/packages. ARCH=arm64 cross-compiles.
#   make image            Builds the container image. ARCH=arm64 cross-compiles.
#   make dist             Builds all files of a release in target/dist/packages: the packages, the image, the Helm chart and checksums.
#
# Everyday checks
#   make test             Installs the test tools that it can, which as root includes Debian packages. Then runs test-unit and
#                         test-features, and lists the tests that were skipped because an input is missing.
#                         PHAROS_REQUIRE_PEERS=1 makes each skip a failure.
#   make test-unit        Runs the unit tests of all libraries, with SEEDS (10) seeds for each simulation.
#   make test-features    Runs one test of real nodes for each main feature. tests/main-features.txt lists them.
#   make test-all         Runs test, verify and test-rest. make test-build only builds their programs.
#   make verify           Checks formatting, lints, doc comments, the fuzz targets, the dependencies between crates and the manual.
#   make test-rest        Runs the tests that test and verify leave out.
#   make test-regressions Reproduces the faults that were reported against releases, from outside the debug binary or PHAROS=FILE.
#   make t CRATE=storage  Runs the tests of one crate. ONLY=compact selects the tests that have this word in their names.
#   make quick CRATE=storage   Runs its unit tests without the slow ones.
#   make test-node        Runs the tests of real nodes in tests/node. ONLY selects among them.
#   make fix              Formats the code and applies clippy's fixes.
#   make reference        Regenerates the manual's pages of flags, routes and metrics from the code, and its tables of differences.
#   make peers            Installs the tools for make test. make peers-all adds those for check-deploy and jepsen, and peers-long the rest.
#
# Tests that read the data of other projects are skipped unless these variables name its folders:
#   PHAROS_PROMETHEUS     The source tree of Prometheus 3.17, for its configuration files, rule files and rule tests.
#   PHAROS_ALERTMANAGER   The source tree of Alertmanager 0.35, for its configuration files.
#   PHAROS_KUBE_PROMETHEUS   The manifests of kube-prometheus, for its rules and dashboards.
#   PHAROS_PROMQLTEST     The PromQL test scripts of Prometheus 3.17.
#   PHAROS_SCRAPES        Recorded scrapes of real exporters.
#
# Longer checks
#   make test-long RELEASED=FILE      Runs test-all with 300 seeds and the long tests, then simulate-rules, test-upgrade, test-kubernetes,
#                         test-compat, test-soak, jepsen-short and jepsen-disasters. The last four use a release build and time bounds, so the machine must be idle.
#                         PARTS="test-unit test-rest" runs only these goals, with the same settings.
#   make test-upgrade RELEASED=FILE   Upgrades a cluster under load, node by node, from FILE, the binary of the previous release, to this version.
#   make test-kubernetes RELEASED=FILE   Installs, upgrades, drains and scales the Helm chart on three kubelets in throwaway namespaces,
#                         which needs root. FILE is the binary of COMMIT (b7aed4fe). PHAROS=FILE uses a binary that is already built.
#   make test-compat      Runs the load tests and the comparisons with peers in tests/compat. ONLY="ha_pair jdbc" selects among them.
#                         PHAROS=FILE uses a release build that already exists.
#   make upstream PROMETHEUS=DIR ALERTMANAGER=DIR   Compares the debug binary, or PHAROS=FILE, with these complete source trees, and
#                         fails for each difference that tests/upstream/differences.toml lacks or lists in vain.
#   make test-soak        Runs random queries on a release build with little memory for ten minutes, and checks their results and its memory.
#   make check-deploy     Installs the packages and the image in throwaway namespaces, which needs root, and validates the Helm chart.
#                         PHAROS=FILE uses a binary that is already built.
#   make simulate         Runs SEEDS (300) clusters on simulated time and the model of the controller, in up to five minutes.
#                         SEED=7 runs one cluster and prints its events.
#   make simulate-alerts  Simulates alerts and notifications, with the same variables. FROM=1000 SEEDS=500 starts at seed 1000.
#   make simulate-nodes   Simulates whole nodes through writes, growth, restores and faults, with the same variables. A failure prints
#                         the shortest history that still fails. OPTIMIZED=1 needs another build, which pays from about 2,000 seeds on.
#   make simulate-rules   Simulates scraping, rules and notifications under faults, with the same variables, and compares the pages with
#                         those of a node without faults. A failure prints its timeline. 300 seeds take an hour of CPU.
#   make simulate-scale   Counts the calls per write and per query in a simulated cluster of NODES (100) nodes.
#   make differential     Compares random PromQL queries with a simple evaluator and with Prometheus, for one minute.
#   make fuzz             Runs each fuzz target for one minute.
#   make jepsen-short     Injects faults into three real nodes and checks what clients saw.
#   make jepsen-disasters Destroys disks, and recovers from each disaster as the manual says.
#   make jepsen           Does both for about 90 minutes. With PROGRAMS=target/debug RATE=60, all three use the debug build of test-build.
#   make jepsen-bugs      Plants known bugs in a copy of the tree and checks that the harness finds them. This takes hours.
#   make bench            Runs the micro-benchmarks.
#   make versus           Benchmarks Pharos beside the peers that are installed. docs/performance.md names its inputs.

CARGO ?= cargo
LISTEN ?= 127.0.0.1:9090
# The binary reports this revision, which tells two builds of one version apart.
REVISION ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
FUZZ_SECONDS ?= 60
DIFFERENTIAL_SECONDS ?= 60
TARGET := $(or $(CARGO_TARGET_DIR),target)
# Cross-compiling for arm64 needs `rustup target add aarch64-unknown-linux-gnu` and Debian's gcc-aarch64-linux-gnu.
ifeq ($(ARCH),arm64)
export CARGO_BUILD_TARGET := aarch64-unknown-linux-gnu
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER := aarch64-linux-gnu-gcc
# The allocator has to know the largest page that a kernel may have.
export JEMALLOC_SYS_WITH_LG_PAGE := 16
export SYSROOT := /usr/aarch64-linux-gnu
# This native binary writes the manual pages and shell completions.
export RUNS := $(TARGET)/dist/pharos
export EMULATOR := qemu-aarch64
OBJCOPY := aarch64-linux-gnu-objcopy
endif
BUILT := $(TARGET)/$(CARGO_BUILD_TARGET:%=%/)release
DIST := $(TARGET)/$(CARGO_BUILD_TARGET:%=%/)dist
DEBUG_PHAROS := $(TARGET)/debug/pharos
OBJCOPY ?= objcopy
# tests/peers.sh installs the test tools that are not Debian packages into this folder.
export PEERS ?= $(abspath $(TARGET))/peers
export PYTHON ?= $(PEERS)/venv/bin/python
export PATH := $(PATH):$(PEERS)/bin:$(PEERS)/venv/bin
# Huge pages spare the compiler page faults, which are slow in virtual machines. Pharos does not read this variable.
export MALLOC_CONF ?= thp:always,metadata_thp:always
# All debug builds share their compiled crates. That needs the same features, which depend on the selected packages and on whether
# dev-dependencies are active. Commands therefore select `--workspace`, or `-p pharos`, whose dev-dependencies enable the same features.

.PHONY: run demo debug release packages image dist check-deploy test test-long test-all test-unit test-features test-rest test-build test-node test-upgrade test-kubernetes test-compat test-soak test-regressions verify t quick fix reference upstream peers peers-all peers-long bench versus fuzz differential simulate simulate-nodes simulate-rules simulate-scale simulate-alerts jepsen jepsen-short jepsen-disasters jepsen-bugs
.PHONY: lint-crates test-programs test-features-node test-features-regressions test-rest-unit test-rest-integration test-rest-regressions

DEBUG_NOTICE = This is the debug build, which is several times slower. Deploy the binary that `make release` builds.
run: debug
	@echo '$(DEBUG_NOTICE)'
	python3 deploy/webhook.py $$$$ & exec $(DEBUG_PHAROS) server --config.file=deploy/prometheus.yml \
		--alertmanager.config.file=deploy/alertmanager.yml --alerts.history --query.record-usage --storage.path=./data --web.listen-address=$(LISTEN)

demo: debug
	@echo '$(DEBUG_NOTICE)'
	PHAROS=$(abspath $(DEBUG_PHAROS)) deploy/$(if $(filter 2,$(REGIONS)),demo-regions,demo).sh

# The small example activates the dev-dependencies, which makes this the binary that the tests run.
debug:
	$(CARGO) build --workspace --bin pharos --example kubernetes

# Backtraces have function names and line numbers if pharos.debug is beside the binary.
release:
	PHAROS_REVISION=$(REVISION) $(CARGO) build --release --workspace --bin pharos
	mkdir -p $(DIST)
	$(OBJCOPY) --only-keep-debug $(BUILT)/pharos $(DIST)/pharos.debug
	$(OBJCOPY) --strip-all --add-gnu-debuglink=$(DIST)/pharos.debug $(BUILT)/pharos $(DIST)/pharos

packages: release
	PHAROS=$(DIST)/pharos OUT=$(DIST)/packages deploy/package/build.sh

image: release
	PHAROS=$(DIST)/pharos deploy/image/build.sh

dist: $(if $(PHAROS),,release)
	PHAROS=$(or $(PHAROS),$(DIST)/pharos) OUT=$(DIST)/packages deploy/dist.sh

check-deploy: $(if $(PHAROS),,release)
	PHAROS=$(or $(PHAROS),$(DIST)/pharos) deploy/check.sh
	deploy/helm/check.sh

test: peers
	@tests/run.sh test-unit test-features

# CI runs some parts earlier, and names them in EXCEPT.
REST_TESTS = test-rest-unit test-rest-integration test-rest-regressions
test-all:
	@tests/run.sh $(filter-out $(EXCEPT),test verify $(REST_TESTS))

test-long: peers-long
	@SEEDS=$(or $(SEEDS),300) PHAROS_LONG_TESTS=1 AT_ONCE=1 PHAROS_RELEASED=$(abspath $(RELEASED)) \
		tests/run.sh $(or $(PARTS),test-all simulate-rules test-upgrade test-kubernetes test-compat test-soak jepsen-short jepsen-disasters)

# These tests run neither `versus` nor the other examples, so only the lints check them.
TEST_PROGRAMS = --bin pharos --bin jepsen --example kubernetes
test-programs:
	$(CARGO) build --workspace $(TEST_PROGRAMS)

test-build:
	$(CARGO) build --workspace --tests $(TEST_PROGRAMS)

# Only test-long sets PHAROS_LONG_TESTS. It adds these tests and the regressions that are marked `long`, and gives some tests more seeds.
LONG_TESTS = $(if $(PHAROS_LONG_TESTS),,$(shell grep '^[a-z]' tests/long-tests.txt))
# test-rest runs the unit tests that have one of these words in their names, because they are exhaustive.
SLOW_UNIT_TESTS = _at_any_byte_
# The seeds of test-long would make this test exceed the time limit of cargo-nextest, so simulate-rules runs them.
RULE_SIMULATION = alerts_match_an_undisturbed_node
FEATURE_NODE_TESTS = $(shell grep '^[a-z_]*::' tests/main-features.txt)
FEATURE_REGRESSIONS = $(shell grep '^test_' tests/main-features.txt | paste -s | sed 's/\t/ or /g')
# The names of the integration tests of the crate in the folder $(1).
integration_tests = $(patsubst $(1)tests/%.rs,%,$(subst /main.rs,.rs,$(wildcard $(1)tests/*.rs $(1)tests/*/main.rs)))
INTEGRATION_TESTS = $(sort $(foreach folder,$(dir $(wildcard Cargo.toml */Cargo.toml */*/Cargo.toml)),$(call integration_tests,$(folder))))
VERIFY_TESTS = arrows docs
WORKSPACE_TEST = PHAROS_SIM_SEEDS=$(or $(SEEDS),10) tests/cargo-test.sh --workspace
REGRESSIONS = PHAROS=$(or $(PHAROS),$(DEBUG_PHAROS)) tests/regressions/run.sh $(if $(PHAROS_LONG_TESTS),,-m 'not long')

test-unit:
	@$(WORKSPACE_TEST) --lib -- $(patsubst %,--skip %,$(SLOW_UNIT_TESTS) $(LONG_TESTS) $(if $(PHAROS_LONG_TESTS),$(RULE_SIMULATION)))

test-features:
	@tests/run.sh test-features-node test-features-regressions

test-features-node:
	@$(WORKSPACE_TEST) --test node -- $(FEATURE_NODE_TESTS)

test-features-regressions: $(if $(PHAROS),,debug)
	@$(REGRESSIONS) -k '$(FEATURE_REGRESSIONS)'

test-rest:
	@tests/run.sh $(REST_TESTS)

test-rest-unit:
	@$(WORKSPACE_TEST) --lib -- $(SLOW_UNIT_TESTS) $(LONG_TESTS:%=--skip %)

test-rest-integration:
	@$(WORKSPACE_TEST) --bins $(patsubst %,--test %,$(filter-out $(VERIFY_TESTS) upgrade,$(INTEGRATION_TESTS))) \
		-- $(patsubst %,--skip %,$(FEATURE_NODE_TESTS) $(LONG_TESTS))

test-rest-regressions: $(if $(PHAROS),,debug)
	@$(REGRESSIONS) -k 'not ($(FEATURE_REGRESSIONS))'

test-node:
	tests/cargo-test.sh --workspace --test node -- $(or $(ONLY),$(LONG_TESTS:%=--skip %))

test-upgrade:
ifeq ($(RELEASED),)
	@. tests/skip.sh && record_skip "the rolling upgrade" "RELEASED is not set to the pharos binary of the previous release"
else
	$(if $(wildcard $(RELEASED)),,$(error RELEASED is set to $(RELEASED), which does not exist))
	PHAROS_RELEASED=$(abspath $(RELEASED)) $(CARGO) test --workspace --test upgrade -- --nocapture
	PHAROS_RELEASED=$(abspath $(RELEASED)) PHAROS=$(abspath $(DEBUG_PHAROS)) PYTHONPATH=tests/regressions:tests/compat \
		$(PYTHON) -B -m pytest -p no:cacheprovider --quiet -o markers=long tests/upgrade
	$(PYTHON) -B tests/compat/released_data.py $(abspath $(RELEASED)) $(abspath $(DEBUG_PHAROS))
endif

test-kubernetes: $(if $(PHAROS),,release)
	PHAROS=$(or $(PHAROS),$(DIST)/pharos) RELEASED=$(RELEASED) OUT=$(TARGET)/kubernetes tests/kubernetes/run.sh

test-compat: $(if $(PHAROS),,release)
	PHAROS=$(or $(PHAROS),$(DIST)/pharos) tests/compat/run.sh $(ONLY)

test-soak:
	$(CARGO) build --release --workspace --bin pharos --bin versus
	$(TARGET)/release/versus --parts soak

test-regressions: $(if $(PHAROS),,debug)
	$(REGRESSIONS)

# This runs clippy and rustdoc. It shares the tests' build folder, but has its own target folder so that no program is replaced.
LINT = RUSTC_WORKSPACE_WRAPPER=$(abspath tests/lint-crate.sh) CARGO_BUILD_BUILD_DIR=$(abspath $(TARGET)) \
	$(CARGO) build --keep-going --target-dir $(TARGET)/lint --workspace --features pharos-fuzz/targets
# `--all-targets` leaves out the upgrade test, because it has `test = false`.
lint-crates:
	$(LINT) --all-targets
	$(LINT) --test upgrade

verify: lint-crates
	$(CARGO) fmt --all --check
	tests/lint.sh
	$(CARGO) test --no-fail-fast --workspace $(VERIFY_TESTS:%=--test %)

# The root package is selected only for its features. It has no library, so none of its tests is built or run.
CRATE_LIB = -p pharos -p pharos-$(or $(CRATE),$(error set CRATE to the name of a crate without `pharos-`, such as storage)) --lib
CRATE_FOLDER = $(dir $(shell grep -lx 'name = "pharos-$(CRATE)"' */Cargo.toml */*/Cargo.toml))
CRATE_TESTS = $(call integration_tests,$(CRATE_FOLDER))
t:
	tests/cargo-test.sh $(CRATE_LIB) $(CRATE_TESTS:%=--test %) -- $(ONLY)

# The slow tests simulate clusters, check random histories, sweep over crash points or start real servers. Only `make quick` omits them.
LONG_cluster := controller::model simulation:: ::many:: member::tests placement::tests
LONG_alertmanager := simulation::
LONG_storage := random_histories a_crash_ seaweed tests::size tests::model two_leaders an_old_leader memory_does_not_grow
quick:
	tests/cargo-test.sh $(CRATE_LIB) -- $(or $(ONLY),$(LONG_$(CRATE):%=--skip %))

fix:
	$(CARGO) clippy --fix --allow-dirty --workspace --all-targets --features pharos-fuzz/targets
	$(CARGO) fmt --all

reference:
	python3 -B tests/upstream/accepted_differences.py --write
	PHAROS_WRITE_PAGES=1 $(CARGO) test -p pharos -p pharos-node --lib --test docs --test node -- reference_of_

upstream: $(if $(PHAROS),,debug)
	$(if $(and $(PROMETHEUS),$(ALERTMANAGER)),,$(error set PROMETHEUS and ALERTMANAGER to their source trees))
	PYTHONPATH=tests/compat python3 -B tests/upstream/compare_upstream.py $(or $(PHAROS),$(DEBUG_PHAROS)) $(PROMETHEUS) $(ALERTMANAGER)
	python3 -B tests/upstream/accepted_differences.py

peers:
	@tests/peers.sh

peers-all:
	@tests/peers.sh --all

peers-long:
	@tests/peers.sh --long

bench:
	$(CARGO) bench --workspace --bench '*'

versus:
	$(CARGO) build --release --workspace --bin pharos --bin versus
	$(TARGET)/release/versus --dashboard-sealed
	$(TARGET)/release/versus --parts dashboards --dashboard-rounds 40 --dashboard-request-samples 500
	$(TARGET)/release/versus --parts dashboards --dashboard-rounds 20 --dashboard-hosts 2000
	$(TARGET)/release/versus --parts kube-prometheus --dashboard-sealed
	$(TARGET)/release/versus --parts kube-prometheus --dashboard-sealed --kube-pods 15000 --kube-turns 3

fuzz:
	tests/fuzz/run.sh $(FUZZ_SECONDS)

differential:
	PHAROS_DIFFERENTIAL_SECS=$(DIFFERENTIAL_SECONDS) $(CARGO) test --workspace --test differential

simulate:
	PHAROS_SIM_SEEDS=$(or $(SEEDS),300) $(if $(SEED),PHAROS_SIM_SEED=$(SEED)) $(CARGO) test -p pharos -p pharos-cluster --lib -- --nocapture \
		simulation $(if $(SEED),,controller::model)

simulate-nodes simulate-rules:
	PHAROS_SIM_SEEDS=$(or $(SEEDS),300) PHAROS_SIM_FIRST=$(or $(FROM),1) $(if $(SEED),PHAROS_SIM_SEED=$(SEED)) \
		$(CARGO) $(if $(OPTIMIZED),--config tests/simulation/optimized.toml) \
		test -p pharos -p pharos-simulation --lib -- --nocapture \
		$(if $(filter simulate-rules,$@),$(RULE_SIMULATION),nodes_keep_their_promises)

simulate-scale:
	PHAROS_SIM_NODES=$(or $(NODES),100) $(CARGO) test -p pharos -p pharos-cluster --lib -- --nocapture simulation::scale

simulate-alerts:
	PHAROS_SIM_SEEDS=$(or $(SEEDS),300) PHAROS_SIM_FROM=$(or $(FROM),0) $(if $(SEED),PHAROS_SIM_SEED=$(SEED)) \
		$(CARGO) test -p pharos -p pharos-alertmanager --lib -- --nocapture simulation

jepsen jepsen-short jepsen-disasters:
	$(if $(PROGRAMS),,$(CARGO) build --release --workspace --bin pharos --bin jepsen)
	PHAROS=$(or $(PROGRAMS),$(TARGET)/release)/pharos JEPSEN=$(or $(PROGRAMS),$(TARGET)/release)/jepsen OUT=$(TARGET)/jepsen \
		jepsen/run.sh $(if $(filter jepsen,$@),long,$(@:jepsen-%=%))

jepsen-bugs:
	$(CARGO) run --release --workspace --bin jepsen -- bugs --work=$(TARGET)/jepsen-bugs
