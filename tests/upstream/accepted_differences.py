"""Checks that the tables of the manual's page of differences match `differences.toml`, or writes them."""

import argparse
import re
import tomllib
from pathlib import Path
from typing import NotRequired, TypedDict

FILE = Path(__file__).with_name("differences.toml")
PAGE = Path(__file__).resolve().parents[2] / "docs/manual/differences.md"


class Row(TypedDict):
    cells: list[str]
    names: NotRequired[list[str]]


class Table(TypedDict):
    columns: list[str]
    rows: list[Row]


def read(file: Path) -> dict[str, Table]:
    """Returns the tables by their headings."""
    tables: dict[str, Table] = tomllib.loads(file.read_text())
    for table in tables.values():
        for row in table["rows"]:
            if len(row["cells"]) != len(table["columns"]) or not all(row["cells"]):
                raise SystemExit(f"{file}: the row {row['cells']} needs a text for each of {table['columns']}.")
    return tables


def names(tables: dict[str, Table]) -> set[str]:
    return {name for table in tables.values() for row in table["rows"] for name in row.get("names", [])}


def markdown(table: Table) -> str:
    header, *rows = (f"| {' | '.join(cells)} |\n" for cells in [table["columns"], *(row["cells"] for row in table["rows"])])
    return header + "|---" * len(table["columns"]) + "|\n" + "".join(rows)


def updated(page: str, tables: dict[str, Table]) -> str:
    """Replaces the table below each heading. The page decides where a table stands, and keeps its other text."""
    parts = re.split(r"(?m)^((?:\|.*\n)+)", page)
    headings = []
    for at in range(1, len(parts), 2):
        heading = re.findall(r"(?m)^#+ (.+)", "".join(parts[:at]))[-1]
        headings.append(heading)
        if heading in tables:
            parts[at] = markdown(tables[heading])

    if sorted(headings) != sorted(tables):
        raise SystemExit(f"The page has tables below {sorted(headings)}, but the list has {sorted(tables)}.")
    return "".join(parts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="write the tables instead of checking them")
    parser.add_argument("--accepted", type=Path, default=FILE, help="the list of accepted differences")
    parser.add_argument("--page", type=Path, default=PAGE, help="the page of the manual")
    arguments = parser.parse_args()

    page = arguments.page.read_text()
    expected = updated(page, read(arguments.accepted))
    if arguments.write:
        arguments.page.write_text(expected)
    elif page != expected:
        raise SystemExit(f"The tables of {arguments.page} differ from {arguments.accepted}. Edit the latter, and run `make reference`.")


if __name__ == "__main__":
    main()
