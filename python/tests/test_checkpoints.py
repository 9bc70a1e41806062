import json
import subprocess
import sys
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing

import pytest

import copyset
from copyset._connection import Connection


@pytest.fixture
def run(bucket):
    return f"s3://{bucket}/a run+1"


@pytest.fixture
def write(s3, bucket):
    return lambda name, body=b"data": s3.put_object(Bucket=bucket, Key=f"a run+1/{name}", Body=body)


@pytest.fixture
def save(run, write):
    def save(step):
        write(f"step-{step}/shard")
        return copyset.commit(f"{run}/step-{step}", step=step)

    return save


def test_latest_is_the_newest_commit(s3, bucket, run, write, save):
    assert copyset.latest(run) is None
    write("step-1100/shard")
    with pytest.raises(copyset.CannotResume):
        copyset.latest(run)
    old, new = save(900), save(1000)
    assert copyset.latest(f"{run}/") == new == f"{run}/step-1000/"
    with pytest.raises(copyset.Refused):
        copyset.commit(old, step=900)
    with pytest.raises(copyset.Refused, match="step-1100/ is not committed"):
        copyset.commit(old, step=900, rollback=True)
    s3.delete_object(Bucket=bucket, Key="a run+1/step-1100/shard")
    assert copyset.commit(old, step=900, rollback=True) == copyset.latest(run) == old


def test_a_step_that_the_job_would_overwrite_cannot_be_kept_in_its_place(save):
    old, new = save(1), save(2)
    copyset.keep(new)
    with pytest.raises(copyset.Refused, match="copyset mv"):
        copyset.commit(old, step=1, rollback=True)
    copyset.keep(new, off=True)
    copyset.commit(old, step=1, rollback=True)
    with pytest.raises(copyset.Refused, match="copyset mv"):
        copyset.keep(new)


@pytest.mark.parametrize("before, after", [(b"step-2", b"step-1"), (b"some text", b"some text")])
def test_a_rollback_redirects_deepspeed(s3, bucket, write, save, before, after):
    old, _ = save(1), save(2)
    write("latest", before)
    copyset.commit(old, step=1, rollback=True)
    assert s3.get_object(Bucket=bucket, Key="a run+1/latest")["Body"].read() == after


@pytest.mark.parametrize("arguments", [{"step": -1}, {"step": 1.5}, {"step": "1"}, {"step": 1, "after": object()}])
def test_commit_checks_its_arguments_at_once(run, arguments):
    with pytest.raises(ValueError):
        copyset.commit(f"{run}/step-1/", **{"after": Future(), **arguments})


def test_warnings_name_the_caller(run, write, save):
    write("step-1/empty", b"")
    save(1)
    with pytest.warns(copyset.ResumeWarning) as of_commit:
        save(2)
    write("step-2/shard", b"other")
    with pytest.warns(copyset.ResumeWarning, match="step-2") as of_latest:
        assert copyset.latest(run) == f"{run}/step-1/"
    assert of_commit[0].filename == of_latest[0].filename == __file__


def test_a_smaller_checkpoint_needs_the_word_of_its_caller(run, write, save):
    write("step-1/large", bytes(100_000))
    first = save(1)
    with pytest.raises(copyset.TooSmall):
        save(2)
    assert copyset.latest(run) == first
    with pytest.warns(copyset.ResumeWarning):
        assert copyset.commit(f"{run}/step-2", step=2, allow_smaller=True) == copyset.latest(run)


def test_a_commit_follows_its_save(run, write):
    saving = Future()
    write("step-1/first")
    committing = copyset.commit(f"{run}/step-1/", step=1, after=saving)
    assert copyset.checkpoints(run) == []
    write("step-1/second")
    saving.set_result(None)
    assert committing.result() == f"{run}/step-1/"
    assert [each.files for each in copyset.checkpoints(run)] == [2]
    with pytest.raises(copyset.Refused):
        copyset.commit(f"{run}/empty/", step=2, after=saving).result()


def test_a_failed_save_is_reported_and_not_committed(run, write, caplog):
    saving, error = Future(), BaseException("a shard is lost")
    write("step-1/shard")
    saving.set_exception(error)
    assert copyset.commit(f"{run}/step-1/", step=1, after=saving).exception(timeout=60) is error
    assert "a shard is lost" in caplog.text and copyset.checkpoints(run) == []


def test_a_program_commits_before_it_exits(run, write):
    program = """
import concurrent.futures, copyset, sys, threading
saving = concurrent.futures.Future()
threading.Thread(target=lambda: saving.set_result(threading.main_thread().join()), daemon=True).start()
copyset.commit(sys.argv[1], step=1, after=saving)"""
    write("step-1.pt")
    subprocess.run([sys.executable, "-c", program, f"{run}/step-1.pt"], check=True, timeout=120)
    assert copyset.latest(run) == f"{run}/step-1.pt"


def test_a_lost_lock_changes_nothing(run, write, bucket, tmp_path, monkeypatch):
    write("step-1/shard")
    url = f"{run}/step-1/"
    with copyset.lock(f"s3://{bucket}/job") as lock:
        copyset.commit(url, step=1, lock=lock)
    with pytest.raises(copyset.LockLost):
        copyset.commit(url, step=2, lock=lock)
    (tmp_path / "shard").write_bytes(b"late")
    monkeypatch.setenv("COPYSET_LOCKS", f"{bucket}/{lock.metadata['copyset-lock']} other/job:1")
    with pytest.raises(copyset.Refused):
        copyset.upload(tmp_path, url, step=2)
    assert [(each.step, each.state) for each in copyset.checkpoints(run)] == [(1, "intact")]


