"""Adds fencing tokens to the writes of a boto3 client, whose deletes accept no metadata."""

import os
from typing import Any
from weakref import WeakKeyDictionary

from botocore.client import BaseClient

FENCE_HEADER = "x-amz-meta-copyset-lock"
# The store refuses a token on other changes, such as those of tags.
_FENCED_OPERATIONS = {
    "AbortMultipartUpload",
    "CompleteMultipartUpload",
    "CopyObject",
    "CreateMultipartUpload",
    "DeleteObject",
    "DeleteObjects",
    "PutObject",
    "UploadPart",
    "UploadPartCopy",
}

_fences_by_client: WeakKeyDictionary[BaseClient, dict[str, str]] = WeakKeyDictionary()


def inherited_fence(bucket: str) -> str | None:
    """Returns the fence of the innermost `copyset lock` in this bucket under which the program runs."""
    held = (each.partition("/") for each in os.environ.get("COPYSET_LOCKS", "").split())
    return {name: fence for name, _, fence in held}.get(bucket)


def set_fence(client: BaseClient, bucket: str, fence: str) -> None:
    """Replaces the bucket's earlier fence in one step, so that no concurrent write is sent without one."""
    fences = _fences_by_client.setdefault(client, {})
    fences[bucket] = fence

    def choose(model: Any, params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
        if model.name in _FENCED_OPERATIONS:
            context["copyset_fence"] = fences.get(params.get("Bucket", ""))

    client.meta.events.register("before-parameter-build.s3", choose, unique_id="copyset-choose-fence")
    client.meta.events.register("before-call.s3", _add_header, unique_id="copyset-add-fence")


def _add_header(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    if fence := context.get("copyset_fence"):
        params["headers"][FENCE_HEADER] = fence
