"""The tests use the real store that the AWS variables name."""

import json
import os
import socket
import uuid
from contextlib import closing

import pytest
from botocore.session import Session

from copyset._connection import Connection


@pytest.fixture(scope="session")
def s3():
    return Session().create_client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])


@pytest.fixture
def bucket(s3):
    name = f"test-{uuid.uuid4().hex}"
    s3.create_bucket(Bucket=name)
    return name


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
