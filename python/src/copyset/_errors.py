"""There is one exception for each thing that a caller may want to do about a failure."""


class Error(Exception):
    """The base of this package's exceptions."""


class ConfigurationError(Error):
    """The AWS settings or the bucket's settings do not allow the call. Repeating it does not help."""


class Refused(Error):
    """The store has refused a request. `status` is the HTTP status, and `code` is S3's, such as `AccessDenied`."""

    # The defaults let pickle carry the exception between processes.
    def __init__(self, message: str, status: int = 0, code: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.code = code


class TooSmall(Refused):
    """The checkpoint has less than 99 % of the bytes of the previous one, so it was not committed."""


class Unavailable(Error):
    """The store did not answer, or cannot serve requests now. A write may still take effect."""


class CannotResume(Error):
    """The run has files, but no commit to resume from. The message says why, and names the ways on."""


class ResumeWarning(UserWarning):
    """The store has a reason to doubt a checkpoint, such as a commit with fewer files than the previous one."""


class Timeout(Error, TimeoutError):
    """What the call waited for did not happen in time. The message says what was missing."""


class SiteAbsent(Timeout):
    """The wait has ended early, because it needs a site that has not returned since a failover."""


class LockHeld(Timeout):
    """Another holder still had the lock when the time was over."""


class LockLost(Error):
    """The lock could not be renewed, so another job may have it."""
