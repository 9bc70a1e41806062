"""What people do around a training run still works with the callbacks. The argument is a local folder to work in."""

import fnmatch
import logging.handlers
import os
import sys

import copyset
from copyset import lightning, transformers
from lightning.pytorch import Trainer
from lightning.pytorch.callbacks import ModelCheckpoint
from lightning.pytorch.demos.boring_classes import BoringModel
from s3fs import S3FileSystem
from transformers import TrainerState, TrainingArguments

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
    file.write("private" * 10_000)
copyset.upload("saved", f"{run}checkpoint-3/", step=3)
folder = transformers.CommitCallback(run).download_latest(TrainingArguments("output"))
# `Trainer.push_to_hub` publishes the output folder, except for these names.
assert any(fnmatch.fnmatch(os.path.relpath(folder, "output"), name) for name in ("_*", "checkpoint-*"))

# Both callbacks now save less than that checkpoint has. They log the refusals, and the training goes on.
log = logging.handlers.BufferingHandler(100)
logging.getLogger("copyset").addHandler(log)
os.makedirs("output/checkpoint-4")
with open("output/checkpoint-4/optimizer.pt", "w") as file:
    file.write("cut")
transformers.CommitCallback(run).on_save(TrainingArguments("output"), TrainerState(global_step=4))
assert copyset.latest(run) == f"{run}checkpoint-3/"


class Shrinking(BoringModel):
    def on_save_checkpoint(self, checkpoint):
        checkpoint["ballast"] = "x" * (1 if self.global_step == 2 else 100_000)


trainer = Trainer(max_steps=4, callbacks=[lightning.CommitCallback(f"{run}other/", every_n_train_steps=2)])
trainer.fit(Shrinking())
assert [each.step for each in copyset.checkpoints(f"{run}other/")] == [4, 0]
assert [record.args[0] for record in log.buffer] == [4, 2]

# The rule must spare the Trainer's best step. Step 9 was evaluated but not saved, and a person keeps step 2.
tuned = f"{run}tuned/"
args = TrainingArguments("tuned", load_best_model_at_end=True, eval_strategy="steps")
saves = [(1, None, []), (2, 2, [2]), (3, 3, [2, 3]), (4, 3, [2, 3]), (10, 9, [2, 3]), (11, 11, [2, 11])]
for step, best, kept in saves:
    os.makedirs(f"tuned/checkpoint-{step}")
    with open(f"tuned/checkpoint-{step}/optimizer.pt", "w") as file:
        file.write("whole")
    transformers.CommitCallback(tuned).on_save(args, TrainerState(global_step=step, best_global_step=best))
    marks = S3FileSystem(use_listings_cache=False).find(f"{tuned}.copyset/always-keep/")
    assert sorted(int(mark.rsplit("-", 1)[1]) for mark in marks) == kept, (step, marks)
    if step == 2:
        copyset.keep(f"{tuned}checkpoint-2/")
