"""Loads distilgpt2 from S3 with default settings, lets it continue "1 2 3 4 5", and prints the result as JSON."""

import hashlib
import json

import s3fs
import torch
from transformers import GPT2Config, GPT2LMHeadModel

s3fs.S3FileSystem().get("models/distilgpt2/", "/tmp/model/", recursive=True)
GPT2Config(n_layer=6).save_pretrained("/tmp/model")
model = GPT2LMHeadModel.from_pretrained("/tmp/model")
logits = model(torch.tensor([[16, 362, 513, 604, 642]])).logits
with open("/tmp/model/model.safetensors", "rb") as weights:
    digest = hashlib.file_digest(weights, "sha256").hexdigest()
print(json.dumps({"digest": digest, "token": int(logits[0, -1].argmax())}))
