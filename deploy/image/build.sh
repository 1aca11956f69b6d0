#!/usr/bin/env bash
# Builds the container image from a compiled binary. It uses buildah and needs no registry. `make image` calls this script.
#   PHAROS   path of the stripped binary
#   IMAGE    image name and tag (default: localhost/pharos:VERSION)
#   SYSROOT  location of the C library if the binary is for another architecture, such as /usr/aarch64-linux-gnu
#   BUILDAH  the buildah command, with any options
set -euo pipefail
pharos="$(realpath "${PHAROS:?set PHAROS to the path of the binary}")"
cd "$(dirname "$0")/../.."
version="$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)"
image="${IMAGE:-localhost/pharos:$version}"
case "$(readelf --file-header "$pharos")" in
*X86-64*) arch=amd64 ;;
*AArch64*) arch=arm64 ;;
*) echo "$pharos is not an x86-64 or arm64 binary" >&2 && exit 1 ;;
esac

# Prints the path of a shared library, from SYSROOT if it is set and otherwise from the host's dynamic linker.
library() {
	if [ -n "${SYSROOT:-}" ]; then
		find "$SYSROOT/lib" -name "$1" -print -quit
	else
		ldd "$pharos" | awk -v name="$1" '$1 == name { print $3 }'
	fi
}

context="$(mktemp -d)"
trap 'rm -rf "$context"' EXIT
root="$context/root"
mkdir -p "$context/data" "$root"/{bin,lib,lib64,tmp,etc/pharos/rules,etc/ssl/certs}
chmod 1777 "$root/tmp"
install "$pharos" "$root/bin/pharos"
interpreter="$(readelf --program-headers "$pharos" | sed -n 's/.*interpreter: \(.*\)]/\1/p')"
cp --dereference "${SYSROOT:-}$interpreter" "$root$interpreter"
for name in $(readelf --dynamic "$pharos" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p'); do
	[ "$name" = "${interpreter##*/}" ] || cp --dereference "$(library "$name")" "$root/lib/$name"
done
cp --dereference "${CERTIFICATES:-/etc/ssl/certs/ca-certificates.crt}" "$root/etc/ssl/certs/ca-certificates.crt"
echo 'pharos:x:65532:65532::/var/lib/pharos:/bin/false' >"$root/etc/passwd"
echo 'pharos:x:65532:' >"$root/etc/group"
printf '127.0.0.1 localhost\n::1 localhost\n' >"$root/etc/hosts"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
cp deploy/image/prometheus.yml "$root/etc/pharos/prometheus.yml"
cp deploy/pharos-alerts.yml "$root/etc/pharos/rules/pharos.yml"
chmod -R u=rwX,go=rX "$root/etc" "$root/lib" "$root/lib64" "$root/bin"

# Only the Docker image format supports health checks.
${BUILDAH:-buildah} build --format=docker --arch="$arch" --layers=false --timestamp="${SOURCE_DATE_EPOCH:-0}" \
	--label=org.opencontainers.image.version="$version" --label=org.opencontainers.image.licenses=Apache-2.0 \
	--tag="$image" --file=deploy/image/Containerfile "$context"
