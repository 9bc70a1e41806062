"""Uses the run `s3://runs/large/` with a key for that folder alone. The argument is a local folder to work in."""

import os
import sys

import copyset
import s3fs
import torch
import torch.distributed.checkpoint as dcp
from lightning.pytorch import Trainer
from lightning.pytorch.callbacks import ModelCheckpoint
from lightning.pytorch.demos.boring_classes import BoringModel

os.chdir(sys.argv[1])
run, s3 = "s3://runs/large/", s3fs.S3FileSystem(use_listings_cache=False)
assert not s3.exists(run)

for steps in (2, 4):
    saver = ModelCheckpoint(run, every_n_train_steps=2, save_top_k=-1)
    Trainer(max_steps=steps, callbacks=[saver], logger=False).fit(BoringModel(), ckpt_path=copyset.latest(run))
assert copyset.wait(copyset.latest(run)) == []
assert [each.step for each in copyset.checkpoints(run)] == [4, 2]

state, loaded = {"weights": torch.rand(5_000_000)}, {"weights": torch.zeros(5_000_000)}
dcp.save(state, checkpoint_id=f"{run}step-5/")
s3.get(copyset.latest(run), "saved/", recursive=True)
url = copyset.upload("saved", f"{run}step-6/")
copyset.keep(url)
assert copyset.latest(run) == url and copyset.wait(url) == []
dcp.load(loaded, checkpoint_id=url)
assert loaded["weights"].equal(state["weights"])
