"""Writes raw and downsampled blocks in the format of Thanos, without any other program."""

import itertools
import json
import math
import struct
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path

from wire import delimited, varint

Samples = Sequence[tuple[int, float]]
# The first and the last timestamp, and the encoding followed by the data.
Chunk = tuple[int, int, bytes]

SAMPLES_PER_CHUNK = 120
# Few enough that a short block has several chunks.
WINDOWS_PER_CHUNK = 7
# A chunk of one float histogram whose fields are all zero.
HISTOGRAM = b"\x03\x00\x01" + bytes(40)
STALE = struct.unpack(">d", bytes.fromhex("7ff0000000000002"))[0]
# The last two concern downsampled blocks: the first window of the chunk lacks its sum, or all but its count.
FLAWS = ["checksum", "truncated", "misaligned", "valueless"]


def write_block(
    folder: Path,
    series: Mapping[str, Samples],
    span: tuple[int, int],
    labels: Mapping[str, str],
    resolution: int = 0,
    flaws: Mapping[str, str] = {},
) -> Path:
    """Writes the samples within `span`. In a downsampled block, the metric `native` becomes a damaged native histogram.

    A series is a metric name followed by labels, as in `up job=a`. `flaws` has one of `FLAWS` for the last chunk of a series.
    """
    block = folder / f"00{uuid.uuid4().hex[:24].upper()}"
    (block / "chunks").mkdir(parents=True)
    segment = bytearray(struct.pack(">IB3x", 0x85BD40DD, 1))
    places: dict[str, list[tuple[int, int, int]]] = {}
    selected = {name: [sample for sample in series[name] if span[0] <= sample[0] < span[1]] for name in sorted(series, key=label_pairs)}
    for name, samples in selected.items():
        chunks = aggregate_chunks(samples, resolution, name == "native", flaws.get(name)) if resolution else raw_chunks(samples)
        for at, (first, last, chunk) in enumerate(chunks, 1):
            flaw = flaws.get(name) if at == len(chunks) else None
            if flaw == "truncated":
                chunk = chunk[:5]
            places.setdefault(name, []).append((first, last, len(segment)))
            segment += varint(len(chunk) - 1) + checked(chunk)
            segment[-1] ^= flaw == "checksum"
    (block / "chunks/000001").write_bytes(segment)
    (block / "index").write_bytes(index(places))
    meta = {
        "ulid": block.name,
        "minTime": span[0],
        "maxTime": span[1],
        "stats": {"numSeries": len(places), "numSamples": sum(map(len, selected.values()))},
        "compaction": {"level": 1, "sources": [f"{span[0]:026}"]},
        "version": 1,
        "thanos": {"labels": labels, "downsample": {"resolution": resolution}, "source": "sidecar"},
    }
    (block / "meta.json").write_text(json.dumps(meta, indent="\t"))
    return block


def label_pairs(series: str) -> list[tuple[bytes, bytes]]:
    """Returns the labels in the order in which they are given. Surrogates stand for bytes that are not UTF-8."""
    pairs = (pair.partition(b"=") for pair in f"__name__={series}".encode(errors="surrogateescape").split(b" "))
    return [(name, value) for name, _, value in pairs]


def increase(values: Sequence[float]) -> float:
    return sum(value if value < before else value - before for before, value in itertools.pairwise(values))


def raw_chunks(samples: Samples) -> list[Chunk]:
    runs = (samples[at : at + SAMPLES_PER_CHUNK] for at in range(0, len(samples), SAMPLES_PER_CHUNK))
    return [(run[0][0], run[-1][0], xor_chunk(run)) for run in runs]


