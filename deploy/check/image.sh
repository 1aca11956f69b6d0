#!/usr/bin/env bash
# The image, in the namespaces that check.sh gives it: its own command, user, volume and health check, on a read-only root folder.
# buildah runs it by chroot, which needs no container runtime and no control groups.
set -euo pipefail
# shellcheck disable=SC2034 # common.sh uses it.
WAY="$1"
[ $$ = 1 ] || { echo "deploy/check.sh calls this" >&2; exit 1; }
. "$DEPLOY/check/common.sh"

skip_without "$CHECK" buildah curl jq ip pgrep ${EMULATOR:+"$EMULATOR"}
ip link set lo up
# Where buildah keeps images and containers.
mount -t tmpfs memory /run
mount -t tmpfs memory /var/lib
export TMPDIR=/run STORAGE_DRIVER=vfs BUILDAH_ISOLATION=chroot IMAGE=localhost/pharos:check
buildah from scratch >"$WORK/log" 2>&1 || skip "$CHECK" "buildah does not work here: $(tail -n 1 "$WORK/log")"
trap '[ $? = 0 ] || tail -n 40 "$WORK/log" >&2' EXIT

"$DEPLOY/image/build.sh" >"$WORK/log" 2>&1
container="$(buildah from --pull-never "$IMAGE")"
root="$(buildah mount "$container")"
took "image: built, $(du --summarize --apparent-size --block-size=MB "$root" | cut -f 1)"

described() { buildah inspect --type=image "$IMAGE" | jq --raw-output ".Docker.config | $1"; }
mapfile -t command < <(described '.Entrypoint + .Cmd | .[]')
mapfile -t health_check < <(described '.Healthcheck.Test[1:][]')
options=(--network=host --cap-drop=all)
emulator=()
if [ -n "${EMULATOR:-}" ]; then
	# With the libraries of this machine that it needs itself; the program has only those of the image.
	emulator=("$(command -v "$EMULATOR")")
	for file in "${emulator[0]}" $(ldd "${emulator[0]}" 2>/dev/null | grep -o '/[^ ]*'); do
		options+=(--volume="$file:$file:ro")
		install -D /dev/null "$root$file"
	done
fi
run() { buildah run "${options[@]}" "$container" -- "${emulator[@]}" "$@" </dev/null; }

run "${command[0]}" --version >"$WORK/log" 2>&1 || fail "the program does not start"
! run "${health_check[@]}" >"$WORK/log" 2>&1 || fail "the health check passes without a node"

# buildah has no flag for a read-only root folder, and writes there before and after a run: so only the node's own view of it stays read-only.
mkdir -p "$root"/{dev,proc,run,sys}
touch "$root"/{etc/hostname,etc/resolv.conf,run/.containerenv}
mount --bind -o ro "$root" "$root"
SECONDS=0
run "${command[@]}" >"$WORK/log" 2>&1 &
await has_graph pharos
took "image: from nothing to a graph"
# An emulator cannot start another program of its architecture.
[ -n "${EMULATOR:-}" ] || await runs_sql
mount -o remount,bind,rw "$root"
run "${health_check[@]}" >>"$WORK/log" 2>&1 || fail "the health check fails"
node="$(pgrep --newest --full -- "${command[*]}")"
[ "$(ps --format uid= --pid "$node")" -ne 0 ] || fail "the node runs as root"
[[ "$(awk '$5 == "/" { print $6 }' "/proc/$node/mountinfo")" = ro,* ]] || fail "the root folder is not read-only"
[ -s "/proc/$node/root$(described '.Volumes | keys[0]')/cluster/node.json" ] || fail "the node keeps nothing in its volume"
kill "$node"
wait $! || fail "the node does not end in order"
