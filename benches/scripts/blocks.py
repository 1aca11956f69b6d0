"""Writes TSDB blocks for `pharos import`. Series may share a chunk, so that Python can generate months of samples.

The blocks have no postings, which Prometheus would need.
"""

import json
import struct
from functools import reduce
from pathlib import Path

from wire import delimited, varint

CRC_TABLE = [reduce(lambda crc, _: crc >> 1 ^ 0x82F63B78 * (crc & 1), range(8), byte) for byte in range(256)]
XOR_ENCODING = b"\x01"


def with_checksum(content: bytes) -> bytes:
    crc = 0xFFFFFFFF
    for byte in content:
        crc = CRC_TABLE[(crc ^ byte) & 255] ^ crc >> 8
    return content + struct.pack(">I", crc ^ 0xFFFFFFFF)


def encode_values(values: list[int], interval_ms: int) -> bytes:
    """Returns the part of an XOR chunk that follows its first timestamp."""
    words = [int.from_bytes(struct.pack(">d", value), "big") for value in values]
    changes = []
    for before, word in zip(words, words[1:]):
        xor = f"{before ^ word:064b}"
        leading = min(xor.find("1"), 31)
        significant = xor[leading:].rstrip("0")
        changes.append(f"11{leading:05b}{len(significant) % 64:06b}{significant}" if before != word else "0")
    # The bit between two values says that the interval has not changed.
    bits = "0".join(changes)
    bits += "0" * (-len(bits) % 8)
    return words[0].to_bytes(8, "big") + varint(interval_ms) + int(bits, 2).to_bytes(len(bits) // 8, "big")


def write_block(folder: Path, times: range, chunks: list[bytes], series: list[tuple[dict[str, str], int]]) -> None:
    """Each of `chunks` comes from `encode_values`, and each series has the index of its only chunk."""
    block = folder / f"{times.start:026}"
    (block / "chunks").mkdir(parents=True)
    segment, offsets = bytearray(struct.pack(">IB3x", 0x85BD40DD, 1)), []
    for values in chunks:
        offsets.append(len(segment))
        chunk = struct.pack(">H", len(times)) + varint(times.start << 1) + values
        segment += varint(len(chunk)) + with_checksum(XOR_ENCODING + chunk)
    (block / "chunks" / "000001").write_bytes(segment)

    texts = sorted({text for labels, _ in series for label in labels.items() for text in label})
    symbols = {text: varint(number) for number, text in enumerate(texts)}
    table = struct.pack(">I", len(texts)) + b"".join(delimited(text.encode()) for text in texts)
    index = bytearray(struct.pack(">IBI", 0xBAAAD700, 2, len(table)) + with_checksum(table))
    contents = struct.pack(">QQ32x", 5, len(index))
    one_chunk = varint(1) + varint(times.start << 1) + varint(times[-1] - times.start)
    for labels, at in sorted((sorted(labels.items()), at) for labels, at in series):
        entry = varint(len(labels)) + b"".join(symbols[name] + symbols[value] for name, value in labels) + one_chunk + varint(offsets[at])
        index += bytes(-len(index) % 16) + varint(len(entry)) + with_checksum(entry)
    (block / "index").write_bytes(index + with_checksum(contents))

    stats = {"numSeries": len(series), "numChunks": len(series), "numSamples": len(series) * len(times)}
    (block / "meta.json").write_text(json.dumps({"ulid": block.name, "minTime": times.start, "maxTime": times.stop, "stats": stats, "version": 1}))
