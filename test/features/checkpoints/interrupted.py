"""Interrupts torch.save through three libraries, and rolls Lightning back. Each has a run in the bucket `bucket`."""

import os
from contextlib import suppress

import fsspec
import torch
from lightning.pytorch import Trainer
from lightning.pytorch.callbacks import ModelCheckpoint
from lightning.pytorch.demos.boring_classes import BoringModel
from pyarrow import fs
from s3torchconnector import S3Checkpoint


class Preempted:
    """Raises once, like a signal handler, when the file would grow beyond `room` bytes."""

    def __init__(self, file, room):
        self.file, self.room, self.flush = file, room, file.flush

    def write(self, data):
        self.room -= len(data)
        if self.room < 0:
            self.room = float("inf")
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
    for step, room in enumerate((float("inf"), 750_000, 5000, 5000), start=1):
        with suppress(InterruptedError, RuntimeError), open_file(f"bucket/{run}/step-{step}.pt") as file:
            torch.save(state, Preempted(file, room))

for resumed in (None, "s3://bucket/lightning/step=20.ckpt"):
    saver = ModelCheckpoint("s3://bucket/lightning", "{step}", every_n_train_steps=10, save_top_k=-1, save_last=True)
    Trainer(max_steps=40, callbacks=[saver], logger=False).fit(BoringModel(), ckpt_path=resumed)

# With accumulated gradients, a job that resumes at the end of an epoch saves its step again under the next epoch.
for steps, resumed in ((2, None), (3, "s3://bucket/default/epoch=0-step=2.ckpt")):
    saver = ModelCheckpoint("s3://bucket/default", every_n_train_steps=2, save_top_k=-1)
    job = Trainer(max_steps=steps, limit_train_batches=4, accumulate_grad_batches=2, callbacks=[saver], logger=False)
    job.fit(BoringModel(), ckpt_path=resumed)
