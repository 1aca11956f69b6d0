#!/usr/bin/env bash
# Runs Rust tests with cargo-nextest, or with `cargo test` if it is not installed. It takes the arguments that the two share:
#   tests/cargo-test.sh --workspace --test node -- rules
# It runs no doc tests, because cargo-nextest cannot.
set -euo pipefail
cd "$(dirname "$0")/.."
. tests/skip.sh
. tests/times.sh

# cargo-nextest hides the output of a test that passes, which would include the report of a skip.
list_skips_on_exit
# Tests of real nodes spend much of their time waiting, so more tests run at once than there are cores.
threads=$(($(nproc) + 2))

if command -v cargo-nextest >/dev/null; then
	report=target/nextest/default/junit.xml
	rm -f "$report"
	status=0
	NEXTEST_TEST_THREADS="${NEXTEST_TEST_THREADS:-$threads}" "${CARGO:-cargo}" nextest run "$@" || status=$?
	record_test_times "$report"
	exit "$status"
else
	echo "cargo-nextest is not installed, so the tests run with cargo test, which is slower and does not end a hung test." >&2
	RUST_TEST_THREADS="${RUST_TEST_THREADS:-$threads}" "${CARGO:-cargo}" test --no-fail-fast "$@"
fi
