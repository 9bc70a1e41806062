"""Asks the store about checkpoints. The store judges them by the bucket's rules."""

import warnings
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any, Literal

from ._attempts import attempts, patiently
from ._bucket import Bucket
from ._connection import AT_HOME, Connection, connect, parse_url
from ._errors import CannotResume, Error, Refused, ResumeWarning, Unavailable

_KEEP_TAG = "copyset-keep"


@dataclass(frozen=True)
class Checkpoint:
    """One line of `copyset checkpoint ls`. Load only a checkpoint whose state is `complete`."""

    url: str
    step: int
    state: Literal["complete", "incomplete", "changed", "undersized"]
    bytes: int
    modified_at: datetime
    durable_in: tuple[str, ...]
    is_due: bool
    kept_because: str | None


def latest(run: str, *, timeout: float = 60, endpoint_url: str | None = None, profile: str | None = None) -> str | None:
    """Returns the URL of the highest complete step in this site. `run` is the folder that has the checkpoints.

    The result is None if the store finds nothing that looks like a finished save. Raises `CannotResume` if the run
    seems to have checkpoints but none can be chosen, `Refused` if no rule matches, and `Unavailable` after `timeout`
    seconds without an answer. Emits a `ResumeWarning` for each reason to doubt the result.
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
    """Returns the checkpoints that a run has in this site, in any state, beginning with the highest step.

    An empty list does not mean that the job may start from scratch; only `latest` says so. Raises `Refused` if no rule
    matches, and `Error` if the run is too large to be judged.
    """
    bucket, folder = parse_folder(run)
    found: list[Checkpoint] = []
    with connect(endpoint_url, profile, timeout) as connection:

        def ask(**more: str) -> Any:
            query = {"copyset-checkpoints": "", "prefix": folder, **more}
            return patiently(lambda: connection.send("GET", bucket, query=query).json(), timeout)

        page = ask()
        while True:
            if page["problems"]:
                raise Error(page["problems"][0])
            found += (_checkpoint_of(row) for row in page["checkpoints"] if row["run"] == f"s3://{bucket}/{folder}")
            if "next" not in page:
                break
            page = ask(after=page["next"])
        if not found:
            ask(view="latest")  # Unlike a listing, this fails if no rule matches.
    return sorted(found, key=lambda each: (each.step, each.modified_at), reverse=True)


def _checkpoint_of(row: dict[str, Any]) -> Checkpoint:
    return Checkpoint(
        url=row["url"],
        step=row["step"],
        state=row["state"],
        bytes=row["bytes"],
        modified_at=datetime.fromtimestamp(row["modifiedAtMs"] / 1000, timezone.utc),
        durable_in=tuple(row["durableIn"]),
        is_due=row["isDue"],
        kept_because=row.get("keptBecause"),
    )


def keep(
    url: str, *, off: bool = False, timeout: float = 60, endpoint_url: str | None = None, profile: str | None = None
) -> None:
    """Marks a checkpoint so that no checkpoint rule deletes it, or removes the mark if `off` is true.

    The checkpoint's state and its other tags stay as they are. Raises `Refused` if there is no such checkpoint.
    """
    name, path = parse_url(url)
    with connect(endpoint_url, profile, timeout) as connection, closing(Bucket(connection, name, timeout)) as bucket:
        path, progress = patiently(lambda: _find(connection, name, path), timeout)
        sizes = bucket.sizes(path) if path.endswith("/") else {path: 0}
        keys = [key for key in sizes if off or not key.endswith("/")]
        if not keys:
            raise Refused(f"{url} has no files; a rule may have deleted it (NoSuchKey)", 404, "NoSuchKey")
        # The tag counts on any file. A deletion begins with the last file, so a tag there either stops it or fails.
        last_keys = [path + file for file in progress["lastFiles"] if path + file in sizes]
        for key in keys if off else last_keys or keys[:1]:
            tags = bucket.call("get_object_tagging", Key=key)["TagSet"]
            others = [tag for tag in tags if tag["Key"] != _KEEP_TAG]
            wanted = others if off else [*others, {"Key": _KEEP_TAG, "Value": "true"}]
            if len(wanted) != len(tags):
                bucket.call("put_object_tagging", Key=key, Tagging={"TagSet": wanted})


def _find(connection: Connection, bucket: str, path: str) -> tuple[str, Any]:
    """Returns the path and the progress of a checkpoint whose final slash may be missing."""
    try:
        return path, progress_of(connection, bucket, path)
    except Refused as error:
        if error.status != 400 or path.endswith("/"):
            raise
    return f"{path}/", progress_of(connection, bucket, f"{path}/")


def progress_of(connection: Connection, bucket: str, path: str, *, headers: Mapping[str, str] = AT_HOME) -> Any:
    """Returns the store's `CheckpointProgress`. Raises `Refused` if no rule matches."""
    query = {"copyset-checkpoints": "", "prefix": path, "view": "one"}
    return connection.send("GET", bucket, query=query, headers=headers).json()


def parse_folder(url: str) -> tuple[str, str]:
    """Returns the bucket, and the folder with a final slash. The bucket's root is empty."""
    bucket, key = parse_url(url)
    return bucket, key and key.removesuffix("/") + "/"
