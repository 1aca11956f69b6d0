"""The examples of sizing.md had drifted from the constants on the same page."""

import re
from pathlib import Path

import pytest

PAGE = (Path(__file__).parents[2] / "docs/manual/sizing.md").read_text()
DAY_SECONDS = 86_400


def numbers(text):
    return [float(number.replace(",", "")) for number in re.findall(r"\d[\d,]*(?:\.\d+)?", text)]


def cell(row, column):
    (line,) = [line for line in PAGE.splitlines() if line.startswith(f"| {row}")]
    return numbers(line.split("|")[2 + column])


def constant(pattern):
    return float(re.search(pattern, PAGE)[1])


@pytest.mark.parametrize("column", [0, 1])
def test_the_examples_follow_from_the_constants(column):
    series = cell("Estimate", column)[0] * 1e6
    nodes = cell("Nodes and partitions", column)[0]
    rate = series / constant(r"a (\d+)-second interval and")
    samples = rate * constant(r"(\d+) days of retention") * DAY_SECONDS
    for row, expected in {
        "Samples per second": [rate],
        "Memory per node": [series * 3 / nodes * constant(r"([\d.]+) KB for each series") / 1e6],
        "CPU for ingestion": [rate * microseconds / 1e6 for microseconds in cell("[Remote write]", 1)],
        "Raw data files": [samples * constant(r"retention \* ([\d.]+) bytes") / 1e9],
    }.items():
        assert cell(row, column) == pytest.approx(expected, rel=0.03), row
