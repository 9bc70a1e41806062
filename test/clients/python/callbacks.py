"""What people do around a training run still works with the callbacks. The argument is a local folder to work in."""

import fnmatch
import os
import sys

import copyset
from copyset import lightning, transformers
from lightning.pytorch import Trainer
from lightning.pytorch.callbacks import ModelCheckpoint
from lightning.pytorch.demos.boring_classes import BoringModel
from transformers import TrainingArguments

os.chdir(sys.argv[1])
run = "s3://runs/large/"
saver = lightning.CommitCallback(run, every_n_train_steps=2)

Trainer(fast_dev_run=True, callbacks=[saver]).fit(BoringModel())
assert copyset.latest(run) is None

try:
    Trainer(max_steps=2, callbacks=[saver, ModelCheckpoint("best")]).fit(BoringModel())
    sys.exit("the callback has taken the place of the one that knows the best model")
except ValueError as error:
    assert "list this one last" in str(error)

trainer = Trainer(max_steps=2, callbacks=[saver])
trainer.fit(BoringModel())
trainer.test()

os.mkdir("saved")
with open("saved/optimizer.pt", "w") as file:
    file.write("private")
copyset.upload("saved", f"{run}checkpoint-3/", step=3)
folder = transformers.CommitCallback(run).download_latest(TrainingArguments("output"))
# `Trainer.push_to_hub` publishes the output folder, except for these names.
assert any(fnmatch.fnmatch(os.path.relpath(folder, "output"), name) for name in ("_*", "checkpoint-*"))
