"""Waits for a checkpoint or an object. The decisions must be those of src/cli/client/commands/wait.ts."""

from typing import Any

from ._attempts import attempts
from ._checkpoints import progress_of
from ._connection import AT_HOME, Connection, connect, parse_url
from ._errors import ConfigurationError, Refused, SiteAbsent, Timeout, Unavailable


def wait(
    url: str,
    *,
    sites: int | None = None,
    timeout: float = 600,
    endpoint_url: str | None = None,
    profile: str | None = None,
) -> list[str]:
    """Waits until a checkpoint is committed, intact and durable, with its data. A folder's `url` ends with a slash.

    By default, a checkpoint must be in as many `sites` as its rule says. An object that no commit names must be in all
    sites, and at least two. Returns the names of the sites that have it; a bucket that is not replicated has none.
    Raises `Timeout` after `timeout` seconds, and `ConfigurationError` if the bucket has too few sites, or if the
    checkpoint's data is gone, may not be read, or cannot reach enough of them.
    A checkpoint that needs a site from which the bucket has failed over raises `SiteAbsent` at once.
    """
    bucket, key = parse_url(url)
    if not key:
        raise ValueError(f"{url!r} names no checkpoint or object")
    if sites is not None and sites < 1:
        raise ValueError(f"sites must be at least 1, not {sites}")
    with connect(endpoint_url, profile, timeout) as connection:
        for _ in attempts(timeout):
            try:
                return _check(connection, bucket, key, sites)
            except _NotYet as reason:
                state = str(reason)
            except Unavailable as error:
                state = f"cannot be checked: {error}"
    raise Timeout(f"after {timeout:g} s, {url} {state}")


class _NotYet(Exception):
    """The message is the end of a sentence about the checkpoint or object."""


def _check(connection: Connection, bucket: str, path: str, sites: int | None) -> list[str]:
    is_folder = path.endswith("/")
    try:
        progress = progress_of(connection, bucket, path)
    except Refused:
        # The key may be allowed to read an object that it may not list.
        if is_folder:
            raise
        progress = {}
    checkpoint = progress.get("checkpoint")
    if checkpoint is None and not is_folder:
        return _check_object(connection, bucket, path, sites)
    wanted = _reachable_sites(bucket, path, progress, sites)
    if checkpoint is None:
        raise _NotYet("is not committed yet")
    if checkpoint["state"] != "intact":
        raise _NotYet(f"has changed since its commit: {checkpoint['change']}")
    with_data = progress.get("withData")
    if with_data and wanted > with_data["maxCount"]:
        raise ConfigurationError(f"s3://{bucket}/{path} {with_data['problem']}")
    durable_in = _expect_durable(checkpoint["durableIn"], wanted)
    if with_data and with_data["durableCount"] < wanted:
        raise _NotYet(f"has its data in {with_data['durableCount']} of {wanted} sites")
    return with_data["durableIn"] if with_data else durable_in


def _check_object(connection: Connection, bucket: str, key: str, sites: int | None) -> list[str]:
    try:
        headers = connection.send("HEAD", f"{bucket}/{key}", headers=AT_HOME).headers
    except Refused as error:
        if error.status != 404:
            raise
    else:
        names = headers.get("x-copyset-durable-in")
        wanted = _wanted_sites(bucket, sites, int(headers.get("x-copyset-site-count", 1)))
        return _expect_durable(names.split(",") if names else [], wanted)
    # A reply to HEAD does not say whether the object or the bucket is missing.
    try:
        _wanted_sites(bucket, sites, int(connection.send("HEAD", bucket).headers.get("x-copyset-site-count", 1)))
    except Refused as error:
        if error.status == 404:
            raise Refused(f"bucket {bucket} does not exist (NoSuchBucket)", 404, "NoSuchBucket") from None
        if error.status != 403:
            raise
    raise _NotYet("does not exist yet")


def _reachable_sites(bucket: str, path: str, progress: dict[str, Any], sites: int | None) -> int:
    wanted = _wanted_sites(bucket, sites or progress["requiredSites"], progress["siteCount"])
    if (absent := progress.get("absentSite")) and wanted == progress["siteCount"]:
        problem = f"site {absent} has not returned since a failover; sites={wanted - 1} accepts that"
        raise SiteAbsent(f"s3://{bucket}/{path} cannot reach {wanted} sites: {problem}")
    return wanted


def _wanted_sites(bucket: str, sites: int | None, available: int) -> int:
    wanted = sites or max(2, available)
    if available < wanted:
        advice = f"pass sites={available}, or add sites with `copyset bucket replicate`"
        raise ConfigurationError(f"bucket {bucket} is in only {available} of {wanted} sites; {advice}")
    return wanted


def _expect_durable(durable_in: list[str], wanted: int) -> list[str]:
    if max(1, len(durable_in)) < wanted:
        raise _NotYet(f"is durable in {len(durable_in)} of {wanted} sites ({', '.join(durable_in)})")
    return durable_in
