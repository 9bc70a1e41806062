"""Locks with fencing tokens.

A holder can be paused or cut off, and must then stop before the store grants the lock to another job:

1. Ask for the lock under a unique holder name, so that a request whose reply was lost can be repeated.
2. Renew it in a thread. The TTL counts from the moment at which the last successful request was sent.
3. Count it as lost when three quarters of the TTL have passed without a renewal, or when the store says so.
"""

import os
import socket
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

from botocore.client import BaseClient

from ._attempts import attempts
from ._connection import Connection, parse_url
from ._errors import Error, LockHeld, LockLost, Refused, Unavailable
from ._fences import set_fence

# After these shares of the TTL, a holder renews its lock, gives up one renewal, and gives up the lock.
_RENEWAL, _REQUEST, _LOSS = 0.2, 0.25, 0.75
# With the default TTL, a holder thus outlasts any outage of 20 seconds, such as a failover.
_MAX_RENEWAL_PAUSE = 2
_PAUSE_AFTER_FAILURE = 0.1
# A request for a grant may wait 20 seconds in its team's queue.
_GRANT_TIMEOUT = 30


class Lock:
    """A lock that `lock` has taken."""

    token: int
    """The fencing token, which is higher than all earlier tokens of this lock."""
    metadata: dict[str, str]
    """The store refuses a write to the lock's bucket that has this `Metadata` once the lock has ended."""

    def __init__(self, connection: Connection, bucket: str, grant: dict[str, Any]) -> None:
        self.token = grant["token"]
        self.metadata = {"copyset-lock": grant["fence"]}
        self._connection = connection
        self._bucket = bucket
        self._path = f"{bucket}/{grant['name']}"
        self._ttl: float = grant["ttl"]
        self._ended = threading.Event()
        self._reason = "it was not renewed in time"
        # The grant may have been on its way for most of the TTL.
        self._renew()

    def check(self) -> None:
        """Raises `LockLost` if the holder must stop. It sends no request, so it can be called in every step."""
        if time.monotonic() >= self._trusted_until:
            self._ended.set()
        if self._ended.is_set():
            raise LockLost(f"the lock s3://{self._path} is no longer held: {self._reason}")

    def fence(self, client: BaseClient) -> None:
        """Makes an S3 client of boto3 send the token with all writes and deletes in the lock's bucket.

        After the lock has ended, those fail with 412, until another lock in that bucket fences the client.
        """
        set_fence(client, self._bucket, self.metadata["copyset-lock"])

    def _send(self, method: str) -> None:
        self._connection.send(method, self._path, query={"copyset-lock": "", "token": self.token})

    def _renew(self) -> None:
        sent_at = time.monotonic()
        self._send("PUT")
        self._trusted_until = sent_at + _LOSS * self._ttl

    def _keep_renewing(self) -> None:
        pause = usual_pause = min(_RENEWAL * self._ttl, _MAX_RENEWAL_PAUSE)
        while not self._ended.wait(pause) and time.monotonic() < self._trusted_until:
            try:
                self._renew()
                pause = usual_pause
            except Error as error:
                self._reason = str(error)
                pause = _PAUSE_AFTER_FAILURE
                if isinstance(error, Refused) and error.status != 409:
                    self._ended.set()

    def _release(self) -> None:
        self._reason = "it was released"
        self._ended.set()
        # A lock that cannot be released expires by itself.
        with suppress(Error):
            self._send("DELETE")


@contextmanager
def lock(
    url: str, *, ttl: int = 30, timeout: float = 600, endpoint_url: str | None = None, profile: str | None = None
) -> Iterator[Lock]:
    """Holds the lock s3://BUCKET/NAME for the duration of a `with` block.

    The lock outlives a holder that has crashed by `ttl` seconds, at most 60. If it is not granted within `timeout`
    seconds, the call raises `LockHeld` or `Unavailable`; 0 makes one attempt. Nothing interrupts a block whose lock
    was lost, but its end raises `LockLost`.
    """
    bucket, name = parse_url(url)
    if not name:
        raise ValueError(f"{url!r} names no lock; expected s3://BUCKET/NAME")
    if not isinstance(ttl, int) or not 1 <= ttl <= 60:
        raise ValueError(f"ttl must be 1 to 60 whole seconds, not {ttl}")
    with closing(Connection(endpoint_url, profile, _REQUEST * ttl)) as holding:
        with closing(Connection(endpoint_url, profile, _GRANT_TIMEOUT)) as asking:
            held = _acquire(asking, holding, url, ttl, timeout)
        try:
            threading.Thread(target=held._keep_renewing, name="copyset-lock", daemon=True).start()
            yield held
            held.check()
        finally:
            held._release()


def _acquire(asking: Connection, holding: Connection, url: str, ttl: int, timeout: float) -> Lock:
    bucket, name = parse_url(url)
    query = {"copyset-lock": "", "ttl": ttl, "holder": f"{socket.gethostname()}:{os.getpid()}:{uuid.uuid4().hex}"}
    failure: Error
    for _ in attempts(timeout):
        try:
            return Lock(holding, bucket, asking.send("POST", f"{bucket}/{name}", query=query).json())
        except Unavailable as error:
            failure = error
        except Refused as error:
            if error.status not in (409, 412):
                raise
            failure = LockHeld(str(error))
    raise failure
