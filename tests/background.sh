# shellcheck shell=bash
# Runs commands on the CPU time that the foreground leaves unused. Source this file, and call stop_background on exit.

background_jobs=()

# in_background LOG COMMAND...: starts the command at the lowest priority, and leaves its process ID in $!.
in_background() {
	local log="$1"
	shift
	# Job control gives the command a process group, so that its children can be stopped with it.
	set -m
	nice -n 19 "$@" >"$log" 2>&1 </dev/null &
	set +m
	background_jobs+=($!)
}

stop_background() {
	local job
	for job in "${background_jobs[@]}"; do
		kill -- "-$job" 2>/dev/null || true
	done
}
