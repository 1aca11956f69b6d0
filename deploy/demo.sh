#!/usr/bin/env bash
# Runs a secured cluster of three local nodes that scrape each other, until Ctrl-C. PHAROS is the path of the binary, and DEMO_DIR is the data directory.
set -euo pipefail
cd "$(dirname "$0")"
pharos="${PHAROS:?set PHAROS to the path of the binary}"
dir="${DEMO_DIR:-$(mktemp -d)}"
# The demo leaves your own client file alone.
export PHAROS_CLIENT_FILE="$dir/client.yml"
mkdir -p "$dir/objects"
nodes=()
stop() {
	trap - EXIT INT TERM
	kill "${nodes[@]}" 2>/dev/null || true
	wait "${nodes[@]}" || true
}
trap stop EXIT
# Exit explicitly. Otherwise a signal would stop the nodes but not the script.
trap 'exit 130' INT
trap 'exit 143' TERM
python3 webhook.py $$ &
start() {
	local at="$1"
	shift
	"$pharos" server "$@" --config.file=demo.yml --alertmanager.config.file=alertmanager.yml --alerts.history --query.record-usage \
		--storage.path="$dir/$at" --storage.tsdb.retention.time=15d --web.listen-address="127.0.0.1:$((9190 + at))" \
		--cluster.listen-address="127.0.0.1:$((9195 + at))" >"$dir/$at.log" 2>&1 &
	nodes+=($!)
	until "$pharos" check ready --url="https://127.0.0.1:$((9190 + at))" 2>/dev/null; do
		kill -0 "${nodes[$at]}" 2>/dev/null || { tail -n 3 "$dir/$at.log" >&2; exit 1; }
		sleep 0.2
	done
}
start 0 --init --object-store="file://$dir/objects"
token="$("$pharos" cluster join-token --url=https://127.0.0.1:9190 2>/dev/null)"
start 1 --join="$token"
start 2 --join="$token"
cat <<END
Three nodes are running. Their data and logs are in $dir
Your browser does not know the cluster's authority, so accept its warning. Then log in with this token:
  $(cat "$dir/0/secrets/admin.token")
  graph    https://127.0.0.1:9190/query?g0.expr=sum+by+(instance)(rate(prometheus_http_requests_total%5B1m%5D))
  targets  https://127.0.0.1:9191/targets       each target is scraped by one node
  cluster  https://127.0.0.1:9192/cluster
  alerts   https://127.0.0.1:9190/alerts        Watchdog fires after 10 to 20 s, and has a button that silences it
  sent     https://127.0.0.1:9190/notifications notifications are also printed below
  PHAROS_CLIENT_FILE=$PHAROS_CLIENT_FILE $pharos cluster status
Kill one node (kill -9 ${nodes[0]}, ${nodes[1]} or ${nodes[2]}) and watch TargetDown fire on another. Ctrl-C stops all nodes.
END
# Generate query load, as an open dashboard would.
while sleep 1; do
	for at in 0 1 2; do
		timeout 5 "$pharos" query instant "https://127.0.0.1:$((9190 + at))" 'sum(up)' >/dev/null 2>&1 || true
	done
done
