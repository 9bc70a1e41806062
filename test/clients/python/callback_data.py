"""The callbacks record data and notes. The argument is a local folder to work in, and HF_ENDPOINT names the hub."""

import os
import sys

import copyset
from copyset import lightning, transformers
from huggingface_hub import HfApi
from lightning.pytorch import Trainer
from lightning.pytorch.demos.boring_classes import BoringModel
from transformers import TrainerState, TrainingArguments

os.chdir(sys.argv[1])
hub = HfApi(endpoint=os.environ["HF_ENDPOINT"])
hub.create_repo("team/texts", repo_type="dataset")
commit = hub.upload_file(repo_id="team/texts", repo_type="dataset", path_or_fileobj=b"text", path_in_repo="text.txt")
hub.create_tag("team/texts", repo_type="dataset", tag="v1")
main, tag, first = (f"hf://datasets/team/texts@{revision}" for revision in ("main", "v1", commit.oid))


def provenance_of(run):
    return [([data.url for data in each.data], each.notes) for each in copyset.checkpoints(run)]


class Logging(BoringModel):
    def training_step(self, batch, batch_idx):
        self.log("loss", 0.5)
        return super().training_step(batch, batch_idx)


trainer = Trainer(max_steps=2, callbacks=[lightning.CommitCallback("s3://runs/no/", every_n_train_steps=2, data=main)])
try:
    trainer.fit(Logging())
except copyset.Refused as error:
    assert "is a branch" in str(error), error
assert trainer.global_step == 0

run = "s3://runs/lightning/"
saver = lightning.CommitCallback(run, every_n_train_steps=2, data=tag, notes=lambda trainer: trainer.callback_metrics)
Trainer(max_steps=2, callbacks=[saver]).fit(Logging())
assert provenance_of(run) == [([first], {"loss": "0.5"}), ([first], {})], provenance_of(run)

run = "s3://runs/trainer/"
uploader = transformers.CommitCallback(run, data=[tag], notes=lambda state: {"epoch": state.epoch})
for step in (1, 2):
    os.makedirs(f"output/checkpoint-{step}")
    with open(f"output/checkpoint-{step}/optimizer.pt", "w") as file:
        file.write("whole")
    uploader.on_save(TrainingArguments("output"), TrainerState(global_step=step, epoch=step / 2))
assert provenance_of(run) == [([first], {"epoch": "1.0"}), ([first], {"epoch": "0.5"})], provenance_of(run)
print("recorded")
