# shellcheck shell=bash
# A machine to throw away: the files of this one below an overlay in memory, with a systemd of its own that runs nothing but its journal.
# It has the network of the caller, and ends with the caller's namespaces.

ROOT="$WORK/memory/root"

boot() {
	skip_without "$CHECK" systemd-nspawn /usr/lib/systemd/systemd nsenter pgrep
	for path in /usr/bin/pharos /etc/pharos /var/lib/pharos; do
		[ ! -e "$path" ] || skip "$CHECK" "this machine already has $path"
	done
	mkdir -p "$WORK/memory"
	mount -t tmpfs memory "$WORK/memory"
	mount -t tmpfs memory /run
	mkdir "$WORK"/memory/{root,upper,work}
	mount -t overlay overlay -o "lowerdir=/,upperdir=$WORK/memory/upper,workdir=$WORK/memory/work" "$ROOT" ||
		skip "$CHECK" "an overlay file system cannot be mounted here"
	# This machine's services and disks, its ban on starting services, and packages that it would download.
	rm -rf "$ROOT"/etc/systemd/system/* "$ROOT"/usr/lib/systemd/system/*.wants "$ROOT"/etc/{fstab,crypttab} \
		"$ROOT/usr/sbin/policy-rc.d" "$ROOT"/etc/apt/sources.list{,.d/*}
	(
		for group in $(control_groups); do
			mkdir -p "$group/$WAY"
			echo 0 >"$group/$WAY/cgroup.procs"
		done
		exec systemd-nspawn --directory="$ROOT" --register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=pipe \
			--bind-ro="$WORK/new:/srv/clone/target/dist/packages" --bind-ro="$WORK/old:/srv/old" --boot -- --unit=basic.target
	) </dev/null >"$WORK/log" 2>&1 &
	SPAWNER=$!
	{ comes_true has_booted_or_ended && inside systemctl start systemd-journald; } ||
		skip "$CHECK" "systemd does not start here: $(tail -n 3 "$WORK/log")"
	trap '[ $? = 0 ] || inside journalctl --no-pager --lines=40 --unit=pharos >&2' EXIT
}

has_booted_or_ended() { ! kill -0 "$SPAWNER" || inside systemctl is-active basic.target; }

inside() {
	local first
	first="$(pgrep --parent "$SPAWNER" --exact systemd)" &&
		nsenter --target "$first" --all env --ignore-environment --chdir=/srv/clone PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root "$@"
}

# Commands as a person types them in a clone, who says yes to questions. What they print is shown when one fails.
# rpm stands in for dnf, and looks at no dependencies: on Debian it knows of no installed package.
typed() {
	inside bash -euc '
		sudo() { "$@"; }
		apt() { DEBIAN_FRONTEND=noninteractive command apt --yes "$@"; }
		dnf() { if [ "$1" = remove ]; then rpm --erase "$2"; else rpm --upgrade --force --nodeps "$2"; fi; }
		'"$1" </dev/null >"$WORK/log" 2>&1 || fail "$1"$'\n'"$(cat "$WORK/log")"
}
