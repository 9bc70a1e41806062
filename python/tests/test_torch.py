import gc
import json
import os
import pickle
import subprocess
import sys
import tracemalloc

import pytest

import copyset

torch = pytest.importorskip("torch", reason="PyTorch is not installed")

from torch.utils.data import DataLoader, DistributedSampler, Subset, random_split  # noqa: E402

from copyset.torch import Dataset, Sample  # noqa: E402

pytestmark = pytest.mark.filterwarnings("ignore:This DataLoader will create", "ignore:.*use of fork")


def number_of(sample):
    assert sample.key == f"train/{int(sample.content):02}"
    return int(sample.content)


def numbers_in(loader):
    return [number for batch in loader for number in batch.tolist()]


@pytest.fixture
def url(bucket, put):
    put({f"train/{number:02}": b"%d" % number for number in range(24)})
    return f"s3://{bucket}/train/"


def test_only_the_data_of_the_folder_are_samples(bucket, put):
    samples = {"train/a b+%41\n": b"1", "train/cat/empty": b"", "train/ü": b"3"}
    put({**samples, "train/": b"", "train/cat/": b"", "train/dog_$folder$": b"", "train/cat/_SUCCESS": b"done"})
    put({"train2/other": b"4", ".copyset/imported": b"5"})
    copyset.commit(f"s3://{bucket}/train/cat/", step=1)
    dataset = Dataset(f"s3://{bucket}/train")
    assert list(dataset) == [Sample(*pair) for pair in samples.items()]
    assert (dataset[-1].key, dataset[torch.tensor(1)].key) == ("train/ü", "train/cat/empty")
    assert dataset.keys[1:] == ["train/cat/empty", "train/ü"]
    assert list(Dataset(f"s3://{bucket}").keys) == [*samples, "train2/other"]
    (batch,) = DataLoader(dataset, batch_size=3)
    assert dict(zip(batch.key, batch.content, strict=True)) == samples


def test_a_folder_without_samples_is_an_error(bucket, put):
    put({"train/a": b"1", "empty/": b"", "empty/_SUCCESS": b""})
    for folder in ("tra", "trian/", "empty/", "train/a"):
        with pytest.raises(ValueError, match="has no samples"):
            Dataset(f"s3://{bucket}/{folder}")
    with pytest.raises(copyset.Refused, match="NoSuchBucket"):
        Dataset("s3://no-such-bucket/train/")


def test_each_batch_is_one_request(url, relay):
    dataset = Dataset(url, transform=number_of, endpoint_url=relay.url)
    relay.requests.clear()
    shuffled = numbers_in(DataLoader(dataset, batch_size=8, shuffle=True))
    assert shuffled != sorted(shuffled) == list(range(24))
    parts = [numbers_in(DataLoader(part, batch_size=8)) for part in random_split(dataset, [16, 8])]
    assert sorted(parts[0] + parts[1]) == list(range(24))
    assert numbers_in(DataLoader(Subset(dataset, [5, 3, 5]), batch_size=8)) == [5, 3, 5]
    samplers = [DistributedSampler(dataset, num_replicas=3, rank=rank) for rank in range(3)]
    shares = [numbers_in(DataLoader(dataset, batch_size=8, sampler=sampler)) for sampler in samplers]
    assert shares == [list(sampler) for sampler in samplers]
    assert relay.methods == ["POST"] * 10


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_each_worker_keeps_a_connection_of_its_own(url, relay, method):
    dataset = Dataset(url, transform=number_of, endpoint_url=relay.url)
    relay.requests.clear()
    assert dataset[0] == 0
    loader = DataLoader(
        dataset, 4, shuffle=True, num_workers=2, multiprocessing_context=method, persistent_workers=True
    )
    for _ in range(2):
        assert sorted(numbers_in(loader)) == list(range(24))
    assert dataset[23] == 23
    ports = [port for _, _, port in relay.requests]
    assert sorted(ports.count(port) for port in set(ports)) == [2, 6, 6]


def test_a_key_takes_fewer_bytes_than_a_string(bucket, many_keys):
    dataset = Dataset(f"s3://{bucket}")
    assert list(pickle.loads(pickle.dumps(dataset)).keys) == many_keys
    tracemalloc.start()
    try:
        keys = Dataset(f"s3://{bucket}").keys
        gc.collect()
        with_keys, _ = tracemalloc.get_traced_memory()
        del keys
        without_keys, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert 0 < with_keys - without_keys < 20 * len(many_keys)


def test_later_changes_act_as_in_a_local_folder(s3, bucket, put, url):
    dataset = Dataset(url)
    put({"train/00": b"replaced", "train/000": b"new"})
    s3.delete_object(Bucket=bucket, Key="train/02")
    assert len(dataset) == 24
    assert [sample.content for sample in dataset.__getitems__([0, 1])] == [b"replaced", b"1"]
    with pytest.raises(copyset.Refused, match=f"{url}02: .*NoSuchKey"):
        list(DataLoader(dataset, batch_size=4, num_workers=1, multiprocessing_context="fork"))


def test_a_getitem_that_loaders_would_skip_is_refused():
    with pytest.raises(TypeError, match="transform"):

        class Labelled(Dataset):
            def __getitem__(self, index):
                return super().__getitem__(index), 1


RANK = """
import json, sys
import torch.distributed as job
import copyset, copyset.torch

url, meeting, rank = sys.argv[1], sys.argv[2], int(sys.argv[3])
job.init_process_group("gloo", init_method=f"file://{meeting}", rank=rank, world_size=2)
lengths = [len(copyset.torch.Dataset(url))]
job.barrier()
if rank == 0:
    lengths.append(len(copyset.torch.Dataset(url)))
    copyset.Cache(url, timeout=60).set("late", b"")
job.barrier()
if rank == 1:
    try:
        copyset.torch.Dataset(url)
    except copyset.Error as error:
        lengths.append(str(error))
shared = [copyset.torch.Dataset(url) if rank == 0 else None]
job.broadcast_object_list(shared)
print(json.dumps([*lengths, shared[0][24].key]))
job.barrier()
job.destroy_process_group()
"""


def test_ranks_notice_that_they_have_found_different_keys(url, tmp_path):
    command = [sys.executable, "-c", RANK, url, str(tmp_path / "meeting")]
    env = {**os.environ, "GLOO_SOCKET_IFNAME": "lo"}
    ranks = [subprocess.Popen([*command, rank], env=env, stdout=subprocess.PIPE) for rank in "01"]
    first, second = (json.loads(rank.communicate()[0].splitlines()[-1]) for rank in ranks)
    assert first == [24, 24, "train/late"]
    assert second[::2] == [24, "train/late"]
    assert f"{url} has changed while the ranks listed it: this one found 25 keys" in second[1]
