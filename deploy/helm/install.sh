#!/usr/bin/env bash
# Installs the chart, grows it, shrinks it, upgrades it, enlarges its volumes and takes it away: ../kubernetes/server.sh ./install.sh
# There are no machines. Pods are said to run, jobs to have done their work, so that all that Kubernetes and Helm do can be seen.
set -euo pipefail
cd "$(dirname "$0")"
. ../../tests/skip.sh
skip_without deploy/helm/install.sh helm
export HELM_NAMESPACE=monitoring
k() { kubectl --namespace monitoring "$@"; }
chart() { helm "$1" try pharos --timeout 2m --set objectStore.url=s3://bucket/prefix "${@:2}" 2> >(grep -v "symbolic link" >&2) >/dev/null; }
fail() { echo "$*" >&2; k get all,pvc >&2; exit 1; }

# A kubelet starts no pod before the Secrets of its volumes exist.
has_secrets() {
	for secret in $(k get "$1" --output=jsonpath='{.spec.volumes[*].projected.sources[*].secret.name}'); do
		k get secret "$secret" || return 1
	done
}
pretend() {
	local ready status
	while sleep 0.3; do
		ready="{\"type\": \"Ready\", \"status\": \"True\", \"lastTransitionTime\": \"$(date --utc +%FT%TZ)\"}"
		for pod in $(k get pods --field-selector=status.phase=Pending --output=name); do
			case "$pod" in
			*-drain-* | *-remove-*)
				has_secrets "$pod" || continue
				status='"phase": "Succeeded"'
				;;
			*) status="\"phase\": \"Running\", \"conditions\": [$ready]" ;;
			esac
			k patch "$pod" --subresource=status --patch "{\"status\": {$status}}" || true
		done
	done >/dev/null 2>&1
}
is() {
	local tries=0 found
	until found="$(k get "$1" --selector=app.kubernetes.io/instance=try --output=name | wc -l)" && [ "$found" = "$2" ]; do
		tries=$((tries + 1))
		[ "$tries" -lt 150 ] || fail "$found $1 in place of $2"
		sleep 0.2
	done
}
authority() { k get secret try-pharos-tls --output=jsonpath='{.data.ca\.crt}'; }
token() { k get secret try-pharos-operator-token --output=jsonpath='{.data.token}'; }
all_of() { k get "$1" --output=jsonpath="{range .items[*]}{$2}{'\n'}{end}" | sort -u; }

# Only claims that are bound, and of a class that allows it, can grow.
make_volumes() {
	kubectl create --filename=- <<-END
		{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "disks.example.com", "allowVolumeExpansion": true,
		"metadata": {"name": "disks", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}
	END
	for number in 0 1 2 3 4; do
		kubectl create --filename=- <<-END
			{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk-$number"}, "spec": {"storageClassName": "disks",
			"capacity": {"storage": "50Gi"}, "accessModes": ["ReadWriteOnce"], "csi": {"driver": "disks.example.com", "volumeHandle": "$number"}}}
		END
	done
}
# The steps of docs/manual/helm.md#larger-volumes.
enlarge_volumes() {
	local pods
	pods="$(all_of pods .metadata.uid)"
	k wait pvc --all --for=jsonpath='{.status.phase}=Bound' --timeout=2m
	for i in 0 1 2; do k patch pvc "data-try-pharos-$i" --patch '{"spec":{"resources":{"requests":{"storage":"200Gi"}}}}'; done
	k delete statefulset try-pharos --cascade=orphan
	chart upgrade --reuse-values --set persistence.size=200Gi --wait
	[ "$(all_of pvc .spec.resources.requests.storage)" = 200Gi ] || fail "claims have not grown"
	[ "$(all_of statefulsets '.spec.volumeClaimTemplates[0].spec.resources.requests.storage')" = 200Gi ] || fail "new nodes would get small volumes"
	[ "$(all_of pods '.metadata.ownerReferences[0].uid')" = "$(all_of statefulsets .metadata.uid)" ] || fail "pods are not the new StatefulSet's"
	[ "$(all_of pods .metadata.uid)" = "$pods" ] || fail "pods have not gone on"
}

make_volumes >/dev/null
kubectl create namespace monitoring >/dev/null
# What the chart makes has to fit the strictest rules for pods.
kubectl label namespace monitoring pod-security.kubernetes.io/{enforce,warn}=restricted >/dev/null
for values in '{}' '{push: {remoteWrite: true, otlp: true}}' '{replicas: 1, rbac: {clusterWide: false}, networkPolicy: {enabled: false}}' \
	'{objectStore: {accessKeyId: a, secretAccessKey: b, endpoint: "http://store:8333"}, dashboards: {enabled: true}, persistence: {storageClass: fast}}' \
	'{monitors: {enabled: true, selector: "release in (a, b)", credentials: true}}' '{networkPolicy: {from: [{podSelector: {matchLabels: {app: grafana}}}]}, extraEnv: [{name: A, value: b}], tolerations: [{operator: Exists}]}'; do
	echo "the API takes $values"
	chart install --dry-run=server --values <(echo "$values")
	helm template try pharos --set objectStore.url=s3://bucket/prefix --values <(echo "$values") 2>/dev/null |
		k apply --dry-run=server --filename=- >/dev/null
done

pretend &
trap 'kill %1' EXIT
chart install --wait
is pods 3
before="$(authority)"
first_token="$(token)"
account=system:serviceaccount:monitoring:try-pharos
[ "$(k auth can-i list pods --all-namespaces --as="$account")" = yes ] || fail "nodes may not see pods"
[ "$(k auth can-i list secrets --as="$account")" = no ] || fail "nodes may see secrets"
echo "three nodes run; reading monitors"
kubectl create namespace shop >/dev/null
chart upgrade --reuse-values --set monitors.enabled=true --set 'monitors.secretNamespaces={shop}' --wait
[ "$(kubectl auth can-i watch secrets --namespace=shop --as="$account")" = yes ] || fail "nodes may not see the secrets of shop"
[ "$(k auth can-i watch secrets --as="$account")" = no ] || fail "nodes may see the secrets of other namespaces"
echo "growing"
chart upgrade --reuse-values --set replicas=5 --wait
is pods 5
echo "five nodes run; shrinking"
chart upgrade --reuse-values --set replicas=3 --wait
is pods 3
is pvc 5
k delete pvc data-try-pharos-3 data-try-pharos-4 >/dev/null
is pvc 3
echo "three nodes and their volumes are left; another version"
chart upgrade --reuse-values --set image.tag=next --wait
[ "$(all_of pods '.spec.containers[0].image')" = localhost/pharos:next ] || fail "pods are not new"
echo "all are new; larger volumes"
enlarge_volumes >/dev/null
echo "the same pods have them; away and back"
helm uninstall try --wait >/dev/null 2>&1
is pods 0
chart install --wait
is pods 3
is pvc 3
[ "$before" = "$(authority)" ] || fail "nodes would not know each other: the authority of their certificates changed"
[ "$first_token" = "$(token)" ] || fail "clients would be refused: the operator token changed"
echo "as it was; shrinking in the upgrade that generates the token"
k delete secret try-pharos-operator-token >/dev/null
chart upgrade --reuse-values --set replicas=2 --wait
is pods 2
[ -n "$(token)" ] || fail "there is no operator token"
