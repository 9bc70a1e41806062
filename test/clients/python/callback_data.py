"""The callbacks record data and notes. The argument is a local folder to work in, and HF_ENDPOINT names the hub."""

import os
import sys
import uuid

import copyset
from copyset import lightning, transformers
from huggingface_hub import HfApi
from lightning.pytorch import Trainer
from lightning.pytorch.demos.boring_classes import BoringModel
from transformers import TrainerState, TrainingArguments

os.chdir(sys.argv[1])
main = "hf://datasets/team/texts@main"
hub = HfApi(endpoint=os.environ["HF_ENDPOINT"])
hub.create_repo("team/texts", repo_type="dataset")


def move_branch():
    file = {"path_or_fileobj": uuid.uuid4().hex.encode(), "path_in_repo": "text.txt"}
    return f"hf://datasets/team/texts@{hub.upload_file(repo_id='team/texts', repo_type='dataset', **file).oid}"


def provenance_of(run):
    return [([data.url for data in each.data], each.notes) for each in copyset.checkpoints(run)]


class Logging(BoringModel):
    def training_step(self, batch, batch_idx):
        self.log("loss", 0.5)
        move_branch()
        return super().training_step(batch, batch_idx)


# The branch moves after the first commit of each callback, but a job goes on with the files that it began with.
run, first = "s3://runs/lightning/", move_branch()
saver = lightning.CommitCallback(run, every_n_train_steps=2, data=main, notes=lambda trainer: trainer.callback_metrics)
Trainer(max_steps=2, callbacks=[saver]).fit(Logging())
assert provenance_of(run) == [([first], {"loss": "0.5"}), ([first], {})], provenance_of(run)

run, first = "s3://runs/trainer/", move_branch()
uploader = transformers.CommitCallback(run, data=[main], notes=lambda state: {"epoch": state.epoch})
for step in (1, 2):
    os.makedirs(f"output/checkpoint-{step}")
    with open(f"output/checkpoint-{step}/optimizer.pt", "w") as file:
        file.write("whole")
    uploader.on_save(TrainingArguments("output"), TrainerState(global_step=step, epoch=step / 2))
    move_branch()
assert provenance_of(run) == [([first], {"epoch": "1.0"}), ([first], {"epoch": "0.5"})], provenance_of(run)
print("recorded")
