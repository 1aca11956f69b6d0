#!/usr/bin/env bash
# Makes each of the given goals, even if an earlier one fails. Ends with their times and results, and the list of skipped tests.
set -euo pipefail
cd "$(dirname "$0")/.."
. tests/skip.sh
. tests/times.sh
list_skips_on_exit

status=0
results=()
for goal; do
	start_timer
	result=passed
	make --no-print-directory "$goal" || result=FAILED status=1
	results+=("$(time_row "== make $goal" "$result")")
done
printf '%s\n' "${results[@]}"
exit "$status"
