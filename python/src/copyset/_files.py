"""Finds local files, and sends them to a bucket.

s3transfer could send them, but images with s3fs lack it, and its versions must match the botocore that s3fs has pinned.
"""

import os
import stat
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from math import ceil
from typing import Any, NamedTuple

from ._bucket import Bucket
from ._errors import Error

_PART_BYTES = 16 * 2**20
_MAX_PARTS = 10_000
_THREADS = 8
_CHECKED = {"ChecksumAlgorithm": "CRC32"}


class File(NamedTuple):
    path: str
    size: int
    modified_ns: int


def find_files(folder: str, prefix: str) -> dict[str, File]:
    """Returns the files below a folder by their future keys. It follows symbolic links, and skips nothing."""
    files: dict[str, File] = {}
    try:
        for name in sorted(os.listdir(folder)):
            path = os.path.join(folder, name)
            key = prefix + os.fsencode(name).decode()
            found = os.stat(path)
            if stat.S_ISDIR(found.st_mode):
                files.update(find_files(path, f"{key}/"))
            elif stat.S_ISREG(found.st_mode) and os.access(path, os.R_OK):
                files[key] = File(path, found.st_size, found.st_mtime_ns)
            else:
                raise ValueError(f"{path} cannot be uploaded, because it is not a readable, regular file")
    except UnicodeError:
        raise ValueError(f"{path!r} cannot be uploaded, because its name is not UTF-8") from None
    except OSError as cause:
        raise ValueError(f"{folder} cannot be uploaded: {cause}") from cause
    return files


def send_files(bucket: Bucket, files: Mapping[str, File], metadata: Mapping[str, str]) -> None:
    """Sends files and their parts in parallel. Each thread has one part in memory."""
    open_uploads: dict[str, str] = {}
    parts: dict[str, list[Any]] = {}

    def send_whole(key: str) -> None:
        bucket.call("put_object", Key=key, Body=_read(files[key], 0, _PART_BYTES), Metadata=metadata, **_CHECKED)

    def send_part(key: str, number: int, part_bytes: int) -> None:
        body = _read(files[key], (number - 1) * part_bytes, part_bytes)
        sent = bucket.call("upload_part", Key=key, UploadId=open_uploads[key], PartNumber=number, Body=body, **_CHECKED)
        parts[key][number - 1] = {"PartNumber": number, "ETag": sent["ETag"], "ChecksumCRC32": sent["ChecksumCRC32"]}

    def complete(key: str) -> None:
        listed = {"Parts": parts[key]}
        bucket.call("complete_multipart_upload", Key=key, UploadId=open_uploads[key], MultipartUpload=listed)
        del open_uploads[key]

    def tasks() -> Iterator[Callable[[], None]]:
        for key, file in files.items():
            if file.size <= _PART_BYTES:
                yield partial(send_whole, key)
                continue
            part_bytes = max(_PART_BYTES, ceil(file.size / _MAX_PARTS))
            parts[key] = [None] * ceil(file.size / part_bytes)
            created = bucket.call("create_multipart_upload", Key=key, Metadata=metadata, **_CHECKED)
            open_uploads[key] = created["UploadId"]
            yield from (partial(send_part, key, index + 1, part_bytes) for index in range(len(parts[key])))

    try:
        in_parallel(tasks())
        in_parallel(partial(complete, key) for key in parts)
    finally:
        # The first error is the one to report. A rule aborts the remaining uploads when it deletes the checkpoint.
        with suppress(Error):
            for key, upload_id in open_uploads.items():
                bucket.call_once("abort_multipart_upload", Key=key, UploadId=upload_id)


def _read(file: File, start: int, max_bytes: int) -> bytes:
    try:
        with open(file.path, "rb") as stream:
            stream.seek(start)
            return stream.read(max_bytes)
    except OSError as cause:
        raise Error(f"a file could not be read during its upload: {cause}") from cause


def in_parallel(tasks: Iterable[Callable[[], object]]) -> None:
    """Stops at the first failure, but waits for the tasks that are running."""
    pool = ThreadPoolExecutor(_THREADS)
    pending: deque[Future[object]] = deque()
    try:
        for task in tasks:
            pending.append(pool.submit(task))
            if len(pending) > 2 * _THREADS:
                pending.popleft().result()
        for future in pending:
            future.result()
    finally:
        pool.shutdown(cancel_futures=True)