def test_wait_says_what_is_missing(run, write, save, monkeypatch):
    # With timeout=0, the only request would get five seconds.
    monkeypatch.setattr("copyset._connection._MIN_REQUEST_TIMEOUT", 30)
    url = f"{run}/step-1/"
    write("step-1/shard")
    with pytest.raises(copyset.Timeout, match="not committed"):
        copyset.wait(url, timeout=0)
    assert copyset.wait(save(1)) == []
    write("step-1/shard", b"other")
    with pytest.raises(copyset.Timeout, match="changed.*shard"):
        copyset.wait(url, timeout=0)
    assert copyset.wait(f"{url}shard", sites=1) == []


def test_wait_fails_at_once_if_it_could_never_end(run, save):
    url = save(1)
    with pytest.raises(copyset.ConfigurationError, match="1 of 2 sites"):
        copyset.wait(url, sites=2)
    with pytest.raises(copyset.ConfigurationError, match="1 of 2 sites"):
        copyset.wait(f"{url}shard")
    with pytest.raises(copyset.Refused, match="NoSuchBucket"):
        copyset.wait("s3://no-such-bucket/model.pt")
    with pytest.raises(copyset.ConfigurationError, match="1 of 2 sites"):
        copyset.wait(f"{run}/missing", timeout=30)
    with pytest.raises(ValueError, match="`latest` returns None"):
        copyset.wait(None)


def test_wait_follows_the_commit_of_a_single_object(run, write):
    write("step-1.pt")
    assert copyset.wait(copyset.commit(f"{run}/step-1.pt", step=1)) == []


def test_checkpoints_has_all_pages_and_no_other_run(run, write, bucket):
    assert copyset.checkpoints(run) == []
    names = ["inner/step-1.pt", *(f"step-{step}/shard" for step in range(1001))]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(write, names))
    copyset.commit(f"{run}/inner/step-1.pt", step=1)
    with closing(Connection(None, None, 60)) as connection:
        for step in range(1001):
            query = {"copyset-commit": "", "prefix": f"a run+1/step-{step}/", "step": step}
            connection.send("POST", bucket, query=query)
    found = copyset.checkpoints(run)
    assert [each.step for each in found] == list(reversed(range(1001)))
    assert (found[0].url, found[0].state, found[0].bytes) == (f"{run}/step-1000/", "intact", 4)


@pytest.mark.parametrize("file", ["step-1/shard", "step-1.pt"])
def test_keep_changes_nothing_but_its_own_mark(run, s3, bucket, file, add_rule):
    add_rule(pattern="*/", keep=2)
    url, target = f"{run}/{file.split('/')[0]}", {"Bucket": bucket, "Key": f"a run+1/{file}"}
    s3.put_object(**target, Body=b"data", Tagging="team=a")
    with pytest.raises(copyset.Refused, match="not committed"):
        copyset.keep(url)
    copyset.commit(url, step=1)
    before = copyset.checkpoints(run)
    copyset.keep(url)
    assert [(each.state, each.kept_because) for each in copyset.checkpoints(run)] == [("intact", "tag")]
    s3.put_object_tagging(**target, Tagging={"TagSet": [{"Key": "team", "Value": "a"}]})
    assert copyset.checkpoints(run)[0].kept_because == "tag"
    copyset.keep(url)
    copyset.keep(url, off=True)
    assert copyset.checkpoints(run) == before
    assert s3.get_object_tagging(**target)["TagSet"] == [{"Key": "team", "Value": "a"}]


def test_a_commit_has_data_and_notes(s3, bucket, run, write, monkeypatch, tmp_path):
    monkeypatch.setenv("HF_ENDPOINT", f"https://example.com/_hf/{bucket}")
    hub, commit_id = "datasets/team/texts/.hub", "a" * 40
    document = {"format": 1, "createdAt": "2027-01-01T00:00:00.000Z", "branches": [], "tags": []}
    document["tags"].append({"name": "v1", "commit": commit_id})
    s3.put_object(Bucket=bucket, Key=f"{hub}/repository.json", Body=json.dumps(document))
    commit = {"format": 1, "id": commit_id, "title": "Empty", "createdAt": document["createdAt"], "files": []}
    s3.put_object(Bucket=bucket, Key=f"{hub}/commits/{commit_id}.json", Body=json.dumps(commit))
    data = "hf://datasets/team/texts@v1"

    write("step-1/shard")
    with pytest.raises(copyset.Refused, match="--read-only"):
        copyset.commit(f"{run}/step-1/", step=1, data=f"s3://{bucket}/train/")
    for wrong in ({"data": 3}, {"notes": {"losses": [1, 2]}}):
        with pytest.raises(ValueError, match="must be"):
            copyset.commit(f"{run}/step-1/", step=1, **wrong)
    saved, notes = Future(), {"loss": 1.93, "why": 'ü & "+"', "absent": None}
    committed = copyset.commit(f"{run}/step-1/", step=1, data=data, notes=notes, after=saved)
    notes["loss"] = 0
    saved.set_result(None)
    committed.result()
    (tmp_path / "shard").write_text("data")
    url = copyset.upload(tmp_path, f"{run}/step-2", step=2, data=[data], notes={"epoch": 1})
    named = (copyset.Data(f"hf://datasets/team/texts@{commit_id}", "present", bucket),)
    assert [(each.data, each.notes) for each in copyset.checkpoints(run)] == [
        (named, {"epoch": "1"}),
        (named, {"loss": "1.93", "why": 'ü & "+"'}),
    ]
    assert copyset.wait(url) == []

    s3.delete_object(Bucket=bucket, Key=f"{hub}/repository.json")
    with pytest.warns(copyset.ResumeWarning, match="was removed"):
        assert copyset.latest(run) == url
    with pytest.raises(copyset.ConfigurationError, match="was removed"):
        copyset.wait(url)
