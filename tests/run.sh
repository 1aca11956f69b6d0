#!/usr/bin/env bash
# The steps of `make test`. The tests of the cluster crate have a build of their own, which uses the CPU while the other tests wait.
set -euo pipefail
cd "$(dirname "$0")/.."
. tests/background.sh

trap stop_background EXIT

timed() {
	local started=$SECONDS
	"$@"
	echo "== $* took $((SECONDS - started)) s"
}

in_background 19 make simulate-build
timed make verify
timed make test-workspace
timed make test-cluster
