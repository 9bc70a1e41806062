"""Tells the store that a save has succeeded."""

import logging
import operator
import threading
import warnings
from collections.abc import Mapping
from concurrent.futures import Future
from contextlib import closing
from functools import partial
from itertools import islice
from typing import Any, overload

from ._attempts import patiently
from ._bucket import Bucket
from ._checkpoints import progress_of, rows_of, run_of
from ._connection import AT_HOME, connect, parse_url
from ._deepspeed import redirect_deepspeed
from ._errors import LockLost, Refused, ResumeWarning, TooSmall
from ._fences import FENCE_HEADER, inherited_fence
from ._locks import Lock
from ._provenance import DataUrls, Notes, query_of


@overload
def commit(
    url: str,
    *,
    step: int,
    data: DataUrls = ...,
    notes: Notes = ...,
    rollback: bool = ...,
    allow_smaller: bool = ...,
    after: None = ...,
    lock: Lock | None = ...,
    timeout: float = ...,
    endpoint_url: str | None = ...,
    profile: str | None = ...,
) -> str: ...
@overload
def commit(
    url: str,
    *,
    step: int,
    data: DataUrls = ...,
    notes: Notes = ...,
    rollback: bool = ...,
    allow_smaller: bool = ...,
    after: Future[Any],
    lock: Lock | None = ...,
    timeout: float = ...,
    endpoint_url: str | None = ...,
    profile: str | None = ...,
) -> Future[str]: ...
def commit(
    url: str,
    *,
    step: int,
    data: DataUrls = None,
    notes: Notes = None,
    rollback: bool = False,
    allow_smaller: bool = False,
    after: Future[Any] | None = None,
    lock: Lock | None = None,
    timeout: float = 60,
    endpoint_url: str | None = None,
    profile: str | None = None,
) -> str | Future[str]:
    """Records the files that the folder or object at `url` has now as the checkpoint of `step`, and returns its URL.

    One process of a job calls this, when all have saved. It raises `Refused` if the checkpoint is empty, or if the step
    is below the one from which a job would resume and `rollback` is false. It raises `TooSmall` if the checkpoint has
    less than 99 % of the bytes of that one, unless it turns the run back, or `allow_smaller` or the run's rule allows
    that. It raises `LockLost` if `lock` has ended.

    `data` names what the model was trained on: read-only forks as `s3://NAME`, and revisions as `hf://…@TAG`.
    `notes` has texts or numbers, which are stored as text. Other data, or more than 2 KiB of notes, raise `Refused`.

    With `after`, the call returns a future at once, and commits when that save has succeeded. The future's `result()`
    raises the error of the save or of the commit.
    """
    save = Save(url, step, rollback, allow_smaller, lock, timeout, endpoint_url, profile, data=data, notes=notes)
    if after is None:
        return save.commit()
    if not callable(getattr(after, "result", None)):
        raise ValueError(f"`after` must be a future, such as the `upload_completion` of a save, not {after!r}")
    committed: Future[str] = Future()
    committed.set_running_or_notify_cancel()

    def commit_later() -> None:
        try:
            after.result()
            committed.set_result(save.commit())
        except BaseException as error:  # DCP's CheckpointException is not an Exception.
            # The program may never ask for the result.
            logging.getLogger("copyset").error("The save or the commit of %s has failed: %r", url, error)
            committed.set_exception(error)

    # The interpreter waits for this thread when it exits.
    threading.Thread(target=commit_later, name="copyset-commit", daemon=False).start()
    return committed


