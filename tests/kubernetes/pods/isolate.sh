#!/usr/bin/env bash
# isolate.sh FOLDER COMMAND...: runs a command in new mount, PID, cgroup, UTS and IPC namespaces. The caller provides the network
# namespace. The host's files and kernel settings are read-only there, except for FOLDER, whose name the host name and the cgroups get.
# The cluster runs in this way, and so does each machine inside it. Killing this process kills all that it has started.
set -euo pipefail
. "$(dirname "$0")/cgroups.sh"
folder="$1"
if [ $$ != 1 ]; then
	enter_cgroups "${folder##*/}"
	exec unshare --mount --propagation=private --pid --cgroup --uts --ipc --fork --kill-child --mount-proc "$0" "$@"
fi

read_only() { mount --options=remount,bind,ro "$1"; }

disks="$(findmnt --real --noheadings --list --output=TARGET)"
mount --bind "$folder" "$folder"
while read -r disk; do
	# A mount point that an outer namespace has covered is out of reach.
	if mountpoint --quiet "$disk"; then read_only "$disk"; fi
done <<<"$disks"
mount --types=tmpfs tmpfs /run
for path in /var/lib /var/log; do
	mkdir -p "$folder$path"
	mount --bind "$folder$path" "$path"
done

# Mounted again, /sys shows only this namespace's network devices and control groups.
mounted="$(hierarchies)"
umount --lazy /sys
mount --types=sysfs sysfs /sys
read_only /sys
mount --types=tmpfs tmpfs /sys/fs/cgroup
while read -r type target options; do
	mount --mkdir --types="$type" --options="$options" "$type" "$target"
done <<<"$mounted"

# Only the network's settings belong to a namespace.
mount --bind /proc/sys/net /proc/sys/net
mount --rbind /proc/sys /proc/sys
read_only /proc/sys

export HOME="$folder" TMPDIR="$folder"
hostname "${folder##*/}"
ip link set lo up
# The shell stays the first process, because it reaps orphans.
"${@:2}" &
wait $!
