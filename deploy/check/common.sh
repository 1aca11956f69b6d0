# shellcheck shell=bash
# What all ways of check.sh use: waiting, asking the node, and telling what came of it.

. "$DEPLOY/../tests/skip.sh"
# The name under which a skip is reported.
# shellcheck disable=SC2034 # The scripts that source this file use it.
CHECK="deploy/check.sh${WAY:+ $WAY}"

# Only a fault has to wait this long.
WAIT_SECONDS_MAX=180

fail() {
	echo "${WAY:-check.sh}: $*" >&2
	exit 1
}
# Prints the seconds since the last line of this kind.
took() {
	printf '%-64s %3d s\n' "$1" "$SECONDS"
	SECONDS=0
}
comes_true() {
	local until=$((SECONDS + WAIT_SECONDS_MAX))
	until "$@" >/dev/null 2>&1; do
		[ "$SECONDS" -lt "$until" ] || return 1
		sleep 0.3
	done
}
await() { comes_true "$@" || fail "not within $WAIT_SECONDS_MAX s: $*"; }

# The port is that of the manual, in a network that has nobody else.
get() { curl --silent --show-error --fail --noproxy '*' --max-time 60 --compressed --get "http://localhost:9090$1" "${@:2}"; }
query() { get /api/v1/query --data-urlencode "query=$1" --data "time=${2:-}"; }
# A statement runs in a child process, which the sandbox must allow.
runs_sql() { get /api/v1/sql --data-urlencode "query=SELECT count(*) FROM up" | jq --exit-status '.data.rows[0][0] > 0'; }
# The page is served, and the request of its graph has a point that says that the job's target is up.
has_graph() {
	get /query | grep '<script' &&
		get /api/v1/query_range --data-urlencode "query=up{job=\"$1\"} == 1" --data "start=$((EPOCHSECONDS - 300))&end=$EPOCHSECONDS&step=1" |
		jq --exit-status '.data.result[0].values | length > 0'
}

# The first block of commands below a heading of the manual, for this machine's architecture.
commands_of() {
	awk -v heading="## $1" '$0 == heading { below = 1 } below && /^    / { print; found = 1; next } found { exit } END { exit !found }' \
		"$DEPLOY/../docs/manual/install.md" | if [ "$(uname -m)" = aarch64 ]; then sed 's/amd64/arm64/; s/x86_64/aarch64/'; else cat; fi
}

# Folders for the control groups in which systemd keeps its services, below those that this process is in.
control_groups() {
	local unified named
	unified="$(findmnt --noheadings --first-only --output=TARGET --types=cgroup2)" &&
		echo "$unified$(sed -n 's/^0:://p' /proc/self/cgroup)/${WORK##*/}"
	named="$(findmnt --noheadings --first-only --output=TARGET --types=cgroup --options=name=systemd)" &&
		echo "$named$(sed -n 's/^[0-9]*:name=systemd://p' /proc/self/cgroup)/${WORK##*/}"
	true
}
