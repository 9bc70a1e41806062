"""Runs 32 threads without retries, and prints the requests or bytes per second. Any error ends the program.

Usage: load.py requests|read|write CALLS KEY_ID:SECRET...
"""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.config import Config

THREADS = 32
kind, calls, *keys = sys.argv[1:]
clients = [
    boto3.client(
        "s3",
        endpoint_url=os.environ["AWS_ENDPOINT_URL"],
        aws_access_key_id=key.split(":")[0],
        aws_secret_access_key=key.split(":")[1],
        config=Config(retries={"total_max_attempts": 1}, max_pool_connections=THREADS),
    )
    for key in keys
]
content = os.urandom(4 * 2**20)
root = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
root.create_bucket(Bucket=kind)
root.put_object(Bucket=kind, Key="source", Body=content)


def call(index):
    client = clients[index % len(clients)]
    if kind == "requests":
        client.head_object(Bucket=kind, Key="source")
        return 1
    if kind == "read":
        assert client.get_object(Bucket=kind, Key="source")["Body"].read() == content
    else:
        client.put_object(Bucket=kind, Key=str(index), Body=content)
    return len(content)


began = time.monotonic()
with ThreadPoolExecutor(THREADS) as pool:
    total = sum(pool.map(call, range(int(calls))))
print(total / (time.monotonic() - began))
