"""Lets the processes of a job take their steps together."""

import uuid
from collections.abc import Callable
from typing import Any

from ._errors import Error

Gather = Callable[[list[Any]], list[Any]]


class Group:
    """The processes of a job. A step ends when it has ended in all, and fails in all or in none."""

    def __init__(self, gather: Gather, url: str) -> None:
        self._gather = gather
        identity = (uuid.uuid4().hex, url)
        # This also waits until all processes have saved their files.
        members = gather([identity])
        if identity not in members or any(other != url for _, other in members):
            raise ValueError("all processes must name the same URL, and `gather` must join their lists into one")
        self.rank = members.index(identity)
        self.size = len(members)

    def each[T](self, step: Callable[[], T]) -> T:
        """Runs the step in every process, and returns the result of this one."""
        try:
            result = step()
        except Exception as error:
            self._gather([error if isinstance(error, Error | ValueError) else Error(repr(error))])
            raise
        for failure in self._gather([None]):
            if failure is not None:
                raise failure
        return result

    def collect[T](self, step: Callable[[], T]) -> list[T]:
        """Runs the step in every process, and returns all results."""
        return self._gather([self.each(step)])

    def one(self, step: Callable[[], Any], *, rank: int = 0) -> Any:
        """Runs the step in one process, and returns its result in all."""
        return self.collect(lambda: step() if rank == self.rank else None)[rank]
