"""Loads whatever `copyset.latest` names, again and again, and prints its step. Any failure ends the program."""

import sys
import time

import copyset
import torch
import torch.distributed.checkpoint as dcp
from torch.distributed.checkpoint._fsspec_filesystem import FsspecReader

step, url = 0, None
while True:
    previous = url
    try:
        url = copyset.latest(sys.argv[1])
    except copyset.CannotResume:
        # The run has files but no commit during its first save.
        if previous is not None:
            raise
    assert url is not None or previous is None, "the run has lost its checkpoints"
    if url is not None:
        items = FsspecReader(url).read_metadata().state_dict_metadata
        state = {name: torch.zeros(item.size) if hasattr(item, "size") else 0 for name, item in items.items()}
        dcp.load(state, checkpoint_id=url)
        assert state["step"] >= step and url.endswith(f"step-{state['step']}/") and state["model.weight"].any()
        step = state["step"]
    print(step, flush=True)
    time.sleep(0.05)
