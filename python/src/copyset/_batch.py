"""Reads the reply to a batch: a tar archive with one member for each entry, and then the index of their results.

The module tarfile would take longer for each small member than all the rest of its download.
"""

import json
import re
from typing import Any, BinaryIO

from ._errors import Unavailable

_BLOCK_BYTES = 512
_INDEX_NAME = b"_index.json\0"


def read_batch(stream: BinaryIO, bucket: str, keys: list[str]) -> list[tuple[Any, bytes]]:
    """Returns the result and the member of each key. Raises `Unavailable` unless the reply is complete."""
    try:
        members = [_read_member(stream)[1] for _ in keys]
        header, index = _read_member(stream)
        if not header.startswith(_INDEX_NAME):
            raise ValueError("it lacks the index")
        results = json.loads(index)["objects"]
        if [result["key"] for result in results] != keys:
            raise ValueError("its index names other objects")
    except (ValueError, KeyError) as cause:
        raise Unavailable(f"the reply to a batch for s3://{bucket} is incomplete or damaged: {cause}") from cause
    # The socket can be used again only when the archive's final blocks have been read.
    stream.read()
    return list(zip(results, members, strict=True))


def _read_member(stream: BinaryIO) -> tuple[bytes, bytes]:
    """Returns the header and the content. A member's position says whose it is, so long names are not decoded."""
    header = _read_blocks(stream, _BLOCK_BYTES)
    size = _size_in(header)
    if header[156:157] == b"x":
        records = _pax_records(_read_blocks(stream, size))
        header = _read_blocks(stream, _BLOCK_BYTES)
        size = int(records[b"size"]) if b"size" in records else _size_in(header)
    return header, _read_blocks(stream, size)


def _size_in(header: bytes) -> int:
    return int(header[124:136].rstrip(b"\0 "), 8)


def _pax_records(text: bytes) -> dict[bytes, bytes]:
    """A record is `LENGTH NAME=VALUE` and a line feed. Only the length marks its end, because keys may have those."""
    records = {}
    while text:
        start = re.match(rb"([1-9]\d*) (.*?)=", text)
        if start is None:
            raise ValueError("it has a malformed PAX header")
        records[start[2]] = text[start.end() : int(start[1]) - 1]
        text = text[int(start[1]) :]
    return records


def _read_blocks(stream: BinaryIO, size: int) -> bytes:
    """Returns `size` bytes, and skips the rest of their last block."""
    content = stream.read(size)
    if len(content) != size:
        raise ValueError("it ends early")
    stream.read(-size % _BLOCK_BYTES)
    return content
