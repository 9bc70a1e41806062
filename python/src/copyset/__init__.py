"""Checkpoints, locks and a cache for programs that use the Copyset object store.

The endpoint and the credentials come from the standard AWS settings, unless a call names an `endpoint_url` or a
`profile`. All times are in seconds. Wrong arguments raise `ValueError`, and all other exceptions derive from `Error`.
"""

from ._cache import Cache
from ._checkpoints import latest, wait
from ._errors import (
    CannotResume,
    ConfigurationError,
    Error,
    LockHeld,
    LockLost,
    Refused,
    SiteAbsent,
    Timeout,
    Unavailable,
)
from ._locks import Lock, lock

__all__ = [
    "Cache",
    "CannotResume",
    "ConfigurationError",
    "Error",
    "Lock",
    "LockHeld",
    "LockLost",
    "Refused",
    "SiteAbsent",
    "Timeout",
    "Unavailable",
    "latest",
    "lock",
    "wait",
]
