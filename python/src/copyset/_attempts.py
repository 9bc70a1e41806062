"""Paces the calls that ask the store repeatedly."""

import random
import time
from collections.abc import Callable, Iterator
from contextlib import suppress

from ._errors import Unavailable

_FIRST_PAUSE = 0.05
_MAX_PAUSE = 1.0


def attempts(timeout: float) -> Iterator[None]:
    """Yields at once, and then after growing pauses until `timeout` seconds have passed."""
    end = time.monotonic() + timeout
    pause = _FIRST_PAUSE
    yield
    while (left := end - time.monotonic()) > 0:
        # The global generator belongs to the training, which must be reproducible.
        time.sleep(min(left, random.SystemRandom().uniform(pause / 2, pause)))
        pause = min(_MAX_PAUSE, 1.5 * pause)
        yield


def patiently[T](request: Callable[[], T], timeout: float) -> T:
    """Repeats a request until the store has been unavailable for `timeout` seconds."""
    # The time begins with the first failure, because a large request may have taken longer than that.
    with suppress(Unavailable):
        return request()
    for _ in attempts(timeout):
        try:
            return request()
        except Unavailable as error:
            failure = error
    raise failure
