# Running and packaging
#   make run              Starts one node that scrapes itself, at http://localhost:9090.
#   make demo             Starts three nodes on this machine that scrape each other. Both print their notifications, which needs Python 3.
#   make release          Builds the stripped binary and a separate file of debug symbols in target/dist.
#   make packages         Builds a release archive, a .deb and an .rpm in target/dist/packages. ARCH=arm64 cross-compiles.
#   make image            Builds the container image. ARCH=arm64 cross-compiles.
#
# Everyday checks
#   make test             Installs the test tools that it can, then runs verify, test-workspace and test-cluster. It ends with a list of
#                         the tests that were skipped because an input is missing. PHAROS_REQUIRE_PEERS=1 makes each skip a failure.
#   make verify           Checks formatting, lints, doc comments, the fuzz targets, the dependencies between crates and the manual.
#   make test-workspace   Runs the tests of all crates except pharos-cluster. make test-build only builds them.
#   make test-cluster     Runs the tests of pharos-cluster in an optimized build, including those of make simulate.
#   make t CRATE=storage  Runs the tests of one crate. ONLY=compact selects the tests that have this word in their names.
#   make quick CRATE=storage   Does the same without the slow tests.
#   make fix              Formats the code and applies clippy's fixes.
#   make reference        Regenerates the manual's pages of flags, routes and metrics from the code.
#   make peers            Installs the tools for make test. make peers-all adds those for check-deploy and jepsen.
#
# Tests that read the data of other projects are skipped unless these variables name its folders:
#   PHAROS_PROMETHEUS     The source tree of Prometheus 3.14, for its configuration files, rule files and rule tests.
#   PHAROS_ALERTMANAGER   The source tree of Alertmanager 0.34, for its configuration files.
#   PHAROS_PROMQLTEST     The PromQL test scripts of Prometheus 3.14.
#   PHAROS_SCRAPES        Recorded scrapes of real exporters.
#
# Longer checks
#   make test-upgrade RELEASED=FILE   Upgrades a cluster under load, node by node, from the released binary FILE to this version.
#   make test-regressions PHAROS=FILE Reproduces the faults that were reported against releases, from outside the binary FILE.
#   make check-deploy     Installs the packages and the image in throwaway namespaces, which needs root, and validates the Helm chart.
#                         PHAROS=FILE uses a binary that is already built.
#   make simulate         Runs SEEDS (300) clusters on simulated time and the model of the controller, in up to five minutes.
#                         SEED=7 runs one cluster and prints its events.
#   make simulate-alerts  Simulates alerts and notifications, with the same variables. FROM=1000 SEEDS=500 starts at seed 1000.
#   make simulate-scale   Counts the calls per write and per query in a simulated cluster of NODES (100) nodes.
#   make differential     Compares random PromQL queries with a simple evaluator and with Prometheus, for one minute.
#   make fuzz             Runs each fuzz target for one minute.
#   make jepsen-short     Injects faults into three real nodes and checks what clients saw, in about ten minutes.
#   make jepsen           Does the same for about 90 minutes. With PROGRAMS=target/debug RATE=60, both use the debug build of test-build.
#   make jepsen-bugs      Plants known bugs in a copy of the tree and checks that the harness finds them. This takes hours.
#   make bench            Runs the micro-benchmarks.
#   make versus           Benchmarks Pharos beside the peers that are installed.

CARGO ?= cargo
LISTEN ?= 0.0.0.0:9090
# The binary reports this revision, which tells two builds of one version apart.
REVISION ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
FUZZ_SECONDS ?= 60
DIFFERENTIAL_SECONDS ?= 60
SEEDS ?= 300
# Tests of real nodes spend much of their time waiting, so one more test runs than there are cores.
export RUST_TEST_THREADS ?= $(shell expr $$(nproc) + 1)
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
OBJCOPY ?= objcopy
# tests/peers.sh installs the test tools that are not Debian packages into this folder.
export PEERS ?= $(abspath $(TARGET))/peers
export PYTHON ?= $(PEERS)/venv/bin/python
export PATH := $(PATH):$(PEERS)/bin:$(PEERS)/venv/bin
# Commands use `--workspace`, because another selection of packages changes features and rebuilds DataFusion.

.PHONY: run demo release packages image check-deploy test test-build test-workspace test-cluster test-upgrade test-regressions verify t quick fix reference peers peers-all bench versus fuzz differential simulate simulate-build simulate-scale simulate-alerts jepsen jepsen-short jepsen-bugs

run: release
	python3 deploy/webhook.py $$$$ & exec $(DIST)/pharos server --config.file=deploy/prometheus.yml \
		--alertmanager.config.file=deploy/alertmanager.yml --alerts.history --storage.path=./data --web.listen-address=$(LISTEN)

demo: release
	PHAROS=$(abspath $(DIST))/pharos deploy/demo.sh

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

check-deploy: $(if $(PHAROS),,release)
	PHAROS=$(or $(PHAROS),$(DIST)/pharos) deploy/check.sh
	deploy/helm/check.sh

test: export PHAROS_SKIP_LOG ?= $(abspath $(TARGET))/skipped-tests.log
test: peers
	@mkdir -p $(TARGET) && : >$(PHAROS_SKIP_LOG)
	@tests/run.sh
	@. tests/skip.sh && print_skips

