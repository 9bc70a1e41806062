"""
Trains a real model for three steps, and saves its bf16 weights after each: train.py FOLDER

The optimizer updates fp32 weights, as in mixed-precision training. An optimizer that worked on the bf16 values would
round most updates away, and make the differences look smaller than they are.
"""
import sys
from pathlib import Path
from pydoc_data.topics import topics

import torch
from safetensors.torch import save_file
from transformers import AutoModelForCausalLM, AutoTokenizer

MODEL = "distilbert/distilgpt2"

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
    save_file(weights, Path(sys.argv[1], f"step-{step}.safetensors"))
