#!/usr/bin/env bash
# The steps of `make test`. The simulation does not depend on real time, so it runs while the other tests wait.
set -euo pipefail
cd "$(dirname "$0")/.."
. tests/background.sh

simulation_log="$(mktemp)"
trap 'stop_background; rm "$simulation_log"' EXIT

timed() {
	local started=$SECONDS
	"$@"
	echo "== $* took $((SECONDS - started)) s"
}

in_background "$simulation_log" make simulate
simulation=$!
timed make verify
timed make test-workspace

echo "== make simulate"
status=0
wait "$simulation" || status=$?
cat "$simulation_log"
exit "$status"
