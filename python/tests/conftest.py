"""The tests use the real store that the AWS variables name."""

import os
import socket
import uuid

import pytest
from botocore.session import Session


@pytest.fixture(scope="session")
def s3():
    return Session().create_client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])


@pytest.fixture
def bucket(s3):
    name = f"test-{uuid.uuid4().hex}"
    s3.create_bucket(Bucket=name)
    return name


@pytest.fixture
def silent_endpoint():
    """Accepts connections, and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}"
