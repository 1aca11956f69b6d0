#!/usr/bin/env bash
# Runs the tests in pods/ on a Kubernetes cluster that exists only in namespaces of its own. It needs root. Arguments go to pytest.
#   PHAROS    the binary under test
#   RELEASED  the binary of the release that is upgraded
#   COMMIT    the commit of that release, which has its chart and its image, by default b7aed4fe
#   OUT       a folder that receives the logs of all servers and pods, as logs.tar.gz
set -euo pipefail
PHAROS="$(realpath --canonicalize-existing "${PHAROS:?set PHAROS to the binary under test}")"
RELEASED="${RELEASED:+$(realpath --canonicalize-existing "$RELEASED")}"
OUT="${OUT:+$(realpath --canonicalize-missing "$OUT")}"
cd "$(dirname "$0")/../.."
. tests/skip.sh
. tests/kubernetes/pods/cgroups.sh

check="the tests on Kubernetes"
release="${COMMIT:-b7aed4fe}"
python="${PYTHON:-python3}"
skip_without "$check" buildah cc containerd coredns ctr etcd helm ip iptables kube-apiserver kube-controller-manager kube-proxy \
	kube-scheduler kubectl kubelet openssl ptp runc strip weed
"$python" -c 'import cramjam, pytest' 2>/dev/null || skip "$check" "$python lacks cramjam or pytest, which make peers installs"
unshare --net --mount --pid --cgroup --fork true 2>/dev/null || skip "$check" "namespaces cannot be created here, which needs root"
# With version 2, the kubelets would need controllers that only a change to the host's own groups can delegate.
[ -w /sys/fs/cgroup/memory/cgroup.procs ] || skip "$check" "this machine has no writable control groups of version 1"

work="$(mktemp -d "${TMPDIR:-/tmp}/pharos-kubernetes.XXXXXX")"
end() {
	trap '' INT TERM HUP
	# The kernel kills all processes of a PID namespace with its first one. The mounts and networks end with them.
	# shellcheck disable=SC2046 # The output is a list of words.
	kill -KILL $(jobs -p) 2>/dev/null || true
	wait 2>/dev/null
	remove_cgroups "${work##*/}"
	if [ -n "$OUT" ]; then
		mkdir -p "$OUT"
		(cd "$work" && find . -maxdepth 2 -name '*.log' | tar --create --gzip --file="$OUT/logs.tar.gz" --files-from=-)
	fi
	rm -rf "$work"
}
trap end EXIT
# Without a handler, a second signal would end the shell before it has cleaned up. `timeout` sends two.
trap 'trap "" INT TERM HUP; exit 130' INT TERM HUP

ignored=()
if [ -n "$RELEASED" ] && git cat-file -e "$release" 2>/dev/null; then
	mkdir "$work/released"
	git archive "$release" Cargo.toml deploy | tar --extract --directory="$work/released"
else
	record_skip "the upgrade on Kubernetes" "it needs RELEASED set to the pharos binary of $release, and that commit"
	RELEASED="" ignored=(--deselect=test_lifecycle.py::test_an_upgrade)
fi

# No proxy, kubeconfig or credentials of the caller reach the cluster. In the background, it cannot delay the trap.
env --ignore-environment PATH="$PATH" WORK="$work" PHAROS="$PHAROS" RELEASED="$RELEASED" \
	HOST_NAMESPACES="$(readlink /proc/self/ns/{net,mnt,pid,cgroup,uts,ipc})" PYTHONPATH=tests/kubernetes:tests/regressions:tests/compat \
	unshare --net tests/kubernetes/pods/isolate.sh "$work" "$python" -B -u -m pytest -p no:cacheprovider --verbose --capture=no \
	--exitfirst --tb=short --rootdir=tests/kubernetes/pods "${ignored[@]}" tests/kubernetes/pods "$@" &
wait $!
