"""Scrape targets that come, go, fail and change, with the series and alerts that they should give."""

import json
import random
from dataclasses import dataclass, field
from pathlib import Path

from mocks import Request, Response

Labels = frozenset[tuple[str, str]]


def labels(*common: tuple[str, str], **pairs: str) -> Labels:
    return frozenset([*common, *pairs.items()])


@dataclass
class Target:
    # A pod fails as soon as it leaves discovery, and a server only when it is down.
    kind: str
    revision: int = 0
    is_listed: bool = True
    is_up: bool = True
    items: set[str] = field(default_factory=lambda: {"a", "b"})


class Fleet:
    """Responds for all targets, which differ in their paths. It is for a job `fleet` with `honor_labels`."""

    def __init__(self, file: Path, size: int) -> None:
        self.file = file
        self.targets = {f"t{number}": Target("pod" if number % 3 == 0 else "server") for number in range(size)}

    def __call__(self, request: Request) -> Response:
        name = request.path[1:]
        target = self.targets[name]
        # The second series of an item belongs to another partition than its target.
        lines = [f'own{{item="{item}"}} 1\nrelayed{{job="batch",instance="{name}{item}"}} 1\n' for item in target.items]
        return Response(200 if target.is_up else 500, "".join(lines), {"Content-Type": "text/plain; version=0.0.4"})

    def listed(self) -> dict[str, Target]:
        return {name: target for name, target in self.targets.items() if target.is_listed}

    def publish(self, address: str) -> None:
        groups = [
            {
                "targets": [address],
                "labels": {"__metrics_path__": f"/{name}", "instance": name, "kind": it.kind, "revision": str(it.revision)},
            }
            for name, it in self.listed().items()
        ]
        self.file.with_suffix(".new").write_text(json.dumps(groups))
        self.file.with_suffix(".new").replace(self.file)

    def change(self, rng: random.Random) -> None:
        """Makes at most one change to each target, so that the alerts do not depend on the order in which changes are seen."""
        for target in self.targets.values():
            change = rng.choice(["listing", "health", "labels", "items", "nothing"])
            if change == "listing" or not target.is_listed or (change, target.kind) == ("health", "pod"):
                target.is_listed = not target.is_listed
                target.is_up = target.is_listed if target.kind == "pod" else target.is_up
            elif change == "health":
                target.is_up = not target.is_up
            elif change == "labels":
                target.revision += 1
            elif change == "items":
                target.items = set(rng.sample("abcde", 2))

    def series(self) -> dict[Labels, str]:
        found = {}
        for name, target in self.listed().items():
            common = labels(kind=target.kind, revision=str(target.revision))
            own = labels(*common, job="fleet", instance=name)
            for metric in ["up", "recorded"]:
                found[labels(*own, __name__=metric)] = str(int(target.is_up))
            for item in target.items if target.is_up else ():
                found[labels(*own, __name__="own", item=item)] = "1"
                found[labels(*common, __name__="relayed", job="batch", instance=name + item)] = "1"
        return found

    def alerts(self) -> set[Labels]:
        down = [(name, target) for name, target in self.listed().items() if not target.is_up]
        return {labels(alertname="Down", job="fleet", instance=name, kind=it.kind, revision=str(it.revision)) for name, it in down}
