import re
from contextlib import closing

import pytest

import copyset
from copyset._connection import Connection
from copyset._listing import list_objects


def keys_in(bucket, relay):
    with closing(Connection(relay.url, None, 60)) as connection:
        return [key for key, _ in list_objects(connection, bucket, "", 60, {})]


@pytest.mark.parametrize("page", [b"", b"<html><body>Sign in</body></html>", b"<Error><Code>Busy</Code></Error>"])
def test_another_document_is_no_empty_folder(bucket, relay, page):
    relay.faults = [lambda _: page]
    with pytest.raises(copyset.ConfigurationError, match="sent no listing"):
        keys_in(bucket, relay)


def test_a_store_without_tokens_is_not_asked_for_the_same_page_again(bucket, relay):
    relay.faults = [lambda body: body.replace(b"<IsTruncated>false", b"<IsTruncated>true")]
    with pytest.raises(copyset.ConfigurationError, match="cannot continue"):
        keys_in(bucket, relay)
    assert relay.methods == ["GET"]


def test_the_page_of_a_store_without_a_namespace_is_read(bucket, put, relay):
    put({"a b+c": b""})
    relay.faults = [lambda body: re.sub(rb' xmlns="[^"]*"', b"", body)]
    assert keys_in(bucket, relay) == ["a b+c"]