class Save:
    """A checkpoint that is to be committed. It holds no connection between its calls."""

    def __init__(
        self,
        url: str,
        step: int,
        rollback: bool = False,
        allow_smaller: bool = False,
        lock: Lock | None = None,
        timeout: float = 60,
        endpoint_url: str | None = None,
        profile: str | None = None,
        *,
        data: DataUrls = None,
        notes: Notes = None,
    ) -> None:
        self._url = url
        self._bucket, self.path = parse_url(url)
        if not self.path:
            raise ValueError(f"{url!r} names no checkpoint; expected a folder or an object in the folder of a run")
        if not hasattr(step, "__index__") or step < 0:
            raise ValueError(f"step must be a whole number that is not negative, not {step!r}")
        self._step = operator.index(step)
        self._provenance = query_of(data, notes)
        self._rollback = rollback
        self._allows_smaller = allow_smaller
        self._fence = lock.metadata["copyset-lock"] if lock else inherited_fence(self._bucket)
        self._timeout = timeout
        self._settings = (endpoint_url, profile, timeout)

    def open_bucket(self) -> closing[Bucket]:
        """Returns the checkpoint's bucket, whose writes carry the fence."""
        with connect(*self._settings) as connection:
            return closing(Bucket(connection, self._bucket, self._timeout, self._fence))

    def check_step(self) -> int | None:
        """Raises if the store would refuse the step. Returns the step from which a job would resume, if any."""
        run = run_of(self.path)
        query = {"copyset-checkpoints": "", "prefix": run, "view": "latest"}
        with connect(*self._settings) as connection:
            answer = patiently(
                lambda: connection.send("GET", self._bucket, query=query, headers=AT_HOME).json(), self._timeout
            )
            newest = resumed = answer.get("checkpoint")
            if resumed is None and answer["outcome"] != "none":
                newest = next(rows_of(connection, self._bucket, run, self._timeout, AT_HOME), None)
        if newest and newest["step"] > self._step and not self._rollback:
            problem = f"step {self._step} would turn the run back, because {newest['url']} has step {newest['step']}"
            advice = "resume from `copyset.latest`, commit an older checkpoint with rollback=True, or use another run"
            raise Refused(f"{problem}; {advice} (InvalidRequest)", 400, "InvalidRequest")
        return resumed["step"] if resumed else None

    def check_not_kept(self) -> Any:
        """Raises if the save would replace a checkpoint that is kept. Returns the store's `CheckpointProgress`."""
        with connect(*self._settings) as connection:
            progress = patiently(lambda: progress_of(connection, self._bucket, self.path), self._timeout)
        if progress.get("checkpoint", {}).get("isTagged"):
            raise ValueError(f"{self._url} is marked to be kept; to replace it, call keep(url, off=True) first")
        return progress

    def prepare_replacement(self, size: int) -> None:
        """Raises if the store would refuse the commit of `size` bytes when the earlier files have been overwritten."""
        with connect(*self._settings) as connection:
            rows = list(islice(rows_of(connection, self._bucket, run_of(self.path), self._timeout, AT_HOME), 2))
            # The store compares with another checkpoint once this one has changed. Equal files do not change it.
            spoiled = [{**row, "state": "changed"} if row["url"] == self._url else row for row in rows]
            for previous in (_predecessor(rows), _predecessor(spoiled)):
                # The store has several reasons to refuse a rollback, and must give them while the checkpoint is whole.
                if self._step < previous["step"]:
                    problem = f"the run has reached step {previous['step']}, and a rollback cannot replace {self._url}"
                    advice = "first commit that checkpoint with rollback=True, or upload to a new folder"
                    raise Refused(f"{problem}; {advice} (InvalidRequest)", 400, "InvalidRequest")
                ask = partial(progress_of, connection, *parse_url(previous["url"]))
                if not self._allows_smaller and size < patiently(ask, self._timeout).get("minNextBytes", 0):
                    problem = f"the new files have {size} bytes, but {previous['url']} has {previous['bytes']}"
                    raise TooSmall(f"{problem}; if they are whole, pass allow_smaller=True", 400, "CheckpointTooSmall")
        self._rollback = False

    def commit(self, expected: Mapping[str, int] | None = None) -> str:
        """`expected` has the numbers of `files` and `bytes` that the checkpoint must have."""
        query = {"copyset-commit": "", "prefix": self.path, "step": self._step, **self._provenance, **(expected or {})}
        if self._rollback:
            query["rollback"] = "true"
        if self._allows_smaller:
            query["allow-smaller"] = "true"
        headers = {FENCE_HEADER: self._fence} if self._fence else {}
        with connect(*self._settings) as connection:
            try:
                result = patiently(
                    lambda: connection.send("POST", self._bucket, query=query, headers=headers).json(), self._timeout
                )
            except Refused as error:
                if self._fence and error.status == 412:
                    raise LockLost(f"{self._url} was not committed: {error}") from None
                raise
        url = str(result["checkpoint"]["url"])
        if self._rollback:
            with self.open_bucket() as bucket:
                redirect_deepspeed(bucket, parse_url(url)[1])
        for text in result["warnings"]:
            warnings.warn(text, ResumeWarning, stacklevel=3)
        return url


def _predecessor(rows: list[Any]) -> Any:
    """Returns the checkpoint with which the store compares a commit, given the one or two newest of the run."""
    newest, older = rows[0], rows[-1]
    is_passed_over = newest["state"] != "intact" and older["state"] == "intact" and older["step"] < newest["step"]
    return older if is_passed_over else newest


def log_too_small(step: int, error: TooSmall) -> None:
    """A callback reports the refusal in this way, and lets the training go on."""
    logging.getLogger("copyset").error("Step %d was not committed, so no job resumes from it: %s", step, error)
