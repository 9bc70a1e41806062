"""A cache on top of an ordinary bucket. A value is an object, and its lifetime is its Cache-Control `max-age`."""

import re
from email.utils import parsedate_to_datetime

from ._connection import MAX_BODY_BYTES, ConnectionPerProcess, Reply, parse_url
from ._errors import Refused


class Cache:
    """Keeps values of up to 16 MiB below `url`, which is s3://BUCKET or s3://BUCKET/FOLDER/.

    Each call makes one attempt, and raises `Unavailable` after `timeout` seconds of silence. Threads may share a
    cache, and so may the worker processes of a data loader.
    """

    def __init__(
        self, url: str, *, timeout: float = 10, endpoint_url: str | None = None, profile: str | None = None
    ) -> None:
        self._folder = "/".join(parse_url(url)).removesuffix("/")
        self._connections = ConnectionPerProcess(endpoint_url, profile, timeout)

    def get(self, name: str) -> bytes | None:
        """Returns None if the value does not exist or has expired. A missing bucket raises `Refused`."""
        try:
            reply = self._connections.get().send("GET", self._path(name))
        except Refused as error:
            if error.code == "NoSuchKey":
                return None
            raise
        return None if _has_expired(reply) else reply.body

    def set(self, name: str, value: bytes, *, ttl: int | None = None) -> None:
        """Stores a value that expires after `ttl` seconds, or up to a second earlier.

        A call that raises `Unavailable` may still take effect, even after a later `delete`.
        """
        if len(value) > MAX_BODY_BYTES:
            raise ValueError(f"the value of {name} is larger than 16 MiB")
        if ttl is not None and ttl < 0:
            raise ValueError(f"ttl must be a number of seconds, not {ttl}")
        headers = {} if ttl is None else {"Cache-Control": f"max-age={int(ttl)}"}
        self._connections.get().send("PUT", self._path(name), headers=headers, body=value)

    def delete(self, name: str) -> None:
        """Deletes the value if it exists."""
        self._connections.get().send("DELETE", self._path(name))

    def close(self) -> None:
        """Closes the idle connections. A later call opens a new one."""
        self._connections.close()

    def _path(self, name: str) -> str:
        if not name:
            raise ValueError("the name of a value must not be empty")
        return f"{self._folder}/{name}"


def _has_expired(reply: Reply) -> bool:
    """Both times come from the store, so the clock of this machine does not matter."""
    max_age = re.search(r"(?:^|[ ,])max-age=(\d+)", reply.headers.get("cache-control", ""), re.IGNORECASE)
    if max_age is None:
        return False
    age = parsedate_to_datetime(reply.headers["date"]) - parsedate_to_datetime(reply.headers["last-modified"])
    return age.total_seconds() >= int(max_age[1])
