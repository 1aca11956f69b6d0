#!/usr/bin/env bash
# Builds all files of a release from a compiled binary, and their checksums. `make dist` calls this script.
#   PHAROS   path of the stripped binary
#   OUT      the folder for the files
# It needs buildah and Helm. package/build.sh and image/build.sh describe further variables.
set -euo pipefail
PHAROS="$(realpath "${PHAROS:?set PHAROS to the path of the binary}")"
mkdir -p "${OUT:?set OUT to a folder}"
OUT="$(realpath "$OUT")"
export PHAROS OUT
cd "$(dirname "$0")/.."
version="$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)"
read -r -a buildah <<<"${BUILDAH:-buildah}"
for program in "${buildah[0]}" helm; do
	command -v "$program" >/dev/null || { echo "$program is not installed" >&2 && exit 1; }
done

deploy/package/build.sh >/dev/null

export IMAGE="localhost/pharos:$version"
deploy/image/build.sh >/dev/null
arch="$("${buildah[@]}" inspect --type=image --format='{{.Docker.Architecture}}' "$IMAGE")"
archive="$OUT/pharos-$version.linux-$arch.image.tar"
# buildah does not overwrite an archive.
rm -f "$archive"
"${buildah[@]}" push --quiet "$IMAGE" "docker-archive:$archive:$IMAGE"
gzip --no-name --force "$archive"

helm package deploy/helm/pharos --destination "$OUT" >/dev/null

cd "$OUT"
sha256sum -- *.{tar.gz,deb,rpm,tgz} >sha256sums.txt
cat sha256sums.txt
