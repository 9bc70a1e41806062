import io
import json
import random
import tarfile

import pytest
from relay import tar_of

import copyset

ODD_KEYS = ["a b+c/ü?#%20&", "long/" * 60 + "name", "é" * 60 + "\n12 size=1\n", "_index.json", "a//b"]


def urls_of(bucket, keys):
    return [f"s3://{bucket}/{key}" for key in keys]


@pytest.mark.parametrize("operation", ["copyset-get", "unknown"])
def test_contents_come_in_order(s3, bucket, put, relay, operation):
    contents = {key: random.randbytes(size) for key, size in zip(ODD_KEYS, [0, 511, 512, 513, 300_000], strict=True)}
    put(contents)
    s3.create_bucket(Bucket=f"{bucket}-2")
    s3.put_object(Bucket=f"{bucket}-2", Key=ODD_KEYS[0], Body=b"other")
    keys = random.sample(ODD_KEYS * 2, 10)
    urls = urls_of(bucket, keys)
    urls.insert(3, f"s3://{bucket}-2/{ODD_KEYS[0]}")
    expected = [contents[key] for key in keys]
    expected.insert(3, b"other")
    relay.batch_operation = operation
    assert copyset.get_many(iter(urls), endpoint_url=relay.url) == expected
    assert relay.methods == ["POST"] + ["GET"] * (1 if operation == "copyset-get" else 6)
    assert copyset.get_many([]) == []


def test_a_store_that_answers_a_batch_with_a_document_gets_single_requests(bucket, put, relay):
    put({"a": b"first", "b": b"second"})
    relay.content_type, relay.faults = "application/xml", [lambda _: b"<PostResponse/>"]
    assert copyset.get_many(urls_of(bucket, "ab"), endpoint_url=relay.url) == [b"first", b"second"]
    assert relay.methods == ["POST", "GET", "GET"]


def test_a_long_list_needs_few_requests_and_one_connection(bucket, many_keys, relay):
    contents = copyset.get_many(urls_of(bucket, many_keys), endpoint_url=relay.url)
    assert [content.decode() for content in contents] == many_keys
    assert relay.methods == ["POST", "POST"]
    assert len({port for _, _, port in relay.requests}) == 1


def test_large_objects_and_objects_in_parts(s3, bucket, put):
    large = random.randbytes(17 * 2**20)
    put({"large": large})
    target = {"Bucket": bucket, "Key": "parts"}
    target["UploadId"] = s3.create_multipart_upload(**target, ChecksumAlgorithm="SHA256")["UploadId"]
    sent = s3.upload_part(**target, PartNumber=1, Body=b"part", ChecksumAlgorithm="SHA256")
    part = {"PartNumber": 1, "ETag": sent["ETag"], "ChecksumSHA256": sent["ChecksumSHA256"]}
    s3.complete_multipart_upload(**target, MultipartUpload={"Parts": [part]})
    assert copyset.get_many(urls_of(bucket, ["large", "parts"])) == [large, b"part"]
    assert copyset.get_many(urls_of(bucket, ["large"])) == [large]


@pytest.mark.parametrize("operation", ["copyset-get", "unknown"])
@pytest.mark.parametrize(("key", "status", "code"), [("missing", 404, "NoSuchKey"), ("secret", 403, "AccessDenied")])
def test_an_error_names_its_object(s3, bucket, put, relay, operation, key, status, code):
    put({"open": b"1", "secret": b"2"})
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/secret"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
    relay.batch_operation = operation
    with pytest.raises(copyset.Refused, match=f"s3://{bucket}/{key}: ") as caught:
        copyset.get_many(urls_of(bucket, ["open", key]), endpoint_url=relay.url)
    assert (caught.value.status, caught.value.code) == (status, code)


def test_a_missing_bucket_is_named():
    with pytest.raises(copyset.Refused, match="s3://no-such-bucket/a: .*NoSuchBucket"):
        copyset.get_many(["s3://no-such-bucket/a", "s3://no-such-bucket/b"])


@pytest.mark.parametrize("urls", ["s3://bucket/key", ["s3://bucket/"], ["bucket/key"], [None]])
def test_wrong_urls_are_refused(urls):
    with pytest.raises(ValueError):
        copyset.get_many(urls)


# The two members take 2,048 bytes, and the index follows them.
@pytest.mark.parametrize("length", [0, 100, 514, 1024, 2048, 2048 + 520])
@pytest.mark.parametrize("ending", [b"", bytes(4096)], ids=["cut", "padded"])
def test_an_incomplete_reply_is_no_result(bucket, put, relay, length, ending):
    put({"a": b"first", "b": b"second"})
    relay.faults = [lambda body: body[:length] + ending]
    assert copyset.get_many(urls_of(bucket, "ab"), endpoint_url=relay.url) == [b"first", b"second"]
    assert relay.methods == ["POST", "POST"]


def test_replies_that_stay_incomplete_are_an_error(bucket, put, relay):
    put({"a": b"first", "b": b"second"})
    relay.faults = [lambda body: body[:2048]] * 2
    with pytest.raises(copyset.Unavailable, match="incomplete"):
        copyset.get_many(urls_of(bucket, "ab"), endpoint_url=relay.url, timeout=0)


@pytest.mark.parametrize("algorithm", ["CRC32", "SHA1", "SHA256"])
def test_damaged_content_is_read_again_and_never_returned(s3, bucket, relay, algorithm):
    for key in "ab":
        s3.put_object(Bucket=bucket, Key=key, Body=f"<<{key}>>".encode(), ChecksumAlgorithm=algorithm)
    relay.faults = [lambda body: body.replace(b"<<b>>", b"<<B>>")] * 2
    assert copyset.get_many(urls_of(bucket, "ab"), endpoint_url=relay.url) == [b"<<a>>", b"<<b>>"]
    assert relay.methods == ["POST", "GET", "GET"]
    relay.faults = [lambda body: body.replace(b"<<b>>", b"<<B>>")] * 3
    with pytest.raises(copyset.Unavailable, match=f"s3://{bucket}/b has arrived damaged"):
        copyset.get_many(urls_of(bucket, "ab"), endpoint_url=relay.url, timeout=0)


def test_only_the_entries_that_a_busy_store_has_failed_are_repeated(bucket, put, relay):
    def fail_all_but_the_first(body):
        with tarfile.open(fileobj=io.BytesIO(body)) as archive:
            files = [(member.name, archive.extractfile(member).read()) for member in archive]
        index = json.loads(files[-1][1])
        for number, result in enumerate(index["objects"][1:], start=1):
            index["objects"][number] = {"key": result["key"], "status": 503, "code": "SlowDown", "message": "busy"}
            files[number] = (f"_errors/{number}.json", json.dumps(index["objects"][number]).encode())
        files[-1] = ("_index.json", json.dumps({**index, "failed": index["count"] - 1}).encode())
        return tar_of(files)

    put({"a": b"1", "b": b"2", "c": b"3"})
    relay.faults = [fail_all_but_the_first]
    assert copyset.get_many(urls_of(bucket, "abc"), endpoint_url=relay.url) == [b"1", b"2", b"3"]
    assert [entry["key"] for entry in json.loads(relay.requests[1][1])["objects"]] == ["b", "c"]
