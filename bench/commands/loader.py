"""Times a DataLoader, and prints the result as JSON. The arguments are KIND URL SAMPLES WORKERS; see loader.ts."""

import hashlib
import json
import sys
import time
from functools import cached_property
from itertools import batched
from typing import Any

import boto3
import copyset.torch
from torch.utils.data import DataLoader, Dataset, RandomSampler

BATCH_SIZE = 256


class Boto3Dataset(Dataset):
    """Each worker keeps one client, and with it one open connection."""

    def __init__(self, bucket: str, keys: list[str]) -> None:
        self.bucket = bucket
        self.keys = keys

    @cached_property
    def client(self) -> Any:
        return boto3.Session().client("s3")

    def __len__(self) -> int:
        return len(self.keys)

    def __getitem__(self, index: int) -> tuple[str, bytes]:
        key = self.keys[index]
        return key, self.client.get_object(Bucket=self.bucket, Key=key)["Body"].read()


def main(kind: str, url: str, samples: int, workers: int) -> None:
    bucket, _, prefix = url.removeprefix("s3://").partition("/")
    pages = boto3.client("s3").get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=prefix)
    md5s = {each["Key"]: each["ETag"].strip('"') for page in pages for each in page.get("Contents", [])}
    dataset = copyset.torch.Dataset(url) if kind == "copyset" else Boto3Dataset(bucket, list(md5s))

    # A first pass with one sample for each worker starts the workers, and opens their connections.
    batches = [(0,)] * max(1, workers)
    processes = {"persistent_workers": True, "multiprocessing_context": "fork"} if workers else {}
    loader = DataLoader(dataset, batch_sampler=batches, num_workers=workers, **processes)
    list(loader)

    started = time.perf_counter()
    order = list(RandomSampler(dataset, num_samples=samples))
    batches[:] = batched(order, BATCH_SIZE)
    received = list(loader)
    seconds = time.perf_counter() - started

    pairs = [pair for keys, contents in received for pair in zip(keys, contents, strict=True)]
    for index, (key, content) in zip(order, pairs, strict=True):
        if key != dataset.keys[index] or hashlib.md5(content).hexdigest() != md5s[key]:
            sys.exit(f"sample {index} is not the object {dataset.keys[index]}, or that object's ETag is not its MD5")
    print(json.dumps({"samples": len(pairs), "seconds": seconds}))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
