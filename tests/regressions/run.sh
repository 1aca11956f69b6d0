#!/usr/bin/env bash
# Runs these tests against the binary that PHAROS names. Arguments, such as `-k tls`, are passed to pytest.
set -euo pipefail
PHAROS="$(realpath --canonicalize-existing "${PHAROS:?set PHAROS to the binary under test}")"
export PHAROS
cd "$(dirname "$0")/../.."
. tests/skip.sh

python="${PYTHON:-python3}"
"$python" -c 'import adbc_driver_flightsql, cramjam, pyarrow, pytest, xdist' 2>/dev/null ||
	skip tests/regressions "$python lacks one of the packages adbc-driver-flightsql, cramjam, pyarrow, pytest and pytest-xdist, which make peers installs"

ignored=()
# ignore_without PROGRAM FILE[::TEST]
ignore_without() {
	command -v "$1" >/dev/null && return
	record_skip "$2" "$1 is not installed"
	if [[ "$2" = *::* ]]; then ignored+=("--deselect=$2"); else ignored+=("--ignore=$2"); fi
}
ignore_without faketime tests/regressions/test_clocks.py
ignore_without go tests/regressions/test_debug.py::test_profiles_name_the_functions_that_use_cpu_and_memory
ignore_without helm tests/regressions/test_chart.py
ignore_without cc tests/regressions/test_shared_directory.py
for program in helm ip unshare; do
	ignore_without "$program" tests/regressions/test_shipped_defaults.py
done
for file in manual_with_tls omissions source_tenants; do
	ignore_without openssl "tests/regressions/test_$file.py"
done
ignore_without node tests/regressions/test_consul.py
ignore_without openssl tests/regressions/test_connections.py::test_unfinished_tls_handshakes_do_not_keep_a_probe_out
ignore_without openssl tests/regressions/test_consul.py
ignore_without openssl tests/regressions/test_oidc.py
ignore_without openssl tests/regressions/test_secrets.py
ignore_without openssl tests/regressions/test_tls.py
ignore_without prometheus tests/regressions/test_failover.py
ignore_without prometheus-alertmanager tests/regressions/test_failover.py
for program in prometheus prometheus-alertmanager; do
	ignore_without "$program" tests/regressions/test_outages_beside_prometheus.py
done
ignore_without prometheus tests/regressions/test_usage.py::test_senders_see_no_failure_if_everything_is_dropped
ignore_without prometheus tests/regressions/test_views.py::test_two_clusters_and_a_prometheus_agree_with_their_union
ignore_without prometheus tests/regressions/test_estimates.py
ignore_without prometheus tests/regressions/test_tenant_labels.py::test_a_real_pair_feeds_forty_tenants_across_a_failover_and_the_death_of_a_node
ignore_without prometheus tests/regressions/test_expired_input.py::test_an_alert_fires_on_an_estimate_while_sql_and_remote_read_stay_raw
ignore_without promtool tests/regressions/test_import.py
for program in curl prometheus prometheus-alertmanager promtool; do
	ignore_without "$program" tests/regressions/test_compare.py
	ignore_without "$program" tests/regressions/test_migration.py
done
ignore_without weed tests/regressions/test_store_move.py
if [[ ! -w /sys/fs/cgroup/cpu/cgroup.procs ]] && ! { [[ -w /sys/fs/cgroup ]] && grep -qsw cpu /sys/fs/cgroup/cgroup.subtree_control; }; then
	# It has only long tests, so other runs miss nothing.
	[ -z "${PHAROS_LONG_TESTS:-}" ] || record_skip tests/regressions/test_overload.py "it needs to create a cgroup with a CPU quota"
	ignored+=(--ignore=tests/regressions/test_overload.py)
fi
if [[ -z "${PHAROS_KUBE_PROMETHEUS:-}" || -z "${PHAROS_SCRAPES:-}" ]]; then
	# It has only long tests, so other runs miss nothing.
	[ -z "${PHAROS_LONG_TESTS:-}" ] ||
		record_skip tests/regressions/test_emergency_kube_prometheus.py "it needs PHAROS_KUBE_PROMETHEUS and PHAROS_SCRAPES"
	ignored+=(--ignore=tests/regressions/test_emergency_kube_prometheus.py)
fi
if [ -n "${PHAROS_LONG_TESTS:-}" ]; then
	for program in curl thanos weed; do
		ignore_without "$program" tests/regressions/test_real_thanos.py
	done
	for program in prometheus promtool thanos; do
		ignore_without "$program" tests/regressions/test_compare_with_thanos.py
	done
	for program in prometheus prometheus-alertmanager thanos; do
		ignore_without "$program" tests/regressions/test_move_from_thanos.py
	done
	for program in prometheus thanos; do
		ignore_without "$program" tests/regressions/test_import_histograms.py::test_native_histograms_of_the_installed_thanos_are_imported
	done
	ignore_without prometheus tests/regressions/test_old_dashboards.py
	if [ -z "${PHAROS_KUBE_PROMETHEUS:-}" ]; then
		dashboards=tests/regressions/test_old_dashboards.py::test_the_dashboards_of_kube_prometheus_miss_no_point
		record_skip "$dashboards" "it needs PHAROS_KUBE_PROMETHEUS"
		ignored+=("--deselect=$dashboards")
	fi
else
	# They have only long tests, so other runs need no Thanos.
	ignored+=(--ignore=tests/regressions/test_real_thanos.py --ignore=tests/regressions/test_compare_with_thanos.py)
	ignored+=(--ignore=tests/regressions/test_move_from_thanos.py)
fi
for program in etcd helm kube-apiserver openssl; do
	ignore_without "$program" tests/regressions/test_real_api_server.py
done

# Each worker would otherwise compile all imported packages again.
unset PYTHONDONTWRITEBYTECODE
export PYTHONPYCACHEPREFIX="${PEERS:-$PWD/target/peers}/pycache"

# The tests spend most of their time waiting for nodes, so more of them run at once than there are cores.
exec "$python" -m pytest -p no:cacheprovider --quiet --durations=10 --numprocesses=$(($(nproc) + 2)) --dist=loadgroup \
	"${ignored[@]}" tests/regressions "$@"
