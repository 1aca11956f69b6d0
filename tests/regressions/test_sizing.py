"""The examples of sizing.md had drifted from its constants, and those from the measurements."""

import re
from pathlib import Path

import pytest

PAGE = (Path(__file__).parents[2] / "docs/manual/sizing.md").read_text()
MEASURED = (Path(__file__).parents[2] / "docs/performance.md").read_text()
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


def measured(row, column):
    """Returns the number so many cells after each cell of performance.md that has the text `row`."""
    rests = re.findall(rf"\| {re.escape(row)} \|(.*)", MEASURED)
    return [numbers(rest.split("|")[column])[0] for rest in rests]


def test_the_constants_are_the_measured_ones():
    def stated(pattern):
        return numbers(re.search(pattern, PAGE)[0])

    of_one = measured("Memory per series, bytes", 0) + numbers(re.search(r"\d+ bytes per series", MEASURED)[0])
    of_three = measured("Memory per series, bytes", 3)
    for found, expected in [
        (cell("[Remote write]", 0), measured("CPU per sample, µs", 0)),
        (cell("[Remote write]", 1), measured("CPU per sample, µs", 3)),
        (stated(r"\d+ millicores"), measured("Mean CPU, millicores", 0)),
        (stated(r"\d+ MB for 240,000")[:1], [measured("Mean memory, MB", 0)[0] / 3]),
        (stated(r"\d+ MB at the peak"), [measured("Peak memory, MB", 0)[0] / 3]),
        (stated(r"\d+ to \d+ bytes per series"), [min(of_one), max(of_one)]),
        (stated(r"each node of a cluster \d+\sto\s\d+"), [total / 3 for total in of_three]),
        (stated(r"[\d.]+ to [\d.]+ bytes per sample"), measured("By target", 0) + measured("Shuffled", 0)),
        (stated(r"retention \* [\d.]+"), numbers(re.search(r"a sample takes\s[\d.]+", MEASURED)[0])),
    ]:
        assert found == pytest.approx(expected, rel=0.03)
