from contextlib import closing

import pytest
from botocore.exceptions import ClientError

import copyset
from copyset._attempts import attempts
from copyset._connection import Connection


def test_a_lock_excludes_others_until_its_block_fails(bucket):
    url = f"s3://{bucket}/a job"
    with pytest.raises(copyset.LockHeld), copyset.lock(url, ttl=60) as first, copyset.lock(url, timeout=0):
        pass
    with pytest.raises(copyset.LockLost):
        first.check()
    with copyset.lock(url, ttl=60, timeout=0) as second:
        assert second.token > first.token


def test_a_fenced_client_writes_only_under_a_lock(s3, bucket):
    where = {"Bucket": bucket, "Key": "latest"}
    s3.create_bucket(Bucket=f"{bucket}-other")
    for _ in range(2):
        with copyset.lock(f"s3://{bucket}/job", ttl=60) as lock:
            lock.fence(s3)
            s3.put_object(**where, Body=b"in time")
            s3.delete_object_tagging(**where)
        for write in (s3.put_object, s3.delete_object):
            with pytest.raises(ClientError, match="PreconditionFailed"):
                write(**where)
    s3.put_object(Bucket=f"{bucket}-other", Key="free")
    assert s3.get_object(**where)["Body"].read() == b"in time"


def test_a_lock_outlives_its_ttl(bucket):
    url = f"s3://{bucket}/job"
    with copyset.lock(url, ttl=4), pytest.raises(copyset.LockHeld), copyset.lock(url, timeout=6):
        pass


def test_the_check_and_the_end_of_the_block_report_a_loss(bucket):
    with pytest.raises(copyset.LockLost), copyset.lock(f"s3://{bucket}/job", ttl=4) as lock:
        with closing(Connection(None, None, 60)) as other:
            other.send("DELETE", f"{bucket}/job", query={"copyset-lock": "", "token": lock.token})
        with pytest.raises(copyset.LockLost):
            for _ in attempts(30):
                lock.check()
