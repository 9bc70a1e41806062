"""One process of a training job that keeps only its latest checkpoint in S3.

It reads one command per line, and answers each with one line:

    save STEP    saves that checkpoint together with the other ranks, and then deletes the previous one
    load STEP    loads that checkpoint and compares every value

The arguments are the rank, the number of ranks, and a file through which the ranks find each other.
"""

import os
import sys

import s3fs
import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp

LAYERS = 6


def state_at(step):
    """Returns 6 MiB of weights that differ from those of every other step."""
    generator = torch.Generator().manual_seed(step)
    return {f"layer{at}": torch.rand(512, 512, generator=generator) for at in range(LAYERS)}


def url_of(step):
    return f"s3://runs/step-{step}"


def save(step):
    dcp.save(state_at(step), checkpoint_id=url_of(step))
    if dist.get_rank() == 0 and step > 1:
        s3fs.S3FileSystem().rm(url_of(step - 1), recursive=True)


def load(step):
    expected = state_at(step)
    state = {name: torch.zeros_like(weights) for name, weights in expected.items()}
    s3fs.S3FileSystem().invalidate_cache()
    dcp.load(state, checkpoint_id=url_of(step))
    if not all(torch.equal(state[name], weights) for name, weights in expected.items()):
        sys.exit(f"step {step} has wrong values")


# Gloo writes its own messages to the standard output, where they would pass for answers.
answers = os.fdopen(os.dup(1), "w")
os.dup2(2, 1)
rank, ranks, meeting_file = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
dist.init_process_group("gloo", init_method=f"file://{meeting_file}", rank=rank, world_size=ranks)
for line in sys.stdin:
    name, step = line.split()
    try:
        {"save": save, "load": load}[name](int(step))
        print("done", file=answers, flush=True)
    except (Exception, dcp.CheckpointException) as error:
        print(repr(error).replace("\n", " "), file=answers, flush=True)
