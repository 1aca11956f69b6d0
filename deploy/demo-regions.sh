#!/usr/bin/env bash
# Runs two clusters of one node each, and a view of both, until Ctrl-C. PHAROS is the path of the binary, and DEMO_DIR is the data directory.
# DEMO_PORTS has the two ports.
set -euo pipefail
pharos="${PHAROS:?set PHAROS to the path of the binary}"
dir="${DEMO_DIR:-$(mktemp -d)}"
mkdir -p "$dir"
regions=(eu us)
read -r -a ports <<<"${DEMO_PORTS:-9190 9191}"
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
for at in 0 1; do
	region="${regions[$at]}" address="127.0.0.1:${ports[$at]}"
	echo "scrape_configs: [{job_name: pharos, scrape_interval: 1s, static_configs: [{targets: ['$address']}]}]" >"$dir/$region.yml"
	"$pharos" server --config.file="$dir/$region.yml" --storage.path="$dir/$region" \
		--web.listen-address="$address" --web.enable-admin-api 2>"$dir/$region.log" &
	nodes+=($!)
done
for at in 0 1; do
	until curl --silent --fail --output /dev/null "http://127.0.0.1:${ports[$at]}/-/ready"; do
		kill -0 "${nodes[$at]}" 2>/dev/null || { tail -n 3 "$dir/${regions[$at]}.log" >&2; exit 1; }
		sleep 0.2
	done
done
"$pharos" cluster config push views.yml - --url="http://127.0.0.1:${ports[0]}" <<END
views:
  global:
    label: region
    sources:
      eu: {tenant: anonymous}
      us: {urls: ['http://127.0.0.1:${ports[1]}']}
END
cat <<END
The regions eu (port ${ports[0]}) and us (port ${ports[1]}) are running. Their data and logs are in $dir
  curl -H 'X-Scope-OrgID: global' http://127.0.0.1:${ports[0]}/api/v1/query -d 'query=sum by (region) (up)'
  curl -H 'X-Scope-OrgID: global' http://127.0.0.1:${ports[0]}/api/v1/explain -d 'query=sum(up)'
Kill us (kill ${nodes[1]}), and repeat the query with and without -d partial_response=true. Ctrl-C stops both regions.
END
wait "${nodes[0]}"
