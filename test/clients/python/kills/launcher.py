"""Runs one training job for each line of input. The ranks are forks, because imports take longer than the jobs."""

import functools
import json
import os
import sys
import traceback

import lightning.pytorch.demos.boring_classes
import s3fs
import torch._dynamo
import torch.distributed.checkpoint.state_dict
from torch.optim.optimizer import register_optimizer_step_post_hook, register_optimizer_step_pre_hook

# With parts of this size, a small checkpoint already needs a multipart upload.
PART_BYTES = 5 * 2**20
s3fs.S3FileSystem.default_block_size = PART_BYTES
s3fs.S3FileSystem._pipe_file = functools.partialmethod(s3fs.S3FileSystem._pipe_file, chunksize=PART_BYTES)
# DCP would flush all disks of the machine after each file that it sends to S3.
os.sync = lambda: None

reports = os.dup(1)
os.dup2(2, 1)


def report(**fields):
    os.write(reports, json.dumps(fields).encode() + b"\n")


def report_weights(when, optimizer, *_):
    [group] = optimizer.param_groups
    # DCP takes a step without effect to create the optimizer's state.
    if group["lr"] > 0:
        report(**{when: sum(each.detach().double().sum().item() for each in group["params"])})


def start_rank(job, rank):
    if pid := os.fork():
        return pid
    try:
        torch.seed()
        if job["ranks"] > 1:
            os.environ.update(RANK=str(rank), LOCAL_RANK=str(rank))
            os.environ.update(WORLD_SIZE=str(job["ranks"]), MASTER_PORT=str(job["port"]))
        if rank == 0:
            register_optimizer_step_pre_hook(functools.partial(report_weights, "before"))
            register_optimizer_step_post_hook(functools.partial(report_weights, "after"))
        os.environ.update(job["env"])
        sys.argv[1:] = job["args"]
        exec(job["code"], {"__name__": "__main__"})
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


for line in sys.stdin:
    job = json.loads(line)
    pids = [start_rank(job, rank) for rank in range(job["ranks"])]
    report(pids=pids)
    # A rank that has ended keeps its id, so that a late signal cannot reach another process.
    statuses = [os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT).si_status for pid in pids]
    report(hasSucceeded=not any(statuses))
