"""Describes the application's database sessions, without a statement for each request.

Connections with the same options and the same history of `SET ROLE` and `SET search_path` are in
the same state, so they share a description, even if each request opens its own:

    request 1   connects, SET search_path = acme, SELECT    the session is inspected
    request 2   connects, SET search_path = acme, SELECT    the description is reused
    request 3   connects, BEGIN, SET LOCAL ROLE ann, SELECT inspected, once per transaction

Any other `SET` only marks the session as changed, which makes the server err towards a refetch.
"""

from collections.abc import Callable, Hashable
from time import monotonic
from typing import Any, NamedTuple
from weakref import ref

from ..transport import Json
from .rules import RULES
from .text import first_word, keywords

# A description names the time at which Postgres started, so a restart outdates it. The server then
# still follows the statements, but warns of them.
DESCRIPTION_MAX_AGE_S = 10.0
_DESCRIPTIONS_MAX = 1024
_HISTORY_LEN_MAX = 8


class _Description(NamedTuple):
    members: Json
    inspected_at: float
    transaction: object


_shared: dict[Hashable, _Description] = {}


def changes_session(sql: str, words: str) -> bool:
    """True if a statement with these `keywords` can change what later ones return."""
    if RULES["setting_change"].match(words):
        return not RULES["harmless_setting"].match(words)
    return bool(RULES["set_config_call"].search(words)) and "set_config" in sql.lower()


def forget_descriptions() -> None:
    """Discards the shared descriptions, after a sign that the database may have restarted."""
    _shared.clear()


class Session:
    """What has been set on one physical connection, by any request or outside of one."""

    def __init__(self) -> None:
        self._is_changed = False
        self._has_local_change = False
        # `None` if the statements do not determine the state.
        self._history: tuple[str, ...] | None = ()
        self._last_assignment = ""
        self._own: dict[Hashable, _Description] = {}
        self._latest: Json | None = None
        self._snapshot: tuple[object, ref[Any] | None] | None = None

    def note_change(
        self,
        sql: str,
        params: object,
        is_committed: bool,
        is_described: bool = False,
        is_local: bool = False,
    ) -> None:
        """Takes a statement for which `changes_session` is true."""
        self._is_changed |= not (is_described or is_local)
        self._has_local_change |= is_local
        change = f"{sql} {params!r}"
        if not (
            RULES["identity_setting"].search(change)
            or RULES["mysql_identity_setting"].search(change)
        ):
            return
        self._latest = None
        is_assignment = first_word(keywords(sql, "postgresql")) in ("set", "reset", "use")
        if change != self._last_assignment:
            self._own.clear()
        self._last_assignment = change if is_assignment else ""
        if self._history is not None:
            history = (*(earlier for earlier in self._history if earlier != change), change)
            is_known = is_assignment and is_committed and len(history) <= _HISTORY_LEN_MAX
            self._history = history if is_known else None

    def note_end_of_transaction(self, is_savepoint: bool = False) -> None:
        """Takes a commit or a rollback, which can undo a `SET`."""
        self._has_local_change &= is_savepoint
        self._own.clear()

    def note_snapshot_read(self, transaction: object, request: object) -> bool:
        """Takes each read at REPEATABLE READ. True if its snapshot is older than its request."""
        reader = ref(request) if request else None
        if self._snapshot is None or self._snapshot[0] != transaction:
            self._snapshot = transaction, reader
        return self._snapshot[1] != reader

    def stop_sharing(self) -> None:
        """Makes `describe` inspect the connection once in each transaction."""
        self._history = None

    def note_hidden_change(self) -> None:
        """Makes the next `describe` inspect the connection."""
        self._history = None
        self._own.clear()

    def describe(self, options: Hashable, transaction: object, inspect: Callable[[], Json]) -> Json:
        """Returns an item of `connections`.

        `options` identifies how the connection was opened. `transaction` is another object after
        each commit or rollback.
        """
        is_shared = self._history is not None
        descriptions = _shared if is_shared else self._own
        key = (options, self._history)
        known = descriptions.get(key)
        now = monotonic()
        if (
            known is None
            or now - known.inspected_at > DESCRIPTION_MAX_AGE_S
            or not (is_shared or known.transaction is transaction)
        ):
            known = _Description(inspect(), now, None if is_shared else transaction)
            if len(descriptions) >= _DESCRIPTIONS_MAX:
                descriptions.clear()
            descriptions[key] = known
        self._latest = known.members
        return self.latest_description()

    def latest_description(self) -> Json:
        """Runs no statement. Raises `LookupError` if the last description is outdated."""
        if self._latest is None:
            raise LookupError
        is_changed = self._is_changed or self._has_local_change
        return self._latest | {"changed": True} if is_changed else self._latest
