import json
from contextlib import closing

import pytest

import copyset
from copyset._attempts import attempts
from copyset._connection import Connection


@pytest.fixture
def run(bucket):
    rule = json.dumps({"pattern": "*/step-{step}/", "lastFile": "done"}).encode()
    with closing(Connection(None, None, 60)) as connection:
        connection.send("PUT", bucket, query={"copyset-checkpoint-rules": ""}, body=rule)
    return f"s3://{bucket}/a run+1"


@pytest.fixture
def write(s3, bucket):
    return lambda name: s3.put_object(Bucket=bucket, Key=f"a run+1/{name}", Body=b"data")


def test_latest_is_the_highest_complete_step(run, write):
    assert copyset.latest(run) is None
    for name in ("step-900/done", "step-1000/done", "step-1100/shard"):
        write(name)
    assert copyset.latest(f"{run}/") == f"{run}/step-1000/"


def test_a_rollback_is_not_resumed(run, write):
    write("step-2/done")
    with pytest.raises(copyset.CannotResume):
        for _ in attempts(10):  # Two writes can have the same millisecond.
            write("step-1/done")
            copyset.latest(run)


@pytest.mark.parametrize("ask", [copyset.latest, copyset.wait])
def test_a_missing_rule_is_an_error(bucket, ask):
    with pytest.raises(copyset.Refused, match="rule"):
        ask(f"s3://{bucket}/run/")


def test_wait_says_what_is_missing(run, write, monkeypatch):
    # With timeout=0, the only request would get five seconds.
    monkeypatch.setattr("copyset._connection._MIN_REQUEST_TIMEOUT", 30)
    url = f"{run}/step-1/"
    for obstacle, next_file in (("does not exist", "step-1/shard"), ("is incomplete", "step-1/done")):
        with pytest.raises(copyset.Timeout, match=obstacle):
            copyset.wait(url, timeout=0)
        write(next_file)
    assert copyset.wait(url) == []
    assert copyset.wait(f"{url}done", sites=1) == []


def test_wait_fails_at_once_if_it_could_never_end(run, write):
    write("step-1/done")
    with pytest.raises(copyset.ConfigurationError, match="1 of 2 sites"):
        copyset.wait(f"{run}/step-1/", sites=2)
    with pytest.raises(copyset.ConfigurationError, match="1 of 2 sites"):
        copyset.wait(f"{run}/step-1/done")
    with pytest.raises(ValueError, match="final slash"):
        copyset.wait(f"{run}/step-1")
    with pytest.raises(copyset.Refused, match="NoSuchBucket"):
        copyset.wait("s3://no-such-bucket/model.pt")
