#!/usr/bin/env bash
# Lints the chart and validates its manifests against the Kubernetes schemas. An unknown field is an error.
# It needs helm, and kubernetes-validate from PyPI. `tests/peers.sh --all` installs both. KUBERNETES selects the version of the schemas.
set -euo pipefail
cd "$(dirname "$0")"
. ../../tests/skip.sh
skip_without deploy/helm/check.sh helm kubernetes-validate

# Validates the manifests on standard input.
validate() {
	local report
	report="$(kubernetes-validate --strict --kubernetes-version="${KUBERNETES:-1.34}" -)" || { echo "$report"; return 1; }
	# The validator only warns about a kind that it has no schema for. ServiceMonitor is the chart's only custom resource.
	if grep -v -e '^INFO ' -e '^WARN .* kind ServiceMonitor ' <<<"$report"; then return 1; fi
	echo "$(grep --count '^INFO ' <<<"$report") resources are valid"
}
check() {
	echo "values: $*"
	helm lint --quiet pharos --set objectStore.url=s3://bucket/prefix "$@"
	helm template try pharos --set objectStore.url=s3://bucket/prefix "$@" 2>/dev/null | validate
}
check
check --set replicas=1 --set rbac.clusterWide=false --set networkPolicy.enabled=false
check --set replicas=5 --set objectStore.accessKeyId=a --set objectStore.secretAccessKey=b --set objectStore.endpoint=http://store:8333 \
	--set serviceMonitor.enabled=true --set dashboards.enabled=true --set persistence.storageClass=fast \
	--set 'networkPolicy.from[0].podSelector.matchLabels.app=grafana' --set 'extraEnv[0].name=A' --set 'extraEnv[0].value=b'
check --set monitors.enabled=true --set monitors.selector=release=stack --set monitors.credentials=true --set rbac.clusterWide=false
check --set existingConfigMap=mine --set tls.existingSecret=mine --set objectStore.existingSecret=mine
if helm template try pharos 2>/dev/null >/dev/null; then
	echo "the chart takes values without an object store" >&2
	exit 1
fi
