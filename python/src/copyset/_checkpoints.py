"""Asks the store about checkpoints. The store judges them by the bucket's rules."""

from contextlib import closing
from typing import Any

from ._attempts import attempts
from ._connection import Connection, parse_url
from ._errors import CannotResume, ConfigurationError, Error, Refused, SiteAbsent, Timeout, Unavailable

# Only the bucket's home knows the newest writes, and which sites have them.
_AT_HOME = {"x-copyset-read": "home"}
_MIN_REQUEST_TIMEOUT, _MAX_REQUEST_TIMEOUT = 5, 30


def latest(run: str, *, timeout: float = 60, endpoint_url: str | None = None, profile: str | None = None) -> str | None:
    """Returns the URL of the highest complete step in this site. `run` is the folder that has the checkpoints.

    The result is None only if the job may start from scratch. Raises `CannotResume` if the run has checkpoints but
    none can be chosen, `Refused` if no rule matches, and `Unavailable` if the store has been so for `timeout` seconds.
    """
    bucket, folder = parse_url(run.removesuffix("/") + "/")
    query = {"copyset-checkpoints": "", "prefix": folder, "view": "latest"}
    failure: Error
    with _connect(endpoint_url, profile, timeout) as connection:
        for _ in attempts(timeout):
            try:
                answer = connection.send("GET", bucket, query=query).json()
                if answer["outcome"] != "ask-home":
                    return _url_in(answer)
                url = _url_in(connection.send("GET", bucket, query=query, headers=_AT_HOME).json())
                if url is None:
                    return None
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


def wait(
    url: str,
    *,
    sites: int | None = None,
    timeout: float = 600,
    endpoint_url: str | None = None,
    profile: str | None = None,
) -> list[str]:
    """Waits until a checkpoint's folder is complete and durable. A `url` without a final slash names any object.

    By default, a folder must be in as many `sites` as its rule asks for, and an object in all, but at least two.
    Returns the names of the sites that have it; a bucket that is not replicated has none. Raises `Timeout` after
    `timeout` seconds, `ConfigurationError` if the bucket has too few sites, and `Refused` if no rule matches.
    A folder that needs a site from which the bucket has failed over raises `SiteAbsent` at once.
    """
    bucket, key = parse_url(url)
    if not key:
        raise ValueError(f"{url!r} names no checkpoint or object")
    if sites is not None and sites < 1:
        raise ValueError(f"sites must be at least 1, not {sites}")
    check = _check_folder if key.endswith("/") else _check_object
    with _connect(endpoint_url, profile, timeout) as connection:
        for _ in attempts(timeout):
            try:
                return check(connection, bucket, key, sites)
            except _NotYet as reason:
                obstacle = str(reason)
            except Unavailable as error:
                obstacle = f"cannot be checked: {error}"
    raise Timeout(f"after {timeout:g} s, {url} {obstacle}")


class _NotYet(Exception):
    """The message is the end of a sentence about the checkpoint or object."""


def _check_folder(connection: Connection, bucket: str, folder: str, sites: int | None) -> list[str]:
    query = {"copyset-checkpoints": "", "prefix": folder, "view": "one"}
    answer = connection.send("GET", bucket, query=query, headers=_AT_HOME).json()
    wanted = sites or answer["requiredSites"]
    _expect_sites(bucket, wanted, answer["siteCount"])
    checkpoint = answer.get("checkpoint")
    if checkpoint is None:
        raise _NotYet("does not exist yet")
    if checkpoint["state"] != "complete":
        raise _NotYet(f"is {checkpoint['state']}")
    absent = answer.get("absentSite")
    if absent and wanted == answer["siteCount"] and absent not in checkpoint["durableIn"]:
        problem = f"site {absent} has not returned since a failover"
        raise SiteAbsent(f"{checkpoint['url']} cannot reach {wanted} sites: {problem}; sites={wanted - 1} accepts that")
    return _expect_durable(checkpoint["durableIn"], wanted)


def _check_object(connection: Connection, bucket: str, key: str, sites: int | None) -> list[str]:
    try:
        headers = connection.send("HEAD", f"{bucket}/{key}", headers=_AT_HOME).headers
    except Refused as error:
        if error.status != 404:
            raise
        # A reply to HEAD does not say what is missing. This listing fails if it is the bucket.
        listing = connection.send("GET", bucket, query={"list-type": 2, "prefix": f"{key}/", "max-keys": 1})
        if b"<Contents>" in listing.body:
            raise ValueError(f"s3://{bucket}/{key} is a folder; add a final slash") from None
        raise _NotYet("does not exist yet") from None
    available = int(headers.get("x-copyset-site-count", 1))
    wanted = sites or max(2, available)
    _expect_sites(bucket, wanted, available)
    names = headers.get("x-copyset-durable-in")
    return _expect_durable(names.split(",") if names else [], wanted)


def _expect_sites(bucket: str, wanted: int, available: int) -> None:
    if available < wanted:
        advice = f"pass sites={available}, or add sites with `copyset bucket replicate`"
        raise ConfigurationError(f"bucket {bucket} is in only {available} of {wanted} sites; {advice}")


def _expect_durable(durable_in: list[str], wanted: int) -> list[str]:
    if max(1, len(durable_in)) < wanted:
        raise _NotYet(f"is durable in {len(durable_in)} of {wanted} sites ({', '.join(durable_in)})")
    return durable_in


def _connect(endpoint_url: str | None, profile: str | None, timeout: float) -> closing[Connection]:
    return closing(Connection(endpoint_url, profile, min(_MAX_REQUEST_TIMEOUT, max(_MIN_REQUEST_TIMEOUT, timeout))))
