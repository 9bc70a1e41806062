"""With each library, `torch.save` succeeds four times, and then fails at 60 % three times. The job carries on."""

import os
from contextlib import suppress

import copyset
import fsspec
import torch
from pyarrow import fs
from s3torchconnector import S3Checkpoint


class Preempted:
    """Raises once, like a signal handler, when the file would grow beyond `limit` bytes."""

    def __init__(self, file, limit):
        self.file, self.limit, self.flush = file, limit, file.flush

    def write(self, data):
        self.limit -= len(data)
        if self.limit < 0:
            self.limit = float("inf")
            raise InterruptedError
        return self.file.write(data)


state = {name: torch.rand(25_000) for name in range(10)}
arrow = fs.S3FileSystem(endpoint_override=os.environ["AWS_ENDPOINT_URL"])
openers = {
    "fsspec": lambda path: fsspec.open(f"s3://{path}", "wb"),
    "arrow": arrow.open_output_stream,
    "connector": lambda path: S3Checkpoint(os.environ["AWS_REGION"]).writer(f"s3://{path}"),
}
for run, open_file in openers.items():
    for step in range(1, 8):
        path = f"runs/{run}/step-{step}.pt"
        with suppress(InterruptedError, RuntimeError):
            with open_file(path) as file:
                torch.save(state, Preempted(file, float("inf") if step <= 4 else 600_000))
            copyset.commit(f"s3://{path}", step=step)
