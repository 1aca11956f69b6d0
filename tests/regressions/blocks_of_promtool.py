"""Writes Prometheus blocks with promtool."""

import json
import tempfile
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from samples import MINUTE, output


def usual_value(name: str, at: int) -> float:
    """The time of a sample in seconds, or 1 for `up`."""
    return 1 if name.startswith("up") else at // 1000


def write_blocks(
    folder: Path, series: Mapping[str, Iterable[int]], thanos: object = None, length: str = "18h", value: Callable[[str, int], float] = usual_value
) -> list[Path]:
    """Returns the new blocks in the order of their times."""
    before = set(folder.glob("*/meta.json"))
    lines = [f"{name} {value(name, at)} {at / 1000}\n" for name, times in series.items() for at in times]
    with tempfile.NamedTemporaryFile("w") as text:
        text.write("".join(lines) + "# EOF\n")
        text.flush()
        output("promtool", "tsdb", "create-blocks-from", "openmetrics", f"--max-block-duration={length}", text.name, folder)
    metas = {file: json.loads(file.read_text()) for file in set(folder.glob("*/meta.json")) - before}
    for file, meta in metas.items():
        # promtool ends a block with its last sample, and a server at a round time.
        meta["maxTime"] += -meta["maxTime"] % MINUTE
        file.write_text(json.dumps({**meta, "thanos": thanos or {}}))
    return [file.parent for file in sorted(metas, key=lambda file: metas[file]["minTime"])]
