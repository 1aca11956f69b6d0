#!/usr/bin/env bash
# Runs the load tests and the comparisons with peers against the release build that PHAROS names. Arguments, such as `ha_pair`,
# select among them. All run even if one fails, and one at a time, because they have time bounds. Peers come from the PATH.
set -euo pipefail
PHAROS="$(realpath --canonicalize-existing "${PHAROS:?set PHAROS to the binary under test}")"
cd "$(dirname "$0")/../.."
. tests/skip.sh
. tests/times.sh
list_skips_on_exit

python="${PYTHON:-python3}"
all_checks=(
	alert_storm backup_copies cardinality ha_pair rollouts
	clouds import_blocks jdbc many_queues otlp paths pushgateway remote_read remote_write zookeeper
)

# has_version PROGRAM OLDEST: succeeds if the program is at least of this version.
has_version() {
	local version
	version="$("$1" --version 2>&1 | sed -nE '1s/.*version ([0-9.]+).*/\1/p')"
	printf '%s\n' "$2" "$version" | sort --version-sort --check=quiet
}

# These skip the rest of the current check unless it has what it needs.
need() { skip_without "$script" "$@"; }
need_version() { has_version "$1" "$2" || skip "$script" "it needs $1 $2 or later"; }
need_module() { "$python" -c "import $1" 2>/dev/null || skip "$script" "$python lacks the module $1, which make peers-long installs"; }

run() { "$python" -B "$script" "$@"; }

check_alert_storm() { run "$PHAROS" && run "$PHAROS" --large-texts; }

check_backup_copies() {
	need weed
	run "$PHAROS"
}

check_cardinality() { run "$PHAROS"; }

check_ha_pair() {
	need prometheus
	if has_version prometheus 3; then run "$PHAROS" prometheus; else run "$PHAROS" prometheus --only-version-1; fi
}

# Four rollouts end their series in each of the four ways.
check_rollouts() { run "$PHAROS" --rollouts=4; }

check_clouds() {
	need ip openssl unshare
	need_version promtool 3.17
	run "$(command -v promtool)"
}

check_import_blocks() {
	need_version prometheus 3.16
	run "$PHAROS" prometheus
}

check_jdbc() {
	need java mvn
	run "$PHAROS"
}

check_many_queues() {
	need prometheus prometheus-node-exporter
	run "$PHAROS" prometheus prometheus-node-exporter
}

check_otlp() {
	need_version prometheus 3.16
	need_module opentelemetry.proto
	run "$PHAROS" prometheus
}

check_paths() {
	need_version prometheus 3.17
	run "$PHAROS" prometheus
}

check_pushgateway() {
	need_version prometheus-pushgateway 1.11
	run "$PHAROS" prometheus-pushgateway
}

check_remote_read() {
	need thanos victoria-metrics vmctl
	vmctl remote-read --help >/dev/null 2>&1 || skip "$script" "it needs a vmctl that has the command remote-read"
	run "$PHAROS" thanos vmctl victoria-metrics
}

check_remote_write() {
	need victoria-metrics
	need_version prometheus 3.16
	run "$PHAROS" prometheus victoria-metrics
}

check_zookeeper() {
	need java promtool
	need_module kazoo
	[ -f /usr/share/java/zookeeper.jar ] || skip "$script" "the Debian package libzookeeper-java is not installed"
	run "$PHAROS" promtool
}

[ $# -gt 0 ] || set -- "${all_checks[@]}"
for check; do
	declare -F "check_$check" >/dev/null || { echo "$check is not a check. The checks are: ${all_checks[*]}" >&2 && exit 2; }
done

status=0
results=()
for check; do
	script="tests/compat/$check.py"
	printf '\n== %s\n' "$script"
	start_timer
	result=""
	# A skip ends only the subshell.
	(need_module cramjam && "check_$check") || result=FAILED status=1
	results+=("$(time_row "$check" "$result")")
done
printf '%s\n' "" "${results[@]}"
exit "$status"
