#!/usr/bin/env bash
# Packs a program, installs it in each way of docs/manual/install.md until a graph has points, and prints how long that took:
#     PHAROS=target/dist/pharos deploy/check.sh [archive] [deb] [rpm] [image]
# Each way has mounts, processes and a network of its own, and leaves nothing on this machine. It needs root.
# A way that cannot run here is skipped as tests/skip.sh describes.
#   PHAROS    the program, without its symbols
#   RELEASED  the program of an earlier release, whose packages are upgraded and gone back to (PHAROS itself unless given)
#   EMULATOR  qemu-aarch64, for a program of another architecture: only its image runs. See the two build.sh for RUNS, SYSROOT and NFPM
set -euo pipefail
PHAROS="$(realpath "${PHAROS:?set PHAROS to the program}")"
RELEASED="${RELEASED:+$(realpath "$RELEASED")}"
DEPLOY="$(dirname "$(realpath "$0")")"
. "$DEPLOY/check/common.sh"
[ $# -gt 0 ] || set -- archive deb rpm image
for way; do
	[[ "$way" =~ ^(archive|deb|rpm|image)$ ]] || fail "$way is none of archive, deb, rpm and image"
done
apart=(unshare --mount --net --pid --fork --kill-child --mount-proc)
"${apart[@]}" true 2>/dev/null || skip "$CHECK" "namespaces cannot be created here, which needs root"

WORK="$(mktemp -d "${TMPDIR:-/tmp}/pharos-deploy.XXXXXX")"
export PHAROS RELEASED DEPLOY WORK
end() {
	for group in $(control_groups); do
		[ ! -d "$group" ] || find "$group" -depth -type d -delete || true
	done
	rm -rf "$WORK"
}
trap end EXIT

# The packager is fetched once, and apart from the build: a machine that cannot get it has found no fault.
find_packager() {
	export NFPM="${NFPM:-$(command -v nfpm)}"
	[ -z "$NFPM" ] || return 0
	GOBIN="$WORK" go install "$(grep -o 'github.com/goreleaser/[^}]*' "$DEPLOY/package/build.sh")" 2>"$WORK/log" && NFPM="$WORK/nfpm"
}
pack() {
	[ ! -d "$WORK/new" ] || return 0
	OUT="$WORK/new" "$DEPLOY/package/build.sh" >/dev/null
	(cd "$WORK/new" && sha256sum --check --quiet sha256sums.txt)
	took "packages: built"
	if [ -n "$RELEASED" ]; then
		# shellcheck disable=SC2097,SC2098 # RUNS defaults to the outer value of PHAROS.
		RUNS="${RUNS:-$PHAROS}" PHAROS="$RELEASED" RELEASE=0 OUT="$WORK/old" "$DEPLOY/package/build.sh" >/dev/null
	else
		cp --recursive --link "$WORK/new" "$WORK/old"
	fi
}

for way; do
	script=image.sh
	if [ "$way" != image ]; then
		script=packages.sh
		find_packager || {
			record_skip "$CHECK $way" "nfpm is not installed and Go cannot build it: $(tail -n 1 "$WORK/log")"
			continue
		}
		SECONDS=0
		pack
	fi
	"${apart[@]}" "$DEPLOY/check/$script" "$way"
done
