"""
Trains a real model for three steps, and saves its bf16 weights with the real writers: train.py FOLDER

The optimizer updates fp32 weights, as in mixed-precision training. An optimizer that worked on the bf16 values would
round most updates away, and make the differences look smaller than they are.
"""
import sys
from pathlib import Path
from pydoc_data.topics import topics

import gguf
import torch
import torch.distributed.checkpoint as dcp
from safetensors.torch import save_file
from transformers import AutoModelForCausalLM, AutoTokenizer

MODEL = "distilbert/distilgpt2"
SHARDS = 4


def folder_of(kind, step):
    folder = Path(sys.argv[1], kind, f"step-{step}")
    folder.mkdir(parents=True)
    return folder


def save_shards(weights, folder):
    """Splits every tensor as tensor parallelism does, so the shards have the same size and the same header."""
    for shard in range(SHARDS):
        part = {name: tensor.chunk(SHARDS, dim=-1)[shard].contiguous() for name, tensor in weights.items()}
        save_file(part, folder / f"model-{shard + 1:05}-of-{SHARDS:05}.safetensors")


def save_gguf(weights, path, description):
    writer = gguf.GGUFWriter(path, "gpt2")
    writer.add_description(description)
    for name, tensor in weights.items():
        writer.add_tensor(name, tensor.view(torch.uint8).numpy(), raw_dtype=gguf.GGMLQuantizationType.BF16)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


torch.manual_seed(0)
model = AutoModelForCausalLM.from_pretrained(MODEL, dtype=torch.float32).train()
tokenizer = AutoTokenizer.from_pretrained(MODEL)
optimizer = torch.optim.AdamW(model.parameters(), lr=1e-6)

for step, topic in enumerate(["assignment", "exceptions", "import"], start=1):
    tokens = tokenizer(topics[topic], truncation=True, max_length=128, return_tensors="pt").input_ids
    model(tokens, labels=tokens).loss.backward()
    optimizer.step()
    optimizer.zero_grad()

    weights = {name: tensor.detach().bfloat16() for name, tensor in model.named_parameters()}
    save_file(weights, folder_of("safetensors", step) / "model.safetensors")
    if step <= 2:
        save_shards(weights, folder_of("shards", step))
        torch.save({"step": step, "model": weights}, folder_of("pt", step) / "model.pt")
        dcp.save({"step": step, "model": weights}, checkpoint_id=folder_of("dcp", step))
        save_gguf(weights, folder_of("gguf", step) / "model.gguf", "The header grows with every step. " * 10 * step)
        first_layer = [optimizer.state[tensor] for tensor in model.transformer.h[0].parameters()]
        torch.save(first_layer, folder_of("optimizer", step) / "optimizer.pt")
