import multiprocessing
import pickle
import sys

import pytest

import copyset


def test_values_are_objects_and_expire(s3, bucket):
    cache = copyset.Cache(f"s3://{bucket}/folder/", timeout=60)
    name = "a b+c/ü?#%20"
    cache.set(name, b"", ttl=3600)
    assert cache.get(name) == b""
    assert s3.head_object(Bucket=bucket, Key=f"folder/{name}")["CacheControl"] == "max-age=3600"
    cache.delete(name)
    assert cache.get(name) is None
    cache.set(name, b"old", ttl=0)
    assert cache.get(name) is None


def test_values_are_bounded(s3, bucket):
    cache, large = copyset.Cache(f"s3://{bucket}", timeout=60), bytes(16 * 2**20 + 1)
    with pytest.raises(ValueError, match="16 MiB"):
        cache.set("large", large)
    s3.put_object(Bucket=bucket, Key="large", Body=large)
    with pytest.raises(copyset.Error, match="16 MiB"):
        cache.get("large")


def test_an_empty_name_does_not_delete_the_bucket(bucket):
    with pytest.raises(ValueError):
        copyset.Cache(f"s3://{bucket}").delete("")


def test_a_missing_bucket_is_not_a_miss():
    with pytest.raises(copyset.Refused) as caught:
        copyset.Cache("s3://no-such-bucket", timeout=60).get("name")
    assert pickle.loads(pickle.dumps(caught.value)).code == "NoSuchBucket"


def test_worker_processes_share_a_cache(bucket):
    cache = copyset.Cache(f"s3://{bucket}", timeout=60)
    cache.set("name", b"value")
    worker = multiprocessing.get_context("fork").Process(target=lambda: sys.exit(cache.get("name") != b"value"))
    worker.start()
    worker.join()
    assert worker.exitcode == 0
    # Over TLS, this request fails if the worker has used the same connection.
    assert cache.get("name") == b"value"
    assert pickle.loads(pickle.dumps(cache)).get("name") == b"value"
