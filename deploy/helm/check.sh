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
# expect TEMPLATE TEXT VALUES...: fails unless the rendered template contains the text.
expect() {
	local rendered
	rendered="$(helm template try pharos --set objectStore.url=s3://bucket/prefix \
		--show-only "templates/$1" "${@:3}" 2>/dev/null)"
	grep --quiet --fixed-strings -- "$2" <<<"$rendered" || { echo "$1 lacks '$2' with ${*:3}" >&2; return 1; }
}
check
check --set replicas=1 --set rbac.clusterWide=false --set networkPolicy.enabled=false
check --set replicas=5 --set objectStore.accessKeyId=a --set objectStore.secretAccessKey=b --set objectStore.endpoint=http://store:8333 \
	--set serviceMonitor.enabled=true --set dashboards.enabled=true --set persistence.storageClass=fast \
	--set 'networkPolicy.from[0].podSelector.matchLabels.app=grafana' --set 'extraEnv[0].name=A' --set 'extraEnv[0].value=b'
check --set monitors.enabled=true --set monitors.selector=release=stack --set monitors.credentials=true --set rbac.clusterWide=false
monitors=(--set monitors.enabled=true --set monitors.prometheus=stack/k8s --set 'monitors.secretNamespaces={stack,shop}'
	--set 'monitors.trustedNamespaces={stack,infra}' --set monitors.tenants=label:team)
check "${monitors[@]}"
expect statefulset.yaml '--kubernetes.trusted-namespaces=stack,infra' "${monitors[@]}"
check --set existingConfigMap=mine --set tls.existingSecret=mine --set objectStore.existingSecret=mine
extras=(--set-string 'podLabels.azure\.workload\.identity/use=true' --set 'podLabels.app\.kubernetes\.io/name=other'
	--set 'extraVolumes[0].name=ca' --set 'extraVolumes[0].secret.secretName=store-ca'
	--set 'extraVolumeMounts[0].name=ca' --set 'extraVolumeMounts[0].mountPath=/etc/store-ca'
	--set alertmanager.route.receiver=pager --set existingConfigMap=mine)
check "${extras[@]}"
for text in 'azure.workload.identity/use: "true"' 'secretName: store-ca' 'mountPath: /etc/store-ca' \
	'--alertmanager.config.file' 'secret: {name: try-pharos-alertmanager}'; do
	expect statefulset.yaml "$text" "${extras[@]}"
done
expect statefulset.yaml 'nodeTaintsPolicy: Honor'
expect secrets.yaml 'receiver: pager' "${extras[@]}"
expect statefulset.yaml 'secret: {name: mine}' --set alertmanagerExistingSecret=mine
check --set queryNodes.replicas=2 --set alertmanager.route.receiver=pager
check --set queryNodes.autoscaling.enabled=true
for text in '--cluster.role=query' 'app.kubernetes.io/name: pharos-query' 'replicas: 2'; do
	expect statefulset.yaml "$text" --set queryNodes.replicas=2
done
expect query.yaml 'averageUtilization: 70' --set queryNodes.autoscaling.enabled=true
check --set web.externalUrl=https://example.org/pharos --set web.tls.existingSecret=web --set serviceMonitor.enabled=true \
	--set nodeSelector.pool=monitoring --set 'tolerations[0].operator=Exists'
auth=(--set auth.existingSecret=operator --set auth.required=true --set podAnnotations.team=a)
check "${auth[@]}"
for text in '--http.config.file=/etc/pharos-auth/client.yml]' 'name: "operator"' 'credentials_file: token' 'mountPath: /etc/pharos-auth'; do
	expect statefulset.yaml "$text" "${auth[@]}"
	expect rollback.yaml "$text" "${auth[@]}"
done
for text in '--auth.required' '--auth.operator-token-file' 'team: a'; do
	expect statefulset.yaml "$text" "${auth[@]}"
done
expect statefulset.yaml '--auth.operator-token-file'
for template in secrets.yaml statefulset.yaml rollback.yaml; do
	expect "$template" try-pharos-operator-token --set auth.required=true
done
if helm template try pharos 2>/dev/null >/dev/null; then
	echo "the chart takes values without an object store" >&2
	exit 1
fi
