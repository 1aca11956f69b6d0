# shellcheck shell=bash
# Runs commands on the CPU time that the foreground leaves unused. Source this file, and call stop_background on exit.

background_jobs=()

# in_background NICENESS COMMAND...: starts the command without its output. Of two such commands, the less nice goes first.
in_background() {
	local niceness="$1"
	shift
	# Job control gives the command a process group, so that its children can be stopped with it.
	set -m
	nice -n "$niceness" "$@" >/dev/null 2>&1 </dev/null &
	set +m
	background_jobs+=($!)
}

stop_background() {
	local job
	for job in "${background_jobs[@]}"; do
		kill -- "-$job" 2>/dev/null || true
	done
}
