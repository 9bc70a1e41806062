"""Uploads a local folder as a checkpoint. Its last file is absent until all other files are in place."""

import os
import re
import uuid
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from functools import partial
from typing import Any, TypeVar
from urllib.parse import quote

from ._attempts import patiently
from ._bucket import Bucket
from ._checkpoints import parse_folder, progress_of
from ._connection import connect
from ._errors import ConfigurationError, Error
from ._files import File, find_files, in_parallel, send_files

_T = TypeVar("_T")
_Gather = Callable[[list[Any]], list[Any]]

# A file with such a name has no content. Any other last file is the framework's, which writes it when a save ends.
_MARKER = re.compile(r"[._]*(success|done|completed?|committed|finished|ready|uploaded)_*", re.IGNORECASE)
# While this folder marker stands for a deleted last file, the store lets no job start from scratch.
_REPLACING = ".copyset-replacing/"


def upload(
    folder: str | os.PathLike[str],
    url: str,
    *,
    gather: _Gather | None = None,
    timeout: float = 60,
    endpoint_url: str | None = None,
    profile: str | None = None,
) -> str:
    """Replaces the checkpoint at `url` with the files below `folder`, and returns its URL with a final slash.

    The rule's last file is written last. The folder must have it, unless it is only a marker such as `_SUCCESS`.
    Each request is repeated while the store is unavailable, for up to `timeout` seconds.

    In a job of several processes, all call this function with `gather`, such as `accelerate.utils.gather_object`. It
    takes a list, and returns the lists of all processes joined in the order of their ranks. If one fails, all raise.
    """
    name, prefix = parse_folder(url)
    url = f"s3://{name}/{prefix}"
    # Each process would delete the shards of the others, and then declare its own to be the whole checkpoint.
    if gather is None and os.environ.get("RANK", "0") not in ("0", "-1"):
        raise ValueError("in a job of several processes, pass `gather`; use gather=list if this one has all the files")
    group = _Group(gather or list, url)

    def own_files() -> dict[str, File]:
        # A machine of a larger job may have had nothing to save.
        return {} if group.size > 1 and not os.path.lexists(folder) else find_files(os.fspath(folder), prefix)

    found = group.collect(own_files)
    senders = _choose_senders(found)
    own = {key: file for key, file in found[group.rank].items() if senders[key] == group.rank}
    with ExitStack() as stack:
        connection = group.each(lambda: stack.enter_context(connect(endpoint_url, profile, timeout)))
        bucket = stack.enter_context(closing(Bucket(connection, name, timeout)))
        progress = group.one(lambda: patiently(lambda: progress_of(connection, name, prefix), timeout))
        last_files, old = progress["lastFiles"], progress.get("checkpoint")
        if len(last_files) != 1:
            raise ConfigurationError(f"the rules for {url} name different last files; remove one of them")
        last_key = prefix + last_files[0]
        shards = {key: found[rank][key].size for key, rank in senders.items() if key != last_key}
        is_marker = _MARKER.fullmatch(last_key.rpartition("/")[2])
        if last_key not in senders and not is_marker:
            raise ValueError(f"{folder} lacks {last_files[0]}, the last file of the rule; has the save finished?")
        if is_marker and not shards:
            raise ValueError(f"{folder} has no files to upload")
        if progress["isTagged"]:
            raise ValueError(f"{url} is marked to be kept; to replace it, call keep(url, off=True) first")
        size = sum(found[rank][key].size for key, rank in senders.items())
        if old and old["state"] == "complete" and 2 * size < old["bytes"]:
            raise ValueError(f"{folder} has under half the bytes of {url}; to replace that checkpoint, delete it first")

        def send_shards() -> None:
            # This lets the store tell an interrupted upload from a finished folder under a wrong rule.
            metadata = {"copyset-last-file": quote(last_files[0], safe="!*'()")}
            send_files(bucket, {key: file for key, file in own.items() if key != last_key}, metadata)
            if own_files() != found[group.rank]:
                raise Error(f"{folder} has changed during the upload; upload it when the save has finished")

        def finish() -> None:
            in_parallel(partial(bucket.call, "delete_object", Key=key) for key in stale if key != marker)
            if _stored_files(bucket, prefix) != shards:
                raise Error(f"something else has changed {url} during the upload; processes of one job need `gather`")
            if last_key in own:
                send_files(bucket, {last_key: own[last_key]}, {})
            else:
                bucket.call("put_object", Key=last_key, Body=b"")
            if marker in stale:
                bucket.call("delete_object", Key=marker)

        marker = prefix + _REPLACING
        stale = group.one(lambda: _clear(bucket, prefix, last_key, shards))
        group.each(send_shards)
        group.one(finish, rank=senders.get(last_key, 0))
    return url


def _choose_senders(found: list[dict[str, File]]) -> dict[str, int]:
    """Returns a rank for each key. The file of the lowest rank counts, and the ranks that see it share the work."""
    senders: dict[str, int] = {}
    loads = [0] * len(found)
    for files in found:
        for key, file in files.items():
            if key not in senders:
                ranks = (rank for rank, others in enumerate(found) if others.get(key) == file)
                senders[key] = min(ranks, key=loads.__getitem__)
                loads[senders[key]] += file.size
    return senders


def _clear(bucket: Bucket, prefix: str, last_key: str, shards: Mapping[str, int]) -> list[str]:
    """Deletes the last file of an earlier save, and those that will not be replaced. Returns what must go later."""
    marker = prefix + _REPLACING
    old = bucket.sizes(prefix).keys()
    if last_key in old:
        bucket.call("put_object", Key=marker, Body=b"")
        bucket.call("delete_object", Key=last_key)
    stale = [key for key in old if key not in shards and key != last_key and not key.endswith("/")]
    later = [marker] if last_key in old or marker in old else []
    # The store takes no notice of a folder without files.
    if later and stale and old.isdisjoint(shards):
        later.append(stale.pop())
    in_parallel(partial(bucket.call, "delete_object", Key=key) for key in stale)
    return later


def _stored_files(bucket: Bucket, prefix: str) -> dict[str, int]:
    return {key: size for key, size in bucket.sizes(prefix).items() if not key.endswith("/")}


class _Group:
    """The processes that upload one checkpoint. A step ends when it has ended in all, and fails in all or in none."""

    def __init__(self, gather: _Gather, url: str) -> None:
        self._gather = gather
        identity = (uuid.uuid4().hex, url)
        # This also waits until all processes have saved their files.
        members = gather([identity])
        if identity not in members or any(other != url for _, other in members):
            raise ValueError("all processes must name the same URL, and `gather` must join their lists into one")
        self.rank = members.index(identity)
        self.size = len(members)

    def each(self, step: Callable[[], _T]) -> _T:
        """Runs the step in every process, and returns the result of this one."""
        try:
            result = step()
        except Exception as error:
            self._gather([error if isinstance(error, Error | ValueError) else Error(repr(error))])
            raise
        for failure in self._gather([None]):
            if failure is not None:
                raise failure
        return result

    def collect(self, step: Callable[[], _T]) -> list[_T]:
        """Runs the step in every process, and returns all results."""
        return self._gather([self.each(step)])

    def one(self, step: Callable[[], Any], *, rank: int = 0) -> Any:
        """Runs the step in one process, and returns its result in all."""
        return self.collect(lambda: step() if rank == self.rank else None)[rank]
