"""An application's org in the event log, with retries and the library's exceptions."""

import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from functools import partial
from uuid import UUID, uuid4

from eventsourcing.persistence import DataError, IntegrityError, NotSupportedError, OperationalError

from ..client import Client
from ..errors import AggregateDeleted, ApiError, NotFound, TidingsError, VersionConflict
from ..messages import Append, Batch
from ..position import split_cursor
from .encoding import segment

# Builds the entries of an insert. Its argument names the aggregates that conflicted, about which
# it must not rely on cached state.
Plan = Callable[[Collection[str]], list[Append]]

_RETRY_DELAYS = (0.0, 0.25, 1.0)


class Store:
    """The org of the application `name`. Fails unless the whole org is on one shard.

    `has_snapshots` and `has_cache` say where the application keeps states that can outlive their
    events.
    """

    def __init__(self, client: Client, name: str) -> None:
        self.log = client.events
        self.org = segment(name)
        self.epoch = ""
        self.has_snapshots = False
        self.has_cache = False
        self.head()

    def name(self, type: str, id: UUID | str) -> str:
        """Returns the name of an aggregate."""
        return f"{self.org}/{segment(type)}/{segment(id)}"

    def head(self) -> int:
        """Returns the shard's last sequence number, and updates `epoch`."""
        with persistence_errors():
            cursors = retry(lambda: self.log.list_page(self.org, limit=1)).position.split(",")
        if len(cursors) > 1:
            raise NotSupportedError(
                f"an application must be on one shard, but the log spreads `{self.org}` over "
                f'{len(cursors)}; use a log with one shard, or with `events.routing = "org_id"`'
            )
        self.epoch, sequence = split_cursor(cursors[0])
        return sequence

    def read(
        self,
        name: str,
        from_version: int | None = None,
        to_version: int | None = None,
        *,
        backwards: bool = False,
        limit: int | None = None,
    ) -> list[Batch] | None:
        """Reads an aggregate. Returns `None` if it is missing or deleted."""
        read = partial(self.log.read, name, from_version=from_version, to_version=to_version)
        with persistence_errors():
            try:
                return retry(lambda: list(read(backwards=backwards, limit=limit)))
            except AggregateDeleted:
                return None
            except NotFound as error:
                # Without a number, it is the route that does not exist.
                if error.number is None:
                    raise
                return None

    def insert(self, plan: Plan) -> list[tuple[int, int]]:
        """Appends atomically. Returns the version and the sequence number of each entry.

        After a conflict, it tries again if the plan has changed. Every attempt has the same
        idempotency key, so one that follows a lost response gets the original result.
        """
        append = partial(self.log.append_atomically, idempotency_key=uuid4().hex)
        conflicted: set[str] = set()
        appends = plan(conflicted)
        with persistence_errors():
            while appends:
                try:
                    result = retry(partial(append, appends))
                    return [(it.version, split_cursor(it.cursor)[1]) for it in result.appends]
                except VersionConflict as error:
                    names = [it.name for it in error.conflicts]
                    conflicted.update(names)
                    previous, appends = appends, plan(conflicted)
                    if appends == previous:
                        message = f"duplicate or non-consecutive version in {', '.join(names)}"
                        raise IntegrityError(message) from error
                except TidingsError as error:
                    if not error.is_transient:
                        raise
                    raise OperationalError(f"the insert may have been stored: {error}") from error
        return []


def retry[T](request: Callable[[], T]) -> T:
    """Repeats an idempotent request a few times while it fails with a transient error."""
    for delay in _RETRY_DELAYS:
        try:
            return request()
        except TidingsError as error:
            if not error.is_transient:
                raise
        time.sleep(delay)
    return request()


@contextmanager
def persistence_errors() -> Iterator[None]:
    """Translates the client's exceptions into the library's."""
    try:
        yield
    except AggregateDeleted as error:
        raise IntegrityError(str(error)) from error
    except TidingsError as error:
        if isinstance(error, ApiError) and error.code in ("bad-body", "too-large"):
            raise DataError(f"the insert was rejected, and nothing was stored: {error}") from error
        raise OperationalError(str(error)) from error
