#!/usr/bin/env bash
# machine.sh FOLDER IMAGE_ARCHIVE...: runs containerd, the kubelet and kube-proxy with the files that machines.py has written.
set -euo pipefail
"$PYTHON" -B "$(dirname "$0")/isolation.py"
cd "$1"

# The kubelet insists on these values, and would otherwise set them for the whole host. It gets plain files to read instead.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
	echo "${setting#*=}" >"${setting//\//.}"
	mount --bind "${setting//\//.}" "/proc/sys/${setting%=*}"
done
echo 1 >/proc/sys/net/ipv4/ip_forward
# Volumes must propagate to containers. No mount here is a peer of one outside.
mount --make-rshared /

containerd --config=containerd.toml &
until [ -S /run/containerd/containerd.sock ]; do
	kill -0 $!
	sleep 0.2
done
for archive in "${@:2}"; do
	ctr --namespace=k8s.io images import "$archive"
done
kubelet --config=kubelet.json --kubeconfig="$KUBECONFIG" --node-ip="$ADDRESS" --node-labels="topology.kubernetes.io/zone=$HOSTNAME" &
# The size of the connection table belongs to the host.
kube-proxy --kubeconfig="$KUBECONFIG" --cluster-cidr="$POD_NETWORK" --conntrack-max-per-core=0 --oom-score-adj=0 &
wait -n