def aggregate_chunks(samples: Samples, resolution: int, is_histogram: bool, flaw: str | None) -> list[Chunk]:
    samples = [sample for sample in samples if not math.isnan(sample[1])]
    windows = [list(window) for _, window in itertools.groupby(samples, lambda sample: sample[0] // resolution)]
    chunks = []
    for at in range(0, len(windows), WINDOWS_PER_CHUNK):
        run = windows[at : at + WINDOWS_PER_CHUNK]
        first = run[0][0]
        last = run[-1][-1]
        times = [min(window[0][0] // resolution * resolution + resolution - 1, last[0]) for window in run]
        values = [[value for _, value in window] for window in run]
        aggregates = [[(time, function(window)) for time, window in zip(times, values)] for function in (len, sum, min, max)]
        corrected = [first[1] + increase(so_far) for so_far in itertools.accumulate(values)]
        aggregates.append([first, *zip(times, corrected), last])
        if flaw in ("misaligned", "valueless") and at + WINDOWS_PER_CHUNK >= len(windows):
            for aggregate in aggregates[1:] if flaw == "valueless" else aggregates[1:2]:
                aggregate[:] = [sample for sample in aggregate if sample[0] > times[0]]
        columns = [xor_chunk(aggregate) if aggregate else b"" for aggregate in aggregates]
        if is_histogram:
            columns[1:] = [HISTOGRAM, b"", b"", HISTOGRAM]
        chunks.append((times[0], times[-1], b"\xff" + b"".join(varint(len(column[1:])) + column for column in columns)))
    return chunks


def xor_chunk(samples: Samples) -> bytes:
    """Uses the widest code for everything that changes."""

    def bits(data: bytes) -> str:
        return f"{int.from_bytes(data):0{8 * len(data)}b}"

    out = bits(struct.pack(">H", len(samples)) + varint(2 * samples[0][0]) + struct.pack(">d", samples[0][1]))
    step = None
    for (before, old), (time, new) in itertools.pairwise(samples):
        if step is None:
            out += bits(varint(time - before))
        else:
            out += "0" if time - before == step else "1111" + bits(struct.pack(">q", time - before - step))
        step = time - before
        change = int.from_bytes(struct.pack(">d", old)) ^ int.from_bytes(struct.pack(">d", new))
        out += f"11{change:075b}" if change else "0"
    out += "0" * (-len(out) % 8)
    return b"\x01" + int(out, 2).to_bytes(len(out) // 8)


def index(places: Mapping[str, Sequence[tuple[int, int, int]]]) -> bytes:
    """`places` has the first timestamp, the last timestamp and the offset of each chunk, by series."""

    def section(entries: Sequence[bytes]) -> bytes:
        content = struct.pack(">I", len(entries)) + b"".join(entries)
        return struct.pack(">I", len(content)) + checked(content)

    symbols = sorted({text for name in places for pair in label_pairs(name) for text in pair})
    out = struct.pack(">IB", 0xBAAAD700, 2) + section([delimited(symbol) for symbol in symbols])
    series_at = len(out)
    postings: dict[tuple[bytes, bytes], list[bytes]] = {(b"", b""): []}
    for name, chunks in places.items():
        out += bytes(-len(out) % 16)
        pairs = label_pairs(name)
        for pair in [(b"", b""), *pairs]:
            postings.setdefault(pair, []).append(struct.pack(">I", len(out) // 16))
        first, last, offset = chunks[0]
        numbers = [len(pairs), *(symbols.index(text) for pair in pairs for text in pair), len(chunks), 2 * first, last - first, offset]
        for before, (first, last, offset) in itertools.pairwise(chunks):
            numbers += [first - before[1], last - first, 2 * (offset - before[2])]
        entry = b"".join(map(varint, numbers))
        out += varint(len(entry)) + checked(entry)
    series_end = len(out)
    out += bytes(-len(out) % 4)
    postings_at = len(out)
    table = []
    for (label, value), references in sorted(postings.items()):
        table.append(b"\x02" + delimited(label) + delimited(value) + varint(len(out)))
        out += section(references)
    return out + section(table) + checked(struct.pack(">6Q", 5, series_at, series_end, len(out), postings_at, len(out)))


def crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc


CRC_TABLE = [crc_of_byte(byte) for byte in range(256)]


def checked(data: bytes) -> bytes:
    """Appends the CRC-32C."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 255] ^ crc >> 8
    return data + struct.pack(">I", crc ^ 0xFFFFFFFF)
