#!/usr/bin/env bash
# Runs three local nodes that scrape each other, until Ctrl-C. PHAROS is the path of the binary, and DEMO_DIR is the data directory.
set -euo pipefail
cd "$(dirname "$0")"
pharos="${PHAROS:?set PHAROS to the path of the binary}"
dir="${DEMO_DIR:-$(mktemp -d)}"
peers=127.0.0.1:9195,127.0.0.1:9196,127.0.0.1:9197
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
for at in 0 1 2; do
	"$pharos" server --config.file=demo.yml --alertmanager.config.file=alertmanager.yml --alerts.history --query.record-usage \
		--storage.path="$dir/$at" --object-store="file://$dir/objects" --storage.tsdb.retention.time=15d \
		--web.listen-address="127.0.0.1:$((9190 + at))" --web.enable-admin-api --cluster.name=demo \
		--cluster.listen-address="127.0.0.1:$((9195 + at))" --cluster.initial-nodes="$peers" 2>"$dir/$at.log" &
	nodes+=($!)
done
for at in 0 1 2; do
	until curl --silent --fail --output /dev/null "http://127.0.0.1:$((9190 + at))/-/ready"; do
		kill -0 "${nodes[$at]}" 2>/dev/null || { tail -n 3 "$dir/$at.log" >&2; exit 1; }
		sleep 0.2
	done
done
cat <<END
Three nodes are running. Their data and logs are in $dir
  graph    http://127.0.0.1:9190/query?g0.expr=sum+by+(instance)(rate(prometheus_http_requests_total%5B1m%5D))
  targets  http://127.0.0.1:9191/targets       each target is scraped by one node
  cluster  http://127.0.0.1:9192/cluster
  alerts   http://127.0.0.1:9190/alerts        Watchdog fires after 10 to 20 s, and has a button that silences it
  sent     http://127.0.0.1:9190/notifications notifications are also printed below
  $pharos cluster status --url=http://127.0.0.1:9190
Kill one node (kill -9 ${nodes[0]}, ${nodes[1]} or ${nodes[2]}) and watch TargetDown fire on another. Ctrl-C stops all nodes.
END
# Generate query load, as an open dashboard would.
while sleep 1; do
	for at in 0 1 2; do
		curl --silent --output /dev/null --max-time 5 "http://127.0.0.1:$((9190 + at))/api/v1/query?query=sum(up)" || true
	done
done
