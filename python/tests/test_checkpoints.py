from concurrent.futures import ThreadPoolExecutor

import pytest

import copyset
from copyset._attempts import attempts


@pytest.fixture
def run(bucket, add_rule):
    add_rule(pattern="*/step-{step}/", lastFile="done", keep=1)
    add_rule(pattern="*/step-{step}.pt", keep=1)
    return f"s3://{bucket}/a run+1"


@pytest.fixture
def write(s3, bucket):
    return lambda name: s3.put_object(Bucket=bucket, Key=f"a run+1/{name}", Body=b"data")


def test_latest_is_the_highest_complete_step(run, write):
    assert copyset.latest(run) is None
    for name in ("step-900/done", "step-1000/done", "step-1100/shard"):
        write(name)
    assert copyset.latest(f"{run}/") == f"{run}/step-1000/"


def test_a_rollback_is_not_resumed(run, write):
    write("step-2/done")
    with pytest.raises(copyset.CannotResume):
        for _ in attempts(10):  # Two writes can have the same millisecond.
            write("step-1/done")
            copyset.latest(run)


@pytest.mark.parametrize("ask", [copyset.latest, copyset.wait, copyset.checkpoints, copyset.keep])
def test_a_missing_rule_is_an_error(bucket, ask):
    with pytest.raises(copyset.Refused, match="rule"):
        ask(f"s3://{bucket}/run/")


def test_wait_says_what_is_missing(run, write, monkeypatch):
    # With timeout=0, the only request would get five seconds.
    monkeypatch.setattr("copyset._connection._MIN_REQUEST_TIMEOUT", 30)
    url = f"{run}/step-1/"
    for obstacle, next_file in (("does not exist", "step-1/shard"), ("is incomplete", "step-1/done")):
        with pytest.raises(copyset.Timeout, match=obstacle):
            copyset.wait(url, timeout=0)
        write(next_file)
    assert copyset.wait(url) == []
    assert copyset.wait(f"{url}done", sites=1) == []


def test_wait_fails_at_once_if_it_could_never_end(run, write):
    write("step-1/done")
    with pytest.raises(copyset.ConfigurationError, match="1 of 2 sites"):
        copyset.wait(f"{run}/step-1/", sites=2)
    with pytest.raises(copyset.ConfigurationError, match="1 of 2 sites"):
        copyset.wait(f"{run}/step-1/done")
    with pytest.raises(ValueError, match="final slash"):
        copyset.wait(f"{run}/step-1")
    with pytest.raises(copyset.Refused, match="NoSuchBucket"):
        copyset.wait("s3://no-such-bucket/model.pt")
    with pytest.raises(ValueError, match="final slash"):
        copyset.wait(f"{run}/step-2", timeout=30)
    with pytest.raises(copyset.ConfigurationError, match="1 of 2 sites"):
        copyset.wait(f"{run}/missing", timeout=30)
    with pytest.raises(ValueError, match="`latest` returns None"):
        copyset.wait(None)


def test_wait_follows_the_rule_of_a_single_object(run, write):
    write("step-1.pt")
    assert copyset.wait(copyset.latest(run)) == []


def test_a_changed_step_is_skipped_with_a_warning_even_if_it_is_kept(run, write):
    for name in ("step-1/done", "step-2/done", "step-2/results"):
        write(name)
    copyset.keep(f"{run}/step-2/")
    with pytest.warns(copyset.ResumeWarning, match="step-2") as caught:
        assert copyset.latest(run) == f"{run}/step-1/"
    assert caught[0].filename == __file__


def test_checkpoints_has_all_pages_and_no_other_run(run, write, add_rule, s3, bucket):
    assert copyset.checkpoints(run) == []
    add_rule(pattern="*/*/step-{step}.pt")
    s3.put_object(Bucket=bucket, Key="a run+10/step-1.pt")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(write, ["inner/step-1.pt", *(f"step-{step}/shard" for step in range(1001))]))
    found = copyset.checkpoints(run)
    assert [each.step for each in found] == list(reversed(range(1001)))
    assert (found[0].url, found[0].state, found[0].bytes) == (f"{run}/step-1000/", "incomplete", 4)


@pytest.mark.parametrize("file", ["step-1/done", "step-1/shard", "step-1.pt"])
def test_keep_changes_nothing_but_its_own_tag(run, s3, bucket, file):
    url, target = f"{run}/{file.split('/')[0]}", {"Bucket": bucket, "Key": f"a run+1/{file}"}
    with pytest.raises(copyset.Refused, match="NoSuchKey"):
        copyset.keep(url)
    s3.put_object(**target, Body=b"data", Tagging="team=a")
    before = copyset.checkpoints(run)
    copyset.keep(url)
    assert [(each.state, each.kept_because) for each in copyset.checkpoints(run)] == [(before[0].state, "tag")]
    copyset.keep(url, off=True)
    assert copyset.checkpoints(run) == before
    assert s3.get_object_tagging(**target)["TagSet"] == [{"Key": "team", "Value": "a"}]
