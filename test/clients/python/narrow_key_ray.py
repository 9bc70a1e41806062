"""Lets Ray keep data and its own checkpoints in `s3://runs/large/`, with a key for that folder alone."""

from pathlib import Path
from tempfile import TemporaryDirectory

import ray.train.torch

ray.data.range(10).write_parquet("s3://runs/large/data/")
assert ray.data.read_parquet("s3://runs/large/data/").sum("id") == 45


def train():
    with TemporaryDirectory() as folder:
        Path(folder, "state").write_text("saved")
        ray.train.report({}, checkpoint=ray.train.Checkpoint.from_directory(folder))


result = ray.train.torch.TorchTrainer(train, run_config=ray.train.RunConfig("large", storage_path="s3://runs/")).fit()
with result.checkpoint.as_directory() as folder:
    assert Path(folder, "state").read_text() == "saved"
