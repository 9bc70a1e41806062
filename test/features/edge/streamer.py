"""Loads a model with Run:ai Model Streamer as vLLM does, and prints the SHA-256 of each tensor."""

import hashlib
import json
import sys

from runai_model_streamer import SafetensorsStreamer, list_safetensors

with SafetensorsStreamer() as streamer:
    streamer.stream_files(list_safetensors(sys.argv[1]))
    print(json.dumps({name: hashlib.sha256(tensor.numpy()).hexdigest() for name, tensor in streamer.get_tensors()}))
