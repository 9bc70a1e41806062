import os
import select
import socket
import socketserver
import threading
import tracemalloc
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count
from urllib.parse import urlsplit

import pytest

import copyset

MIB = 2**20


@pytest.fixture
def run(bucket):
    return f"s3://{bucket}/run/"


@pytest.fixture
def stored(s3, bucket):
    def read():
        listed = s3.list_objects_v2(Bucket=bucket).get("Contents", [])
        keys = [each["Key"] for each in listed if "/.copyset/" not in each["Key"]]
        return {key.split("/", 2)[2]: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}

    return read


def save(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
    return folder


def test_all_files_arrive(run, tmp_path, stored, s3, bucket):
    files = {".metadata": b"m", "a b+%20?#&<ü\n\x01": b"odd", "model/empty": b"", "large": os.urandom(33 * MIB)}
    save(tmp_path, files)
    (tmp_path / "file-link").symlink_to(".metadata")
    (tmp_path / "folder-link").symlink_to("model")
    assert copyset.upload(tmp_path, f"{run}step-1", step=1) == copyset.latest(run) == f"{run}step-1/"
    assert stored() == {**files, "file-link": b"m", "folder-link/empty": b""}
    commit = s3.get_object(Bucket=bucket, Key="run/.copyset/commits/999999999999.json")["Body"].read()
    assert f'"crc32:{zlib.crc32(files["large"]):08x}"' in commit.decode()


def test_a_last_file_never_stands_beside_the_shards_of_another_save(run, tmp_path, stored):
    old = {"_SUCCESS": b"1", "model/.metadata": b"1", "model/0": b"1", "stale": b"1"}
    new = {"_SUCCESS": b"2", "model/.metadata": b"2", "model/0": b"22"}
    copyset.upload(save(tmp_path / "old", old), f"{run}step-1/", step=1)
    seen = []

    def watch(own):
        if stored() not in seen:
            seen.append(stored())
        return own

    with pytest.warns(copyset.ResumeWarning, match="3 files"):
        copyset.upload(save(tmp_path / "new", new), f"{run}step-1/", step=1, gather=watch)
    assert seen == [old, {"model/0": b"1"}, {"model/0": b"22"}, {"model/0": b"22", "model/.metadata": b"2"}, new]


@pytest.mark.parametrize("can_resume", [True, False])
def test_a_step_that_is_too_low_replaces_nothing(run, tmp_path, s3, bucket, can_resume):
    for step in (1, 2, 3):
        copyset.upload(save(tmp_path, {f"{step}": b"old"}), f"{run}step-{step}/", step=step)
    for step in () if can_resume else (2, 3):
        s3.delete_object(Bucket=bucket, Key=f"run/step-{step}/1")
    with pytest.raises(copyset.Refused, match="rollback"):
        copyset.upload(tmp_path, f"{run}step-1/", step=1)
    assert s3.list_objects_v2(Bucket=bucket, Prefix="run/step-1/")["KeyCount"] == 1
    assert copyset.upload(tmp_path, f"{run}other-1/", step=1, rollback=True) == copyset.latest(run)


def test_a_rollback_replaces_no_checkpoint(run, tmp_path, stored):
    old, new = (copyset.upload(save(tmp_path / f"{n}", {f"{n}": b"old"}), f"{run}step-{n}/", step=n) for n in (40, 50))
    copyset.keep(new)
    other = save(tmp_path / "other", {"other-name": b"new"})
    with pytest.raises(copyset.Refused, match="rollback"):
        copyset.upload(other, old, step=40, rollback=True)
    assert stored() == {"40": b"old", "50": b"old"}
    copyset.keep(new, off=True)
    copyset.commit(old, step=40, rollback=True)
    assert copyset.upload(other, old, step=40, rollback=True) == copyset.latest(run)


@pytest.mark.filterwarnings("ignore::copyset.ResumeWarning")
@pytest.mark.parametrize("rollback", [False, True])
@pytest.mark.parametrize("sizes, name, size", [((9, 9), "step-1", 1), ((9, 5), "step-2", 5), ((5, 9), "step-2", 0)])
def test_a_save_that_is_too_small_replaces_no_checkpoint(run, tmp_path, sizes, name, size, rollback):
    for step, old_size in enumerate(sizes, 1):
        copyset.upload(save(tmp_path, {"0": b"o" * old_size}), f"{run}step-{step}/", step=step, allow_smaller=True)
    with pytest.raises(copyset.TooSmall if size else ValueError):
        copyset.upload(
            save(tmp_path, {"0": b"n" * size}), run + name, step=3, rollback=rollback, allow_smaller=not size
        )
    assert [each.state for each in copyset.checkpoints(run)] == ["intact", "intact"]


def test_the_only_checkpoint_to_resume_from_is_not_replaced_in_vain(run, tmp_path, s3, bucket):
    old, _ = (copyset.upload(save(tmp_path, {"0": b"old"}), f"{run}step-{step}/", step=step) for step in (1, 2))
    s3.delete_object(Bucket=bucket, Key="run/step-2/0")
    with pytest.raises(copyset.Refused, match="reached step 2"):
        copyset.upload(save(tmp_path, {"0": b"new"}), old, step=1)
    assert [each.state for each in copyset.checkpoints(run)] == ["changed", "intact"]


def test_a_foreign_file_of_the_same_name_is_not_replaced(run, tmp_path, s3, bucket):
    s3.put_object(Bucket=bucket, Key="run/0", Body=b"old")
    with pytest.raises(ValueError, match="earlier save .*run/0"):
        copyset.upload(save(tmp_path, {"0": b"new"}), run, step=1)
    assert s3.get_object(Bucket=bucket, Key="run/0")["Body"].read() == b"old"


def test_a_url_without_its_last_folder_deletes_nothing(run, tmp_path, s3, bucket):
    keys = ["run/0", "run/data/a", "run/step-0/.metadata"]
    for key in keys:
        s3.put_object(Bucket=bucket, Key=key, Body=b"old")
    with pytest.raises(ValueError, match="earlier save .*run/0"):
        copyset.upload(save(tmp_path, {"0": b"0"}), run, step=1)
    listed = s3.list_objects_v2(Bucket=bucket)["Contents"]
    assert [(each["Key"], each["Size"]) for each in listed] == [(key, 3) for key in keys]


def test_only_files_of_the_earlier_commit_are_deleted(run, tmp_path, s3, bucket, stored):
    url = copyset.upload(save(tmp_path / "old", {"0": b"0", "1": b"1"}), f"{run}step-1/", step=1)
    s3.put_object(Bucket=bucket, Key="run/step-1/eval.json")
    with pytest.raises(ValueError, match=r"earlier save .*eval\.json"):
        copyset.upload(save(tmp_path / "new", {"0": b"01"}), url, step=1)
    assert stored() == {"0": b"0", "1": b"1", "eval.json": b""}


def test_an_upload_that_was_interrupted_is_replaced_only_at_its_own_url(run, tmp_path, stored):
    def die(own):
        if stored():
            raise InterruptedError
        return own

    with pytest.raises(InterruptedError):
        copyset.upload(save(tmp_path / "old", {"first-name": b"1"}), f"{run}step-1/", step=1, gather=die)
    new = save(tmp_path / "new", {"second-name": b"2"})
    with pytest.raises(ValueError, match="first-name"):
        copyset.upload(new, run, step=1)
    copyset.upload(new, f"{run}step-1/", step=1)
    assert stored() == {"second-name": b"2"}


def test_a_smaller_save_does_not_replace_the_checkpoint_to_resume_from(run, tmp_path, add_rule):
    url = copyset.upload(save(tmp_path, {"0": b"whole"}), f"{run}step-1/", step=1)
    with pytest.raises(copyset.TooSmall):
        copyset.upload(save(tmp_path, {"0": b"cut"}), url, step=1)
    assert copyset.latest(run) == url
    add_rule(pattern="run/", allowsSmaller=True)
    with pytest.warns(copyset.ResumeWarning):
        copyset.upload(tmp_path, url, step=1)


def test_a_kept_checkpoint_is_not_replaced(run, tmp_path):
    url = copyset.upload(save(tmp_path, {"0": b"1"}), f"{run}checkpoint-1/", step=1)
    copyset.keep(url)
    with pytest.raises(ValueError, match="kept"):
        copyset.upload(tmp_path, url, step=1)
    copyset.keep(url, off=True)
    copyset.upload(tmp_path, url, step=1)


@pytest.mark.parametrize(
    "spoil",
    [
        lambda folder: save(folder, {".copyset/commits/999999999999.json": b"{}"}),
        lambda folder: (folder / "broken").symlink_to("nothing"),
        lambda folder: (folder / "loop").symlink_to("."),
        lambda folder: os.mkfifo(folder / "pipe"),
        lambda folder: (folder / os.fsdecode(b"\xff")).touch(),
    ],
)
def test_a_doubtful_folder_replaces_nothing(run, tmp_path, spoil):
    url = copyset.upload(save(tmp_path, {".metadata": b"m", "0": b"0"}), f"{run}step-1/", step=1)
    spoil(tmp_path)
    with pytest.raises(ValueError):
        copyset.upload(tmp_path, url, step=1)
    assert copyset.latest(run) == url


def test_it_needs_files_and_the_url_of_a_checkpoint(run, tmp_path, stored):
    with pytest.raises(ValueError, match="no files"):
        copyset.upload(tmp_path, f"{run}checkpoint-1/", step=1)
    copyset.upload(save(tmp_path, {"0": b"0"}), f"{run}checkpoint-1/", step=1)
    with pytest.raises(ValueError, match="commits of a run"):
        copyset.upload(tmp_path, run, step=2)
    assert stored() == {"0": b"0"}


@pytest.mark.parametrize("is_local", [True, False])
def test_another_writer_prevents_the_commit(run, tmp_path, s3, bucket, stored, is_local):
    numbers = count(1)

    def disturb(own):
        if is_local:
            save(tmp_path, {str(next(numbers)): b""})
        elif stored():
            s3.put_object(Bucket=bucket, Key="run/checkpoint-1/foreign")
        return own

    with pytest.raises(copyset.Error, match="during the upload" if is_local else "files"):
        copyset.upload(save(tmp_path, {"0": b"0"}), f"{run}checkpoint-1/", step=1, gather=disturb)
    assert copyset.checkpoints(run) == []


def test_a_rank_does_not_pass_its_own_files_off_as_the_checkpoint(run, tmp_path, monkeypatch):
    monkeypatch.setenv("RANK", "8")
    with pytest.raises(ValueError, match="gather"):
        copyset.upload(save(tmp_path, {"8": b"8"}), f"{run}checkpoint-1/", step=1)


def upload_together(folders, url):
    """Returns the exception of each rank."""
    barrier, lists = threading.Barrier(len(folders), timeout=120), [None] * len(folders)

    def upload(rank):
        def gather(own):
            lists[rank] = own
            barrier.wait()
            joined = sum(lists, [])
            barrier.wait()
            return joined

        copyset.upload(folders[rank], url, step=1, gather=gather)

    with ThreadPoolExecutor(len(folders)) as pool:
        return [each.exception() for each in [pool.submit(upload, rank) for rank in range(len(folders))]]


def test_several_machines_succeed_or_fail_together(run, tmp_path, stored, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    first = save(tmp_path / "a", {"0": b"0", "state": b"a", "_SUCCESS": b""})
    second = save(tmp_path / "b", {"1": b"1", "state": b"b", "x" * 250 + ("/" + "x" * 250) * 4: b"too long a key"})
    folders, url = [first, first, second, tmp_path / "none"], f"{run}checkpoint-1/"
    assert [type(error) for error in upload_together(folders, url)] == [copyset.Refused] * 4
    assert "_SUCCESS" not in stored()
    (second / ("x" * 250)).rename(tmp_path / "away")
    assert upload_together(folders, url) == [None] * 4
    assert stored() == {"0": b"0", "1": b"1", "state": b"a", "_SUCCESS": b""}
    assert len(s3.list_object_versions(Bucket=bucket, Prefix="run/checkpoint-1/0")["Versions"]) == 2
    assert copyset.latest(run) == url


def test_a_large_file_survives_broken_connections_in_little_memory(run, tmp_path):
    store, numbers = urlsplit(os.environ["AWS_ENDPOINT_URL"]), count()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            left = MIB if next(numbers) < 5 else float("inf")
            with socket.create_connection((store.hostname, store.port)) as server, suppress(OSError):
                peers = {server: self.request, self.request: server}
                while left > 0 and (data := (source := select.select(peers, [], [])[0][0]).recv(2**16)):
                    peers[source].sendall(data)
                    left -= len(data)

    os.truncate(save(tmp_path, {"0": b""}) / "0", 300 * MIB)
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        relay.daemon_threads = True
        threading.Thread(target=relay.serve_forever).start()
        tracemalloc.start()
        try:
            endpoint = f"{store.scheme}://127.0.0.1:{relay.server_address[1]}"
            copyset.upload(tmp_path, f"{run}checkpoint-1/", step=1, endpoint_url=endpoint)
            assert tracemalloc.get_traced_memory()[1] < 280 * MIB
        finally:
            tracemalloc.stop()
            relay.shutdown()
    assert [(each.state, each.bytes) for each in copyset.checkpoints(run)] == [("intact", 300 * MIB)]
