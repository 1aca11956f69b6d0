"""Builds the images as archives, which the machines import. Nothing is pulled."""

import os
import subprocess
from pathlib import Path

SANDBOX = "localhost/pause:1"


def buildah(folder: Path) -> list[str]:
    return ["buildah", "--storage-driver=vfs", f"--root={folder}/storage", f"--runroot={folder}/state"]


def export(folder: Path, image: str) -> Path:
    archive = folder / f"{image.rpartition(':')[2]}.tar"
    subprocess.run([*buildah(folder), "push", "--quiet", image, f"docker-archive:{archive}:{image}"], check=True)
    subprocess.run([*buildah(folder), "rmi", image], check=True, stdout=subprocess.DEVNULL)
    return archive


def sandbox_image(folder: Path) -> Path:
    """The image of the process that holds a pod's namespaces."""
    context = folder / "pause"
    context.mkdir()
    source = b"#include <unistd.h>\nint main(void) { for (;;) pause(); }"
    subprocess.run(["cc", "-static", "-x", "c", "-o", context / "pause", "-"], input=source, check=True)
    (context / "Containerfile").write_text('FROM scratch\nCOPY pause /\nENTRYPOINT ["/pause"]\n')
    subprocess.run([*buildah(folder), "build", "--quiet", f"--tag={SANDBOX}", context], check=True, stdout=subprocess.DEVNULL)
    return export(folder, SANDBOX)


def pharos_image(folder: Path, tree: Path, program: str, tag: str) -> Path:
    """The image that the source tree `tree` makes of a binary."""
    image, stripped = f"localhost/pharos:{tag}", folder / "pharos"
    subprocess.run(["strip", "-o", stripped, program], check=True)
    environment = {**os.environ, "PHAROS": str(stripped), "IMAGE": image, "BUILDAH": " ".join(buildah(folder))}
    built = subprocess.run([tree / "deploy/image/build.sh"], env=environment, capture_output=True, text=True)
    assert built.returncode == 0, built.stderr
    stripped.unlink()
    return export(folder, image)
