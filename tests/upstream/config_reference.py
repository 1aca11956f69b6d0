"""Turns the configuration reference of Prometheus or Alertmanager into a tree of keys.

Each heading such as `<tls_config>` starts a section, whose first block of pseudo-YAML lists its keys. The notation is too
irregular to tell a list from a mapping, so the tree does not say which a key holds.
"""

import re

type Keys = dict[str, Keys]

# Stands for a key that the user chooses, such as the name of a header.
ANY_KEY = "NAME"
ROOT = ""
# These sections describe values, and their blocks are examples.
VALUE_SECTIONS = {"matcher", "jira_field"}
# The first block of these sections shows another file.
LAST_BLOCK_SECTIONS = {"file_sd_config"}

HEADING_OR_BLOCK = re.compile(r"^#+ `<(\w+)>`|^```yaml\n(.*?)^```", re.MULTILINE | re.DOTALL)
LINE = re.compile(r"(?P<indent> *)(?:\[ *)?(?P<dash>- +)?(?:(?P<key>\w+|<\w+>):(?= |$))?(?P<value>.*)")


def parse(page: str) -> Keys:
    blocks = blocks_by_section(page)
    reached: set[str] = set()

    def expand(section: str, parents: frozenset[str]) -> Keys:
        reached.add(section)
        keys: Keys = {}
        for path, placeholder in entries(blocks[section]):
            below = keys
            for key in path:
                below = below.setdefault(key, {})
            # A route contains routes.
            if placeholder in blocks and placeholder not in parents:
                below.update(expand(placeholder, parents | {placeholder}))
        return keys

    keys = expand(ROOT, frozenset())
    if unreached := blocks.keys() - reached:
        raise SystemExit(f"No key of the configuration reference leads to {sorted(unreached)}. Adapt config_reference.py.")
    return keys


def blocks_by_section(page: str) -> dict[str, str]:
    blocks: dict[str, str] = {}
    section = ROOT
    for heading, block in HEADING_OR_BLOCK.findall(page):
        if heading:
            section = heading
        elif section not in VALUE_SECTIONS and (section not in blocks or section in LAST_BLOCK_SECTIONS):
            blocks[section] = block
    return blocks


def entries(block: str) -> list[tuple[list[str], str | None]]:
    """Returns the path of keys for each line, and the name of the placeholder that is its value."""
    block = re.sub(r"(?s)default = \{\n.*?\n\}", "", block)
    found: list[tuple[list[str], str | None]] = []
    open_keys: list[tuple[int, str]] = []
    for text in block.splitlines():
        line = LINE.match(text)
        if not line or not text.strip() or text.lstrip().startswith("#"):
            continue

        # The items of a list may have the same indentation as its key.
        column = len(line["indent"]) + len(line["dash"] or "")
        open_keys = [(start, key) for start, key in open_keys if start < column]
        if line["key"]:
            start = line.start("key") if line["dash"] else column
            open_keys.append((start, ANY_KEY if line["key"].startswith("<") else line["key"]))

        placeholder = re.match(r"[ \[]*<(\w+)>", line["value"])
        found.append(([key for _, key in open_keys], placeholder[1] if placeholder else None))
    return found
