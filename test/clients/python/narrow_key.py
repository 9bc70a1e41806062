"""Uses the run `s3://runs/large/` with a key for that folder alone. The argument is a local folder to work in."""

import os
import sys

import copyset
import s3fs
import torch
import torch.distributed.checkpoint as dcp

os.chdir(sys.argv[1])
run, s3 = "s3://runs/large/", s3fs.S3FileSystem(use_listings_cache=False)
assert not s3.exists(run)

state, loaded = {"weights": torch.rand(5_000_000)}, {"weights": torch.zeros(5_000_000)}
dcp.save(state, checkpoint_id=f"{run}step-5/")
copyset.commit(f"{run}step-5/", step=5)
s3.get(copyset.latest(run), "saved/", recursive=True)
url = copyset.upload("saved", f"{run}step-6/", step=6)
copyset.keep(url)
assert copyset.latest(run) == url and copyset.wait(url) == []
assert [each.step for each in copyset.checkpoints(run)] == [6, 5]

# A save that fails is not committed. DCP's error is not an Exception.
failing = dcp.async_save(state, checkpoint_id="s3://runs/large-2/step-7/")
error = copyset.commit(url, step=7, after=failing).exception()
assert error is not None and error is failing.exception()
dcp.load(loaded, checkpoint_id=url)
assert loaded["weights"].equal(state["weights"])
