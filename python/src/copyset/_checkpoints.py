"""Asks the store about the checkpoints that have been committed."""

import warnings
from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Literal

from ._attempts import attempts, patiently
from ._bucket import Bucket
from ._connection import AT_HOME, Connection, connect, parse_url
from ._errors import CannotResume, Error, Refused, ResumeWarning, Unavailable

_KEEP_TAG = "copyset-keep"


@dataclass(frozen=True)
class Data:
    """A fork or a revision on which a checkpoint was trained. Read it only if its state in this site is `present`."""

    url: str
    state: Literal["present", "incomplete", "missing", "replaced", "unknown"]
    hub: str | None
    """The bucket that has the revision. It is None for a fork."""


@dataclass(frozen=True)
class Checkpoint:
    """One line of `copyset checkpoint ls`. Load only a checkpoint whose state is `intact`."""

    url: str
    step: int
    state: Literal["intact", "changed"]
    files: int
    bytes: int
    committed_at: datetime
    durable_in: tuple[str, ...]
    is_due: bool
    kept_because: str | None
    data: tuple[Data, ...]
    notes: Mapping[str, str] = field(hash=False)


def latest(run: str, *, timeout: float = 60, endpoint_url: str | None = None, profile: str | None = None) -> str | None:
    """Returns the URL of the checkpoint to resume from in this site. `run` is the folder that has the checkpoints.

    The result is None only if the run has no objects. Raises `CannotResume` if a person must act, and `Unavailable`
    after `timeout` seconds without an answer. Emits a `ResumeWarning` for each reason to doubt the result.
    """
    bucket, folder = parse_folder(run)
    query = {"copyset-checkpoints": "", "prefix": folder, "view": "latest"}
    failure: Error
    with connect(endpoint_url, profile, timeout) as connection:
        for _ in attempts(timeout):
            try:
                answer = connection.send("GET", bucket, query=query).json()
                is_from_home = answer["outcome"] == "ask-home"
                if is_from_home:
                    answer = connection.send("GET", bucket, query=query, headers=AT_HOME).json()
                url = _url_in(answer)
                if url is None or not is_from_home:
                    for text in answer.get("warnings", []):
                        warnings.warn(text, ResumeWarning, stacklevel=2)
                    return url
                failure = CannotResume(f"{url} has not arrived in this site yet; `copyset status` shows the delay")
            except Unavailable as error:
                failure = error
    raise failure


def _url_in(answer: dict[str, Any]) -> str | None:
    if answer["outcome"] == "found":
        return str(answer["checkpoint"]["url"])
    if answer["outcome"] == "none":
        return None
    if answer["outcome"] == "ask-home":
        raise Unavailable("the bucket's home did not answer")
    raise CannotResume(answer["problem"])


def checkpoints(
    run: str, *, timeout: float = 60, endpoint_url: str | None = None, profile: str | None = None
) -> list[Checkpoint]:
    """Returns the committed checkpoints that a run has in this site, beginning with the newest commit.

    An empty list does not mean that the job may start from scratch; only `latest` says so.
    """
    bucket, folder = parse_folder(run)
    with connect(endpoint_url, profile, timeout) as connection:
        return [_checkpoint_of(row) for row in rows_of(connection, bucket, folder, timeout, {})]


def rows_of(connection: Connection, bucket: str, run: str, timeout: float, headers: dict[str, str]) -> Iterator[Any]:
    """Yields the store's `ListedCheckpoint`s of one run, beginning with the newest commit."""
    query = {"copyset-checkpoints": "", "prefix": run}
    while True:
        page = patiently(lambda: connection.send("GET", bucket, query=query, headers=headers).json(), timeout)
        yield from (row for row in page["checkpoints"] if row["run"] == f"s3://{bucket}/{run}")
        if "next" not in page:
            return
        query["after"] = page["next"]


