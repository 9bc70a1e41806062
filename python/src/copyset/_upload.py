"""Uploads a local folder as a checkpoint, and commits it."""

import hashlib
import json
import os
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from functools import partial
from itertools import groupby

from ._bucket import Bucket
from ._checkpoints import parse_folder, run_of
from ._commit import Save
from ._errors import Error
from ._files import File, find_files, in_parallel, send_files
from ._group import Gather, Group
from ._listing import LAST_NAMES, is_folder_marker
from ._locks import Lock
from ._provenance import DataUrls, Notes

# Orbax gives its files new names in each save, so a job that was killed in an upload must recognize what that left.
_SENT_TO = "copyset-upload"


def upload(
    folder: str | os.PathLike[str],
    url: str,
    *,
    step: int,
    data: DataUrls = None,
    notes: Notes = None,
    rollback: bool = False,
    allow_smaller: bool = False,
    gather: Gather | None = None,
    lock: Lock | None = None,
    timeout: float = 60,
    endpoint_url: str | None = None,
    profile: str | None = None,
) -> str:
    """Uploads the files below `folder` to `url`, commits them, and returns the URL with a final slash.

    It replaces or deletes only files that an earlier commit of this checkpoint lists, or that an earlier upload sent to
    the same folder. It raises `ValueError` if `url` has any other. `step`, `data`, `notes`, `rollback`,
    `allow_smaller` and `lock` are those of `commit`. If `url` has a checkpoint, a step that is too low is refused even
    with `rollback`. That refusal and `TooSmall` come before anything is changed.

    Each request is repeated while the store is unavailable, for up to `timeout` seconds.

    In a job of several processes, all call this function with `gather`, such as `accelerate.utils.gather_object`. It
    takes a list, and returns the lists of all processes joined in the order of their ranks. If one fails, all raise.
    """
    name, prefix = parse_folder(url)
    url = f"s3://{name}/{prefix}"
    save = Save(url, step, rollback, allow_smaller, lock, timeout, endpoint_url, profile, data=data, notes=notes)
    # Each process would delete the shards of the others, and then declare its own to be the whole checkpoint.
    if gather is None and os.environ.get("RANK", "0") not in ("0", "-1"):
        raise ValueError("in a job of several processes, pass `gather`; use gather=list if this one has all the files")
    group = Group(gather or list, url)

    def own_files() -> dict[str, File]:
        # A machine of a larger job may have had nothing to save.
        return {} if group.size > 1 and not os.path.lexists(folder) else find_files(os.fspath(folder), prefix)

    found = group.collect(own_files)
    senders = _choose_senders(found)
    sizes = {key: found[rank][key].size for key, rank in senders.items()}
    if not any(sizes.values()):
        raise ValueError(f"{folder} has no files to upload, or only empty ones")

    sent_to = hashlib.sha256(prefix.encode()).hexdigest()

    def clear() -> None:
        old = bucket.sizes(prefix)
        for place, keys in ((url, old), (folder, sizes)):
            if any("/.copyset/" in key for key in keys):
                raise ValueError(f"{place} has the commits of a run; name the folder of one checkpoint")
        save.check_step()
        earlier = save.check_not_kept()
        present = {key for key, size in old.items() if not is_folder_marker(key, size)}
        listed = _listed_keys(bucket, earlier["commitKey"], run_of(prefix)) if "commitKey" in earlier else set()
        for key in sorted(present - listed):
            if bucket.call("head_object", Key=key)["Metadata"].get(_SENT_TO) != sent_to:
                raise ValueError(
                    f"{url} has files that are not from an earlier save of this checkpoint, such as {key!r}; name the "
                    "folder of one checkpoint, or move those files away"
                )
        if present & listed:
            save.prepare_replacement(sum(sizes.values()))
        _delete_old_files(bucket, old, sizes)

    def send(keys: list[str]) -> None:
        files = {key: found[group.rank][key] for key in keys if senders[key] == group.rank}
        send_files(bucket, files, {_SENT_TO: sent_to})
        if own_files() != found[group.rank]:
            raise Error(f"{folder} has changed during the upload; upload it when the save has finished")

    with ExitStack() as stack:
        bucket = group.each(lambda: stack.enter_context(save.open_bucket()))
        group.one(clear)
        for keys in _in_rounds(sizes):
            group.each(partial(send, keys))
    group.one(lambda: save.commit({"files": len(sizes), "bytes": sum(sizes.values())}))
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


def _listed_keys(bucket: Bucket, commit_key: str, run: str) -> set[str]:
    # The list of files is the first of the commit's JSON documents.
    commit, _ = json.JSONDecoder().raw_decode(bucket.read(commit_key)["Body"].decode())
    return {run + name for name, *_ in commit["files"]}


def _delete_old_files(bucket: Bucket, old: Mapping[str, int], new: Mapping[str, int]) -> None:
    """Deletes the last files of an earlier save, and then the files that will not be replaced."""
    doomed = (key for key in old if _round_of(key) or (key not in new and not is_folder_marker(key, old[key])))
    for keys in reversed(_in_rounds(doomed)):
        in_parallel(partial(bucket.call, "delete_object", Key=key) for key in keys)


def _in_rounds(keys: Iterable[str]) -> list[list[str]]:
    """Returns the ordinary files, and then the last files, beginning with the deepest."""
    return [list(same) for _, same in groupby(sorted(keys, key=_round_of), _round_of)]


def _round_of(key: str) -> tuple[int, ...]:
    *folders, name = key.split("/")
    return (-len(folders), LAST_NAMES.index(name)) if name in LAST_NAMES else ()
