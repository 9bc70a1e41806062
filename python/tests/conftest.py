"""The tests use the real store that the AWS variables name."""

import json
import os
import socket
import threading
import uuid
from contextlib import closing
from functools import partial
from itertools import batched

import pytest
from botocore.session import Session
from relay import Relay, tar_of

from copyset._connection import Connection
from copyset._files import in_parallel


@pytest.fixture(scope="session")
def s3():
    return Session().create_client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])


@pytest.fixture
def bucket(s3):
    name = f"test-{uuid.uuid4().hex}"
    s3.create_bucket(Bucket=name)
    return name


@pytest.fixture
def put(s3, bucket):
    """Stores the contents of a dictionary under their keys."""
    store = partial(s3.put_object, Bucket=bucket)
    return lambda contents: in_parallel(partial(store, Key=key, Body=body) for key, body in contents.items())


@pytest.fixture
def many_keys(bucket):
    """These objects need two batches, and two pages of a listing. The content of each is its key."""
    keys = [f"{number:04}" for number in range(1002)]
    with closing(Connection(None, None, 60)) as connection:
        for some in batched(keys, 1000):
            body = tar_of((key, key.encode()) for key in some)
            connection.send("POST", bucket, query={"copyset-put": ""}, body=body)
    return keys


@pytest.fixture
def relay():
    with Relay() as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.shutdown()


@pytest.fixture
def add_rule(bucket):
    with closing(Connection(None, None, 60)) as connection:
        query = {"copyset-checkpoint-rules": ""}
        yield lambda **rule: connection.send("PUT", bucket, query=query, body=json.dumps(rule).encode())


@pytest.fixture
def silent_endpoint():
    """Accepts connections, and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}"
