"""Uploads empty files between others on one connection, as `aws s3 sync` does."""

import hashlib
import io

import boto3

s3 = boto3.client("s3")
for at, content in enumerate([b"", b"one", b"", b"", b"two"]):
    answer = s3.put_object(Bucket="files", Key=f"empty/{at}", Body=io.BytesIO(content))
    # if the client misreads the response, its headers are lost
    assert answer.get("ETag") == f'"{hashlib.md5(content).hexdigest()}"', answer
