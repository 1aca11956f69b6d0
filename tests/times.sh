# shellcheck shell=bash
# Measures the stages of a script, and collects the times of single tests. Source this file.
#   PHAROS_TIMES_LOG  names a file that gets one line for each Rust test: its seconds, its binary and its name.

# Prints the CPU seconds of the script's children that have ended. A background job counts when it ends.
cpu_seconds() {
	awk -v ticks="$(getconf CLK_TCK)" '{ sub(/.*\) /, ""); print int(($14 + $15) / ticks) }' "/proc/$$/stat"
}

start_timer() {
	timer_started=$SECONDS
	timer_cpu="$(cpu_seconds)"
}

# time_row NAME [RESULT]: prints the elapsed time and the CPU time since start_timer.
time_row() {
	local elapsed=$((SECONDS - timer_started))
	local cpu=$(($(cpu_seconds) - timer_cpu))
	printf '%-34s %3d min %02d s, CPU %3d min %02d s%s\n' "$1" $((elapsed / 60)) $((elapsed % 60)) $((cpu / 60)) $((cpu % 60)) "${2:+  $2}"
}

total_row() { timer_started=0 timer_cpu=0 time_row total; }

# record_test_times FILE: adds the tests of a JUnit report of cargo-nextest to PHAROS_TIMES_LOG.
record_test_times() {
	[ -n "${PHAROS_TIMES_LOG:-}" ] && [ -f "$1" ] || return 0
	sed -nE 's/.*<testcase name="([^"]*)" classname="([^"]*)".* time="([0-9.]+)".*/\3 \2 \1/p' "$1" >>"$PHAROS_TIMES_LOG"
}

print_slowest_tests() {
	LC_ALL=C sort -rn "$PHAROS_TIMES_LOG" | awk 'NR == 1 { print "\n== slowest Rust tests" } NR <= 25 { printf "%5.0f s  %s %s\n", $1, $2, $3 }'
}