def _checkpoint_of(row: dict[str, Any]) -> Checkpoint:
    return Checkpoint(
        url=row["url"],
        step=row["step"],
        state=row["state"],
        files=row["files"],
        bytes=row["bytes"],
        committed_at=datetime.fromtimestamp(row["committedAtMs"] / 1000, UTC),
        durable_in=tuple(row["durableIn"]),
        is_due=row["isDue"],
        kept_because=row.get("keptBecause"),
        data=tuple(Data(each["url"], each["state"], each.get("hub")) for each in row.get("data", [])),
        notes=row.get("notes", {}),
    )


def keep(
    url: str, *, off: bool = False, timeout: float = 60, endpoint_url: str | None = None, profile: str | None = None
) -> None:
    """Marks a checkpoint so that no checkpoint rule deletes it, or removes the mark if `off` is true.

    The checkpoint's state and its other tags stay as they are. Raises `Refused` if no commit names it, or if the job
    would overwrite it because of a rollback.
    """
    name, path = parse_url(url)
    with connect(endpoint_url, profile, timeout) as connection, closing(Bucket(connection, name, timeout)) as bucket:
        progress = patiently(lambda: progress_of(connection, name, path), timeout)
        if "checkpoint" not in progress or not (off or "firstKey" in progress):
            raise Refused(f"{url} is not committed, or has been deleted (NoSuchKey)", 404, "NoSuchKey")
        if not off and "problemOfKeeping" in progress:
            raise Refused(f"{progress['problemOfKeeping']} (InvalidRequest)", 400, "InvalidRequest")
        _, path = parse_url(progress["checkpoint"]["url"])
        # The tag counts on any file. A deletion begins with the first key, so a tag there either stops it or fails.
        for key in bucket.sizes(path) if off else [progress["firstKey"]]:
            if key != path and not path.endswith("/"):
                continue
            tags = bucket.call("get_object_tagging", Key=key)["TagSet"]
            others = [tag for tag in tags if tag["Key"] != _KEEP_TAG]
            wanted = others if off else [*others, {"Key": _KEEP_TAG, "Value": "true"}]
            if len(wanted) != len(tags):
                bucket.call("put_object_tagging", Key=key, Tagging={"TagSet": wanted})
        # Unlike the tag, the mark survives a copy through a directory, and a second upload.
        bucket.call("delete_object" if off else "put_object", Key=_mark_of(path))


def keep_best(url: str, timeout: float) -> None:
    """Moves the run's mark of its best checkpoint to `url`, if that is committed.

    This mark has content. `keep` writes an empty one, also over this one, and those are never removed here.
    """
    name, path = parse_url(url)
    with connect(None, None, timeout) as connection, closing(Bucket(connection, name, timeout)) as bucket:
        if "firstKey" not in patiently(lambda: progress_of(connection, name, path), timeout):
            return
        mark = _mark_of(path)
        marks = bucket.sizes(run_of(mark))
        if mark not in marks:
            bucket.call("put_object", Key=mark, Body=b"best")
        for key, size in marks.items():
            if key != mark and size > 0:
                bucket.call("delete_object", Key=key)


def _mark_of(path: str) -> str:
    run = run_of(path)
    return f"{run}.copyset/always-keep/{path.removeprefix(run).removesuffix('/')}"


def run_of(path: str) -> str:
    """Returns the folder that contains a checkpoint, with its final slash."""
    return path[: path.removesuffix("/").rfind("/") + 1]


def progress_of(connection: Connection, bucket: str, path: str) -> Any:
    """Returns the `CheckpointProgress` at the bucket's home. A folder may lack its final slash."""
    query = {"copyset-checkpoints": "", "prefix": path, "view": "one"}
    return connection.send("GET", bucket, query=query, headers=AT_HOME).json()


def parse_folder(url: str) -> tuple[str, str]:
    """Returns the bucket, and the folder with a final slash. The bucket's root is empty."""
    bucket, key = parse_url(url)
    return bucket, key and key.removesuffix("/") + "/"
