"""State that a forked process must not share with its parent."""

import os
from collections.abc import Callable

# The process ID alone can be reused by a descendant. This count alone misses a fork in C that does
# not run Python's hooks, as in uWSGI.
_fork_depth = 0


def _count_fork() -> None:
    global _fork_depth
    _fork_depth += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


class ProcessLocal[T]:
    """A value that each process creates for itself, such as a connection pool or a lock.

    A child keeps its parent's value but never touches it, not even to close it: its sockets are
    still in use, and its locks may be held by threads that do not exist in the child.
    """

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values: dict[tuple[int, int], T] = {}
        self.get()

    def get(self) -> T:
        """Returns the value of the current process."""
        process = (os.getpid(), _fork_depth)
        if process not in self._values:
            # If threads race, all of them get the first value.
            self._values.setdefault(process, self._create())
        return self._values[process]
