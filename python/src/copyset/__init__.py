"""Checkpoints, samples, locks and a cache for programs that use the Copyset object store.

The endpoint and the credentials come from the standard AWS settings, unless a call names an `endpoint_url` or a
`profile`. All times are in seconds. Wrong arguments raise `ValueError`, and all other exceptions derive from `Error`.
"""

from ._cache import Cache
from ._checkpoints import Checkpoint, Data, checkpoints, keep, latest
from ._commit import commit
from ._errors import (
    CannotResume,
    ConfigurationError,
    Error,
    LockHeld,
    LockLost,
    Refused,
    ResumeWarning,
    SiteAbsent,
    Timeout,
    TooSmall,
    Unavailable,
)
from ._get_many import get_many
from ._locks import Lock, lock
from ._upload import upload
from ._wait import wait

__all__ = [
    "Cache",
    "CannotResume",
    "Checkpoint",
    "ConfigurationError",
    "Data",
    "Error",
    "Lock",
    "LockHeld",
    "LockLost",
    "Refused",
    "ResumeWarning",
    "SiteAbsent",
    "Timeout",
    "TooSmall",
    "Unavailable",
    "checkpoints",
    "commit",
    "get_many",
    "keep",
    "latest",
    "lock",
    "upload",
    "wait",
]
