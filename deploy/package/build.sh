#!/usr/bin/env bash
# Makes the release archive, .deb and .rpm of a built program, and their checksums. `make packages` calls it.
#   PHAROS   the program, without its symbols
#   OUT      the folder for what is made
#   RUNS     a program of the same source that runs on this machine, for pages and completions (PHAROS, unless that is for another machine)
#   VERSION  the one of Cargo.toml unless given
#   NFPM     the packager: https://nfpm.goreleaser.com, by Go unless given
set -euo pipefail
pharos="$(realpath "${PHAROS:?set PHAROS to the program}")"
runs="$(realpath "${RUNS:-$pharos}")"
mkdir -p "${OUT:?set OUT to a folder}"
out="$(realpath "$OUT")"
cd "$(dirname "$0")/../.."
nfpm="${NFPM:-go run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1}"

VERSION="${VERSION:-$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)}"
RELEASE="${RELEASE:-1}"
MAINTAINER="${MAINTAINER:-Pharos <root@localhost>}"
case "$(readelf --file-header "$pharos")" in
*X86-64*) ARCH=amd64 ;;
*AArch64*) ARCH=arm64 ;;
*) echo "$pharos is neither for x86-64 nor for arm64" >&2 && exit 1 ;;
esac
# The newest symbols of the C library that it asks for.
GLIBC="$(readelf --version-info --wide "$pharos" | grep -o 'GLIBC_[0-9.]*' | sed s/GLIBC_// | sort -uV | tail -n 1)"

name="pharos-$VERSION.linux-$ARCH"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
stage="$work/stage"
mkdir -p "$stage"/{completions,rules,grafana,docs}
install "$pharos" "$stage/pharos"
cp LICENSE deploy/package/{prometheus.yml,alertmanager.yml,pharos.service} "$stage"
cp -r docs/manual docs/*.md "$stage/docs"
cp deploy/pharos-alerts.yml "$stage/rules/pharos.yml"
cp deploy/grafana/dashboards/*.json "$stage/grafana"
"$runs" man "$stage/man"
"$runs" completion bash >"$stage/completions/pharos.bash"
"$runs" completion zsh >"$stage/completions/_pharos"
"$runs" completion fish >"$stage/completions/pharos.fish"
chmod -R u=rwX,go=rX "$stage"

# The same input gives the same archive.
tar --create --directory="$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@${SOURCE_DATE_EPOCH:-0}" \
	--transform="s,^stage,$name," stage |
	gzip --no-name >"$out/$name.tar.gz"
gzip --no-name --best "$stage"/man/*
cp -r deploy/package "$work/package"
cd "$work"
export VERSION RELEASE MAINTAINER ARCH GLIBC
for packager in deb rpm; do
	$nfpm package --config package/nfpm.yaml --packager "$packager" --target "$out"
done
cd "$out"
sha256sum -- *.{tar.gz,deb,rpm} >sha256sums.txt
ls -l --human-readable
