"""Reads samples and saves a checkpoint with the S3 connector for PyTorch."""

import os

import torch
from s3torchconnector import S3Checkpoint, S3ClientConfig, S3IterableDataset, S3MapDataset

CONNECTION = {
    "region": "us-east-1",
    "endpoint": os.environ["AWS_ENDPOINT_URL"],
    "s3client_config": S3ClientConfig(force_path_style=True),
}

weights = {"layer": torch.arange(6_000_000, dtype=torch.float32)}  # 24 MB, in several parts
checkpoint = S3Checkpoint(**CONNECTION)
with checkpoint.writer("s3://torch/epoch-1") as writer:
    torch.save(weights, writer)
with checkpoint.reader("s3://torch/epoch-1") as reader:
    assert torch.equal(torch.load(reader)["layer"], weights["layer"])

for at in range(20):
    with checkpoint.writer(f"s3://torch/samples/{at:02}") as writer:
        writer.write(b"sample %d" % at)
expected = [b"sample %d" % at for at in range(20)]
samples = S3IterableDataset.from_prefix("s3://torch/samples/", transform=lambda sample: sample.read(), **CONNECTION)
assert [bytes(sample) for sample in torch.utils.data.DataLoader(samples, batch_size=None)] == expected
by_index = S3MapDataset.from_prefix("s3://torch/samples/", transform=lambda sample: sample.read(), **CONNECTION)
assert (len(by_index), by_index[7]) == (20, b"sample 7")