# Most tests of pharos-cluster simulate clusters, which is ten times slower in a debug build. test-cluster runs them.
DEBUG_TESTED = --workspace --exclude pharos-cluster
test-build:
	$(CARGO) build $(DEBUG_TESTED) --bins --tests --examples

test-workspace:
	$(CARGO) test $(DEBUG_TESTED) --no-fail-fast

test-cluster:
	PHAROS_SIM_SEEDS=$(SEEDS) $(SIMULATION_TEST) -p pharos-cluster

test-upgrade:
	$(if $(wildcard $(RELEASED)),,$(error set RELEASED to the pharos binary of an earlier release))
	PHAROS_RELEASED=$(abspath $(RELEASED)) $(CARGO) test --workspace --test upgrade -- --nocapture

test-regressions: peers
	$(if $(wildcard $(PHAROS)),,$(error set PHAROS to a pharos binary))
	PHAROS=$(abspath $(PHAROS)) $(PYTHON) -m pytest -p no:cacheprovider tests/regressions

# This runs clippy and rustdoc. It shares the tests' build folder, but has its own target folder so that no program is replaced.
LINT = RUSTC_WORKSPACE_WRAPPER=$(abspath tests/lint-crate.sh) CARGO_BUILD_BUILD_DIR=$(abspath $(TARGET)) \
	$(CARGO) build --target-dir $(TARGET)/lint --workspace --features pharos-fuzz/targets
# `--all-targets` leaves out the upgrade test, because it has `test = false`.
verify:
	$(CARGO) fmt --all --check
	tests/lint.sh
	$(LINT) --all-targets
	$(LINT) --test upgrade
	$(CARGO) test --workspace --test arrows --test docs

t:
	$(CARGO) test -p pharos-$(CRATE) -- $(ONLY)

# The slow tests simulate clusters, check random histories, sweep over crash points or start real servers. Only `make quick` omits them.
LONG_cluster := controller::model simulation:: ::many:: member::tests placement::tests
LONG_alertmanager := simulation::
LONG_storage := random_histories a_crash_ seaweed tests::size tests::model two_leaders an_old_leader memory_does_not_grow
quick:
	$(CARGO) test -p pharos-$(CRATE) --lib -- $(or $(ONLY),$(LONG_$(CRATE):%=--skip %))

fix:
	$(CARGO) clippy --fix --allow-dirty --workspace --all-targets --features pharos-fuzz/targets
	$(CARGO) fmt --all

reference:
	PHAROS_WRITE_PAGES=1 $(CARGO) test --workspace --bin pharos --test docs --test node -- reference

peers:
	@tests/peers.sh

peers-all:
	@tests/peers.sh --all

bench:
	$(CARGO) bench --workspace --bench '*'

versus:
	$(CARGO) build --release --workspace --bin pharos --bin versus
	$(TARGET)/release/versus --dashboard-sealed
	$(TARGET)/release/versus --parts dashboards --dashboard-rounds 40 --dashboard-request-samples 500
	$(TARGET)/release/versus --parts dashboards --dashboard-rounds 20 --dashboard-hosts 2000

fuzz:
	tests/fuzz/run.sh $(FUZZ_SECONDS)

differential:
	PHAROS_DIFFERENTIAL_SECS=$(DIFFERENTIAL_SECONDS) $(CARGO) test --workspace --test differential

# With `tokio_unstable` a seed determines the whole run. The flag rebuilds every user of tokio, so the build has its own folder.
SIMULATION_TEST = RUSTFLAGS="--cfg tokio_unstable" $(CARGO) test --profile simulation --target-dir $(TARGET)/simulation --lib
simulate:
	PHAROS_SIM_SEEDS=$(SEEDS) $(if $(SEED),PHAROS_SIM_SEED=$(SEED)) $(SIMULATION_TEST) -p pharos-cluster -- --nocapture \
		simulation $(if $(SEED),,controller::model)

simulate-build:
	$(SIMULATION_TEST) -p pharos-cluster --no-run

simulate-scale:
	PHAROS_SIM_NODES=$(or $(NODES),100) $(SIMULATION_TEST) -p pharos-cluster simulation::scale -- --nocapture

# This shares the build folder of `make simulate`.
simulate-alerts:
	PHAROS_SIM_SEEDS=$(SEEDS) PHAROS_SIM_FROM=$(or $(FROM),0) $(if $(SEED),PHAROS_SIM_SEED=$(SEED)) \
		$(SIMULATION_TEST) -p pharos-alertmanager simulation -- --nocapture

jepsen jepsen-short:
	$(if $(PROGRAMS),,$(CARGO) build --release --workspace --bin pharos --bin jepsen)
	PHAROS=$(or $(PROGRAMS),$(TARGET)/release)/pharos JEPSEN=$(or $(PROGRAMS),$(TARGET)/release)/jepsen OUT=$(TARGET)/jepsen \
		jepsen/run.sh $(if $(findstring short,$@),short,long)

jepsen-bugs:
	$(CARGO) run --release --workspace --bin jepsen -- bugs --work=$(TARGET)/jepsen-bugs
