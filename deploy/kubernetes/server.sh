#!/usr/bin/env bash
# Runs a command beside a Kubernetes API server of its own, with KUBECONFIG set: server.sh kubectl get namespaces
# All is on loopback and gone afterwards. There are controllers, unless CONTROLLERS=no, and no machines: pods are made and wait.
# conda-forge has what it needs:
#     micromamba create --yes --prefix ~/k8s --channel conda-forge etcd kubernetes-server kubernetes-client kubernetes-helm
#     PATH=~/k8s/bin:$PATH deploy/kubernetes/server.sh deploy/helm/install.sh
set -euo pipefail
. "$(dirname "$0")/../../tests/skip.sh"
skip_without deploy/kubernetes/server.sh etcd kube-apiserver kube-controller-manager kubectl openssl python3
folder="$(mktemp -d "${TMPDIR:-/tmp}/pharos-kubernetes.XXXXXX")"
end() {
	touch "$folder/ends"
	# shellcheck disable=SC2046 # The output is a list of words.
	kill $(cat "$folder"/*.pid) 2>/dev/null || true
	wait
	rm -rf "$folder"
}
trap end EXIT
free_port() {
	PYTHONPATH="$(dirname "$0")" python3 -B -c 'import api; print(api.free_port())'
}
# A server that ends is started again: `kill $(cat "${KUBECONFIG%/*}/kube-apiserver.pid")` is a restart.
keep() {
	until [ -e "$folder/ends" ]; do
		"$@" >>"$folder/$1.log" 2>&1 &
		echo $! >"$folder/$1.pid"
		wait $! || sleep 0.2
	done
}

store="http://127.0.0.1:$(free_port)"
peers="http://127.0.0.1:$(free_port)"
port="$(free_port)"
token="$(openssl rand -hex 16)"
echo "$token,admin,admin,system:masters" >"$folder/tokens.csv"
openssl genrsa -out "$folder/accounts.key" 2048 2>/dev/null
export KUBECONFIG="$folder/kubeconfig"
cat >"$KUBECONFIG" <<-END
	{"apiVersion": "v1", "kind": "Config", "current-context": "it",
	"contexts": [{"name": "it", "context": {"cluster": "it", "user": "admin"}}], "users": [{"name": "admin", "user": {"token": "$token"}}],
	"clusters": [{"name": "it", "cluster": {"server": "https://127.0.0.1:$port", "certificate-authority": "$folder/certificates/apiserver.crt"}}]}
END

keep etcd --data-dir="$folder/etcd" --listen-client-urls="$store" --advertise-client-urls="$store" \
	--listen-peer-urls="$peers" --initial-advertise-peer-urls="$peers" --initial-cluster="default=$peers" &
keep kube-apiserver --etcd-servers="$store" --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none \
	--secure-port="$port" --cert-dir="$folder/certificates" --token-auth-file="$folder/tokens.csv" --authorization-mode=RBAC \
	--service-cluster-ip-range=10.96.0.0/16 --service-account-issuer=https://kubernetes.default.svc \
	--service-account-key-file="$folder/accounts.key" --service-account-signing-key-file="$folder/accounts.key" \
	--allow-privileged --disable-admission-plugins="${WITHOUT_PLUGINS:-}" &
for ((tries = 0; ; tries++)); do
	kubectl get --raw /readyz >/dev/null 2>&1 && break
	[ "$tries" -lt 600 ] || { tail "$folder"/*.log >&2; echo "the API server does not get ready" >&2; exit 1; }
	sleep 0.2
done
[ "${CONTROLLERS:-yes}" = no ] || keep kube-controller-manager --kubeconfig="$KUBECONFIG" --bind-address=127.0.0.1 --secure-port="$(free_port)" \
	--cert-dir="$folder/controllers" --service-account-private-key-file="$folder/accounts.key" --leader-elect=false \
	--root-ca-file="$folder/certificates/apiserver.crt" --use-service-account-credentials --controllers='*,-nodelifecycle' &
"$@"
