"""The application sequence: an org's events in commit order, identified by sequence number."""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

from eventsourcing.persistence import (
    ApplicationRecorder,
    Notification,
    OperationalError,
    StoredEvent,
    Subscription,
)

from ..errors import CursorInvalid
from ..event_log import PAGE_LEN
from ..messages import LogEntry, Omitted
from ..position import split_cursor
from ..projection import describe_omitted
from .aggregates import TidingsAggregateRecorder
from .encoding import to_notification
from .store import Store, persistence_errors, retry

# A longer filter could exceed the limit on a request line, so it is only applied by the client.
_TOPICS_LEN_MAX = 4096


class TidingsApplicationRecorder(TidingsAggregateRecorder, ApplicationRecorder):
    """Stores events in `ORG/events/ID`. Notification IDs rise, but are not consecutive."""

    def __init__(self, store: Store) -> None:
        super().__init__(store)
        self._scope = f"{store.org}/events;op=write"

    def insert_events(self, stored_events: Sequence[StoredEvent], **kwargs: Any) -> Sequence[int]:
        return [sequence for _, sequence in self._insert(stored_events)]

    def on_omitted(self, omitted: Sequence[Omitted]) -> None:
        """Called when a reader of notifications passes events that were trimmed or deleted.

        It raises, which keeps the reader from continuing. Override it to handle them.
        The versions are those of the log. The same ones can be reported more than once.
        """
        fix = "override `on_omitted` of the application recorder to handle them"
        raise OperationalError(f"{describe_omitted(omitted)}; {fix}")

    def select_notifications(
        self,
        start: int | None,
        limit: int,
        stop: int | None = None,
        topics: Sequence[str] = (),
        *,
        inclusive_of_start: bool = True,
    ) -> Sequence[Notification]:
        after = max((start or 0) - (1 if inclusive_of_start else 0), 0)
        entries = self._entries(after, stop, topics, min(limit, PAGE_LEN), self.on_omitted)
        return [to_notification(entry) for _, entry in zip(range(limit), entries, strict=False)]

    def max_notification_id(self) -> int | None:
        with persistence_errors():
            page = retry(lambda: self.store.log.list_page(f"{self.store.org}/events", limit=1))
        # The log is only readable forwards, so search ever longer ranges back from the head.
        stop, distance = split_cursor(page.position)[1], 16
        while page.items and stop > 0:
            after = max(stop - distance, 0)
            if last := deque(self._entries(after, stop, (), PAGE_LEN), maxlen=1):
                return split_cursor(last[0].cursor)[1]
            stop, distance = after, distance * 2
        return None

    def subscribe(
        self, gt: int | None = None, topics: Sequence[str] = ()
    ) -> Subscription[ApplicationRecorder]:
        return TidingsSubscription(self, gt, topics)

    def _entries(
        self,
        after: int,
        stop: int | None,
        topics: Sequence[str],
        page_len: int,
        on_omitted: Callable[[Sequence[Omitted]], None] | None = None,
    ) -> Iterator[LogEntry]:
        read = partial(
            self.store.log.read_log, self._scope, types=_filter(topics), limit=page_len, split=True
        )
        while stop is None or after < stop:
            with persistence_errors():
                try:
                    page = retry(partial(read, f"{self.store.epoch}:{after}"))
                except CursorInvalid as error:
                    # A notification ID has no epoch, so it always refers to the current one.
                    self.store.epoch, head = split_cursor(error.head)
                    if after >= head:
                        return
                    continue
            if page.omitted and on_omitted:
                on_omitted(page.omitted)
            for entry in page.entries:
                if stop is not None and split_cursor(entry.cursor)[1] > stop:
                    return
                if not topics or entry.events[0].type in topics:
                    yield entry
            if page.next is None:
                return
            after = split_cursor(page.next)[1]


class TidingsSubscription(Subscription[TidingsApplicationRecorder]):
    """Yields the recorded notifications and then new ones. It resumes after a server restart."""

    def __init__(
        self, recorder: TidingsApplicationRecorder, gt: int | None, topics: Sequence[str]
    ) -> None:
        super().__init__(recorder, gt, topics)
        store = recorder.store
        after = min(max(gt or 0, 0), store.head())
        with persistence_errors():
            self._projection = store.log.project(
                recorder._scope, f"{store.epoch}:{after}", types=_filter(topics), warn_omitted=False
            )
        self._omitted: list[Omitted] = []
        self._pending: deque[LogEntry] = deque()

    def stop(self) -> None:
        super().stop()
        self._projection.close()

    def __next__(self) -> Notification:
        while not self._has_been_stopped:
            if self._omitted:
                # If this raises, the next call reports the same versions again.
                self._recorder.on_omitted(self._omitted)
                self._omitted = []
            if not self._pending:
                with persistence_errors():
                    step = next(self._projection)
                self._pending.extend(step.entries)
                self._omitted = step.omitted
                continue
            notification = to_notification(self._pending.popleft())
            is_new = notification.id > (self._last_notification_id or 0)
            if is_new and (not self._topics or notification.topic in self._topics):
                return notification
        raise StopIteration


def _filter(topics: Sequence[str]) -> Sequence[str]:
    return topics if sum(map(len, topics)) <= _TOPICS_LEN_MAX else ()
