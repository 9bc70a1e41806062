import os

import pytest

import copyset


def test_nothing_is_sent_to_aws(monkeypatch, silent_endpoint):
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    monkeypatch.setenv("https_proxy", silent_endpoint)
    with pytest.raises(copyset.ConfigurationError, match="AWS_ENDPOINT_URL"):
        copyset.Cache("s3://results").get("name")


def test_a_profile_gives_the_endpoint_and_the_key(bucket, monkeypatch, tmp_path):
    variables = {
        "endpoint_url": "AWS_ENDPOINT_URL",
        "aws_access_key_id": "AWS_ACCESS_KEY_ID",
        "aws_secret_access_key": "AWS_SECRET_ACCESS_KEY",
    }
    lines = [f"{setting} = {os.environ[variable]}\n" for setting, variable in variables.items()]
    (tmp_path / "config").write_text("[profile store]\n" + "".join(lines))
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    for variable in variables.values():
        monkeypatch.delenv(variable)
    assert copyset.Cache(f"s3://{bucket}", profile="store", timeout=60).get("name") is None


@pytest.mark.skipif("AWS_CA_BUNDLE" not in os.environ, reason="the store has no authority of its own")
def test_it_trusts_the_same_authorities_as_boto3(bucket, monkeypatch):
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", os.environ["AWS_CA_BUNDLE"])
    monkeypatch.delenv("AWS_CA_BUNDLE")
    assert copyset.Cache(f"s3://{bucket}", timeout=60).get("name") is None


def test_a_wrong_secret_is_not_retried(monkeypatch):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    with pytest.raises(copyset.Refused, match="SignatureDoesNotMatch"):
        copyset.latest("s3://runs/large/")


def test_a_silent_store_is_unavailable(silent_endpoint):
    with pytest.raises(copyset.Unavailable, match="timeout"):
        copyset.Cache("s3://results", endpoint_url=silent_endpoint, timeout=0.05).get("name")
