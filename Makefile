# make run     one node that scrapes itself, http://localhost:9090
# make demo    three nodes on this machine that scrape each other
# make release the program without its symbols, and these in a file of their own: target/dist
# make packages  a release archive, .deb and .rpm in target/dist/packages;  make image  the container image;  both: ARCH=arm64 for another machine
# make check-deploy   installs them in each way, as root and apart from this machine, and looks at the chart;  PHAROS=FILE for a program that is built
# make test    every check and test
# make verify  checks only: format, lints, arrows between crates
# make t CRATE=storage   one crate's tests;  make quick CRATE=storage   without the long ones;  ONLY=compact  those with this in their names
# make fix     formats and applies what the linter can mend
# make reference   writes the pages of the manual that follow from the code: flags, routes, metrics
# make fuzz    every fuzz target for a minute
# make differential   random PromQL against a plain evaluator and Prometheus, for a minute
# make simulate   whole clusters on simulated time, SEEDS of them (300), two minutes;  SEED=7 runs one and tells what happens
# make simulate-alerts   the same for alerts and notifications;  FROM=1000 SEEDS=500 goes on with seed 1000
# make jepsen-short   faults on three real nodes and a judgement of what clients saw, seven minutes;  make jepsen   about an hour
# make jepsen-bugs    plants known bugs in a copy of the tree and sees that they are caught, hours
# make bench   micro-benchmarks;  make versus  side by side with installed peers

CARGO ?= cargo
LISTEN ?= 0.0.0.0:9090
# What a release says it was built from, so that two builds of one version can be told apart.
REVISION ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
FUZZ_SECONDS ?= 60
DIFFERENTIAL_SECONDS ?= 60
SEEDS ?= 300
# `dev` is what `make test` has built, down to dependencies' features: those that a test asks for. Slower nodes want a smaller RATE.
JEPSEN_PROFILE ?= release
JEPSEN_BUILD = $(if $(filter dev,$(JEPSEN_PROFILE)),--test arrows,--profile=$(JEPSEN_PROFILE))
JEPSEN_PROGRAMS = $(TARGET)/$(if $(filter dev,$(JEPSEN_PROFILE)),debug,$(JEPSEN_PROFILE))
TARGET := $(or $(CARGO_TARGET_DIR),target)
# For arm64 on another machine: rustup target add aarch64-unknown-linux-gnu, and Debian's gcc-aarch64-linux-gnu.
ifeq ($(ARCH),arm64)
export CARGO_BUILD_TARGET := aarch64-unknown-linux-gnu
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER := aarch64-linux-gnu-gcc
# The allocator has to know the largest page that a kernel may have.
export JEMALLOC_SYS_WITH_LG_PAGE := 16
export SYSROOT := /usr/aarch64-linux-gnu
# What runs here, and writes manual pages and completions.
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
# `--workspace` everywhere: another selection of packages means other features, and another build of DataFusion.

.PHONY: run demo release packages image check-deploy test test-workspace test-upgrade verify t quick fix reference peers peers-all bench versus fuzz differential simulate simulate-alerts jepsen jepsen-short jepsen-bugs

run: release
	$(DIST)/pharos server --config.file=deploy/prometheus.yml --storage.path=./data --web.listen-address=$(LISTEN)

demo: release
	PHAROS=$(abspath $(DIST))/pharos deploy/demo.sh

# Backtraces have names and lines where the second file lies beside the first.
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

# .ci/run runs the same steps one by one to time them.
test: export PHAROS_SKIP_LOG = $(abspath $(TARGET))/skipped-tests.log
test: peers
	@mkdir -p $(TARGET) && : >$(PHAROS_SKIP_LOG)
	$(MAKE) verify
	$(MAKE) test-workspace
	$(MAKE) simulate
	@. tests/skip.sh && print_skips

test-workspace:
	$(CARGO) test --workspace

test-upgrade:
	$(if $(wildcard $(RELEASED)),,$(error set RELEASED to the pharos binary of an earlier release))
	PHAROS_RELEASED=$(abspath $(RELEASED)) $(CARGO) test --workspace --test upgrade -- --nocapture

# `--all-targets` leaves out the upgrade test, because it has `test = false`.
# `--examples` gives the dependencies the same features as in the clippy run, so `cargo doc` does not check DataFusion again.
verify:
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --features pharos-fuzz/targets -- -D warnings
	$(CARGO) clippy --workspace --test upgrade --features pharos-fuzz/targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps --document-private-items --lib --bins --examples
	$(CARGO) test --workspace --test arrows --test docs

t:
	$(CARGO) test -p pharos-$(CRATE) -- $(ONLY)

# Those of whole clusters, random histories, sweeps of crashes and real servers. `make t` and `make test` run them.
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
	$(TARGET)/release/versus

fuzz:
	tests/fuzz/run.sh $(FUZZ_SECONDS)

differential:
	PHAROS_DIFFERENTIAL_SECS=$(DIFFERENTIAL_SECONDS) $(CARGO) test --workspace --test differential

# With `tokio_unstable` a seed fixes everything; it needs another build of all that uses tokio, in a folder of its own.
simulate:
	RUSTFLAGS="--cfg tokio_unstable" PHAROS_SIM_SEEDS=$(SEEDS) $(if $(SEED),PHAROS_SIM_SEED=$(SEED)) \
		$(CARGO) test --profile simulation --target-dir $(TARGET)/simulation -p pharos-cluster --lib simulation -- --nocapture

# In the same folder, for what both use.
simulate-alerts:
	RUSTFLAGS="--cfg tokio_unstable" PHAROS_SIM_SEEDS=$(SEEDS) PHAROS_SIM_FROM=$(or $(FROM),0) $(if $(SEED),PHAROS_SIM_SEED=$(SEED)) \
		$(CARGO) test --profile simulation --target-dir $(TARGET)/simulation -p pharos-alertmanager --lib simulation -- --nocapture

jepsen jepsen-short:
	$(CARGO) build $(JEPSEN_BUILD) --workspace --bin pharos --bin jepsen
	PHAROS=$(JEPSEN_PROGRAMS)/pharos JEPSEN=$(JEPSEN_PROGRAMS)/jepsen OUT=$(TARGET)/jepsen jepsen/run.sh $(if $(findstring short,$@),short,long)

jepsen-bugs:
	$(CARGO) run --release --workspace --bin jepsen -- bugs --work=$(TARGET)/jepsen-bugs
