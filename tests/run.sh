#!/usr/bin/env bash
# Makes each of the given goals, even if an earlier one fails. Ends with their times and results, and the list of skipped tests.
# `make test` and `make test-long` run it.
set -euo pipefail
cd "$(dirname "$0")/.."
. tests/skip.sh
list_skips_on_exit

status=0
results=()
for goal; do
	started=$SECONDS result=passed
	make --no-print-directory "$goal" || result=FAILED status=1
	results+=("== make $goal $result after $((SECONDS - started)) s")
done
printf '%s\n' "${results[@]}"
exit "$status"
