"""DeepSpeed reads no commits. It resumes from the folder whose name is in the run's file `latest`."""

import re

from ._bucket import Bucket
from ._checkpoints import run_of

_MAX_BYTES = 256


def redirect_deepspeed(bucket: Bucket, path: str) -> None:
    """Makes that file name the checkpoint of a rollback, which the job would otherwise undo.

    A file that holds anything but the name of another save of the run belongs to some other program, and stays.
    """
    run = run_of(path)
    key, wanted = f"{run}latest", path.removeprefix(run).removesuffix("/")
    if not path.endswith("/") or not 0 < _first_size(bucket, key).get(key, 0) <= _MAX_BYTES:
        return
    file = bucket.read(key)
    named = file["Body"].decode(errors="replace").strip()
    # The save that the file names may have been removed, or moved aside.
    if named != wanted and (_shape_of(named) == _shape_of(wanted) or _first_size(bucket, f"{run}{named}/")):
        encryption = {name: file[name] for name in ("ServerSideEncryption", "SSEKMSKeyId") if name in file}
        bucket.call("put_object", Key=key, Body=wanted.encode(), **encryption)


def _first_size(bucket: Bucket, prefix: str) -> dict[str, int]:
    page = bucket.call("list_objects_v2", Prefix=prefix, MaxKeys=1)
    return {each["Key"]: each["Size"] for each in page.get("Contents", [])}


def _shape_of(name: str) -> str:
    return re.sub(r"\d+", "0", name)
