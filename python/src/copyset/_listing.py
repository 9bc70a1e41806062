"""Lists objects, and tells data from the objects that only describe a folder."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from urllib.parse import unquote_plus
from xml.etree import ElementTree

from ._attempts import patiently
from ._connection import Connection
from ._errors import ConfigurationError

# Spark, DCP and others read no commits, and take these files to mean that their folder is whole.
LAST_NAMES = [".metadata", "meta.pt", "commit_success.txt", "_SUCCESS"]
_NEEDS_V2 = "it must be an S3 store with ListObjectsV2"


def is_folder_marker(key: str, size: int) -> bool:
    return size == 0 and key.endswith(("/", "_$folder$"))


def is_data(key: str, size: int) -> bool:
    """Returns false for folder markers, last files, and the store's own objects, such as commits."""
    return not (is_folder_marker(key, size) or key.rpartition("/")[2] in LAST_NAMES or "/.copyset/" in f"/{key}")


def list_objects(
    connection: Connection, bucket: str, prefix: str, timeout: float, headers: Mapping[str, str]
) -> Iterator[tuple[str, int]]:
    """Yields the key and the size of each object with this prefix, in the order of the keys.

    The client of botocore would take minutes for a million keys, because it parses every field.
    """
    query = {"list-type": "2", "prefix": prefix, "encoding-type": "url"}
    while True:
        body = patiently(lambda: connection.send("GET", bucket, query=query, headers=headers).body, timeout)
        page, namespace = _parse_page(body, bucket)
        is_encoded = page.findtext(f"{namespace}EncodingType") == "url"
        for each in page.iterfind(f"{namespace}Contents"):
            key = each.findtext(f"{namespace}Key", "")
            yield unquote_plus(key) if is_encoded else key, int(each.findtext(f"{namespace}Size", ""))
        if page.findtext(f"{namespace}IsTruncated") != "true":
            return
        token = page.findtext(f"{namespace}NextContinuationToken")
        if not token or token == query.get("continuation-token"):
            raise ConfigurationError(f"the endpoint cannot continue the listing of s3://{bucket}; {_NEEDS_V2}")
        query["continuation-token"] = token


def _parse_page(body: bytes, bucket: str) -> tuple[ElementTree.Element, str]:
    """Returns the root and the prefix of its names. Another document must not pass for an empty folder."""
    with suppress(ElementTree.ParseError):
        page = ElementTree.fromstring(body)
        namespace = page.tag[: page.tag.find("}") + 1]
        if page.findtext(f"{namespace}IsTruncated") in ("true", "false"):
            return page, namespace
    raise ConfigurationError(f"the endpoint sent no listing for s3://{bucket}; {_NEEDS_V2}")
