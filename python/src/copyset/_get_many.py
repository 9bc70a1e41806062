"""Downloads many objects, in batches if the store has them."""

import json
import logging
from collections.abc import Iterable, Mapping
from functools import partial
from itertools import batched

# With this table we verify exactly the checksums that boto3 does, which depend on its version and on awscrt.
from botocore.httpchecksum import _CHECKSUM_CLS  # type: ignore[attr-defined]

from ._attempts import patiently
from ._batch import read_batch
from ._connection import Connection, connect, error_of, parse_url
from ._errors import Error, Refused, Unavailable
from ._files import in_parallel

_MAX_ENTRIES = 1000
_WITH_CHECKSUM = {"x-amz-checksum-mode": "ENABLED"}
_CHECKSUMS = {f"x-amz-checksum-{name}": kind for name, kind in _CHECKSUM_CLS.items()}


def get_many(
    urls: Iterable[str], *, timeout: float = 60, endpoint_url: str | None = None, profile: str | None = None
) -> list[bytes]:
    """Returns the contents of the objects s3://BUCKET/KEY, in the order of `urls`.

    One request reads up to 1,000 objects of a bucket. A store without batches gets one request for each object.
    Raises `Refused`, with the URL in its message, if an object is missing or denied. Raises `Unavailable` if the store
    has sent no complete and intact reply for `timeout` seconds.
    """
    if isinstance(urls, str):
        raise ValueError(f"expected a list of URLs, not the string {urls!r}")
    wanted = [parse_url(url) for url in urls]
    keys_by_bucket: dict[str, list[str]] = {}
    for bucket, key in wanted:
        if not key:
            raise ValueError(f"s3://{bucket}/ names no object; expected s3://BUCKET/KEY")
        keys_by_bucket.setdefault(bucket, []).append(key)
    with connect(endpoint_url, profile, timeout) as connection:
        found = {bucket: download(connection, bucket, keys, timeout) for bucket, keys in keys_by_bucket.items()}
    return [found[bucket][key] for bucket, key in wanted]


def download(connection: Connection, bucket: str, keys: Iterable[str], timeout: float) -> dict[str, bytes]:
    """Returns the content of each key. Its errors are those of `get_many`."""
    found: dict[str, bytes] = {}

    def get_one(key: str) -> None:
        found[key] = patiently(partial(_get_one, connection, f"{bucket}/{key}"), timeout)

    for some in batched(dict.fromkeys(keys), _MAX_ENTRIES):
        # A busy store may serve only a part of a batch. The timeout then begins again.
        while missing := [key for key in some if key not in found]:
            if len(missing) == 1:
                get_one(missing[0])
            elif contents := patiently(partial(_get_batch, connection, bucket, missing), timeout):
                found.update(contents)
            else:
                in_parallel(partial(get_one, key) for key in missing)
    return found


def _get_one(connection: Connection, path: str) -> bytes:
    with connection.stream("GET", path, headers=_WITH_CHECKSUM) as (headers, stream):
        return _verified(path, headers, stream.read())


def _get_batch(connection: Connection, bucket: str, keys: list[str]) -> dict[str, bytes] | None:
    """Returns the contents of at least one key, or None if the store refuses the batch or sends no archive."""
    body = json.dumps({"objects": [{"key": key} for key in keys]}, ensure_ascii=False)
    query, headers = {"copyset-get": ""}, {"content-type": "application/json", **_WITH_CHECKSUM}
    try:
        with connection.stream("POST", bucket, query=query, headers=headers, body=body.encode()) as (reply, stream):
            # A store that ignores the query may take the request for another one, and answer it with 200.
            if reply.get("content-type") != "application/x-tar":
                return None
            replies = read_batch(stream, bucket, keys)
    except Refused as error:
        # Each store refuses an unknown operation in its own way. If the reason is another, single requests report it.
        logging.getLogger("copyset").info("A batch was refused, so its objects are read one by one: %s", error)
        return None
    contents: dict[str, bytes] = {}
    failure: Error
    for result, member in replies:
        path = f"{bucket}/{result['key']}"
        try:
            if result["status"] != 200:
                raise error_of(path, result["status"], {"Code": result["code"], "Message": result["message"]})
            contents[result["key"]] = _verified(path, result["headers"], member)
        except Unavailable as error:
            failure = error
    if not contents:
        raise failure
    return contents


def _verified(path: str, headers: Mapping[str, str], content: bytes) -> bytes:
    if len(content) != int(headers.get("content-length", len(content))):
        raise Unavailable(f"s3://{path} has arrived with {len(content)} of {headers['content-length']} bytes")
    for name in _CHECKSUMS.keys() & headers.keys():
        # A checksum that ends with -N is one of N parts' checksums, and the reply does not say where the parts end.
        if "-" not in headers[name] and _CHECKSUMS[name]().handle(content) != headers[name]:
            raise Unavailable(f"s3://{path} has arrived damaged: its content does not match its {name}")
    return content
