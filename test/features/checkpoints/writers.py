"""Saves, loads and tidies checkpoints with real libraries. Each run in the bucket `bucket` ends with steps 1 and 2."""

import os

import s3fs
import torch
import torch.distributed.checkpoint as dcp
from lightning.pytorch import Trainer
from lightning.pytorch.callbacks import ModelCheckpoint
from lightning.pytorch.demos.boring_classes import BoringModel
from pyarrow import fs
from s3torchconnector.dcp import S3StorageReader, S3StorageWriter
from s3torchconnector.lightning import S3LightningCheckpoint

REGION = os.environ["AWS_REGION"]
state = {"weights": torch.ones(100)}
s3 = s3fs.S3FileSystem(use_listings_cache=False)
arrow = fs.S3FileSystem(endpoint_override=os.environ["AWS_ENDPOINT_URL"])

# A killed job leaves an open upload.
s3.call_s3("create_multipart_upload", Bucket="bucket", Key="fsspec/step-1/__0_0.distcp")
for step in (1, 2, 2, 3):
    dcp.save(state, checkpoint_id=f"s3://bucket/fsspec/step-{step}/")
    dcp.save(state, storage_writer=S3StorageWriter(REGION, f"s3://bucket/connector/step-{step}/"))
s3.makedirs("bucket/fsspec/step-1", exist_ok=True)
dcp.load(state, checkpoint_id="s3://bucket/fsspec/step-1/")
dcp.load(state, storage_reader=S3StorageReader(REGION, "s3://bucket/connector/step-1/"))
s3.rm("bucket/fsspec/step-3", recursive=True)
arrow.delete_dir("bucket/connector/step-3")

# PyArrow writes the marker of the parent folder again after each move and each delete.
for step in (1, 2, 3):
    folder = f"bucket/arrow/step-{step}"
    arrow.create_dir(f"{folder}/model")
    for name in ("model/shard", "model/scratch", ".metadata.tmp"):
        with arrow.open_output_stream(f"{folder}/{name}") as file:
            file.write(b"data")
    arrow.move(f"{folder}/.metadata.tmp", f"{folder}/.metadata")
arrow.delete_file("bucket/arrow/step-1/model/scratch")
arrow.create_dir("bucket/arrow/step-1/results")
arrow.delete_dir_contents("bucket/arrow/step-3")

for run, plugins in (("lightning", []), ("plugin", [S3LightningCheckpoint(REGION)])):
    url = f"s3://bucket/{run}"
    for steps, resumed in ((1, None), (2, f"{url}/epoch=0-step=1.ckpt")):
        saver = ModelCheckpoint(dirpath=url, every_n_train_steps=1, save_top_k=-1, save_last=True)
        Trainer(max_steps=steps, callbacks=[saver], plugins=plugins, logger=False).fit(BoringModel(), ckpt_path=resumed)
