"""Encodes and decodes protobuf without a schema."""

import struct
from collections.abc import Iterator


def varint(number: int) -> bytes:
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    return bytes([*out, number])


def delimited(content: bytes) -> bytes:
    return varint(len(content)) + content


def field(number: int, content: int | float | str | bytes) -> bytes:
    if isinstance(content, int):
        return varint(number << 3) + varint(content)
    if isinstance(content, float):
        return varint(number << 3 | 1) + struct.pack("<d", content)
    return varint(number << 3 | 2) + delimited(content.encode() if isinstance(content, str) else content)


def take_varint(message: bytes, at: int) -> tuple[int, int]:
    """Decodes the varint at offset `at`, and returns it with the offset that follows it."""
    number = shift = 0
    while True:
        number |= (message[at] & 127) << shift
        at, shift = at + 1, shift + 7
        if message[at - 1] < 128:
            return number, at


def fields(message: bytes) -> Iterator[tuple[int, bytes]]:
    """Yields the number and the bytes of each field."""
    at = 0
    while at < len(message):
        key, start = take_varint(message, at)
        if key & 7 == 0:
            at = take_varint(message, start)[1]
        elif key & 7 == 2:
            length, start = take_varint(message, start)
            at = start + length
        else:
            at = start + (8 if key & 7 == 1 else 4)
        yield key >> 3, message[start:at]
