# shellcheck shell=sh
# How a shell check reports that it cannot run on this machine. Rust tests follow the same rule through common/test-skip.
#   PHAROS_REQUIRE_PEERS=1  turns every skip into a failure. CI sets it.
#   PHAROS_SKIP_LOG         names a file that gets one line for each skip: the name of the check, a tab, and the reason.

# record_skip NAME REASON: reports that a part of a check is skipped. The caller goes on, unless skips are failures.
record_skip() {
	if [ -n "${PHAROS_SKIP_LOG:-}" ]; then
		printf '%s\t%s\n' "$1" "$(printf '%s' "$2" | tr '\t\n' '  ')" >>"$PHAROS_SKIP_LOG"
	fi
	if [ "${PHAROS_REQUIRE_PEERS:-}" = 1 ]; then
		printf '%s cannot be skipped because PHAROS_REQUIRE_PEERS=1: %s\n' "$1" "$2" >&2
		exit 1
	fi
	printf 'skipped %s: %s\n' "$1" "$2" >&2
}

# skip NAME REASON: skips the rest of the calling script.
skip() {
	record_skip "$@"
	exit 0
}

# skip_without NAME PROGRAM...: skips the rest of the calling script unless all of the programs are installed.
skip_without() {
	skipped_check="$1"
	shift
	for needed_program; do
		command -v "$needed_program" >/dev/null || skip "$skipped_check" "$needed_program is not installed"
	done
}

# Prints how many tests PHAROS_SKIP_LOG lists, and their names under each reason.
print_skips() {
	sort -u -t "$(printf '\t')" -k 2 -k 1,1 "$PHAROS_SKIP_LOG" | awk -F '\t' '
		$2 != reason { reason = $2; list = list "\n  " reason }
		{ list = list "\n      " $1; if (!seen[$1]++) count++ }
		END { printf "%d %s skipped%s%s\n", count, (count == 1 ? "test was" : "tests were"), (count ? ":" : "."), list }'
}

# Lists the skipped tests when the calling script exits, unless a script that has started it does so.
list_skips_on_exit() {
	[ -z "${PHAROS_SKIP_LOG:-}" ] || return 0
	PHAROS_SKIP_LOG="$(mktemp)"
	export PHAROS_SKIP_LOG
	trap 'print_skips; rm "$PHAROS_SKIP_LOG"' EXIT
}
