"""Follows the objects that a `Session` holds from before the request.

    request 1   session.get(Team, 7)    runs a SELECT, and the session keeps the object
    request 2   session.get(Team, 7)    runs nothing, and neither does a loaded `team.notes`

Which of those objects a request reads is unknown, so it follows the tables of all of them.
"""

from collections.abc import Iterator
from typing import Any
from weakref import WeakKeyDictionary, ref

from sqlalchemy import Table, event
from sqlalchemy.orm import Session
from sqlalchemy.sql.util import find_tables

from ..recording.hooks import hook
from ..recording.recorder import warn_once
from .visit import Visit, current_visit

_sessions: WeakKeyDictionary[Any, ref[Any]] = WeakKeyDictionary()


def follow_objects_behind(visit: Visit, connection: Any) -> None:
    """Takes a connection that has run a statement, whose rows are not yet objects."""
    reference = _sessions.get(connection)
    if reference and (session := reference()) is not None:
        _follow_objects(visit, session)


def _follow_objects(visit: Visit, session: Any) -> None:
    if visit.is_over or session in visit.orm_sessions:
        return
    visit.orm_sessions.add(session)
    # An expired object loads each attribute again.
    states = [state for state in session.identity_map.all_states() if not state.expired]
    if not states:
        return
    sources = {source for state in states for source in _sources(state)}
    tables = [table for source in sources for table in find_tables(source, check_columns=True)]
    visit.tables.update(table.fullname for table in tables if isinstance(table, Table))
    warn_once(
        "a Session holds objects from before the request, so a refetch can show their old values, "
        "and any write to their tables causes one; close or remove the Session after each request"
    )


def _sources(state: Any) -> Iterator[Any]:
    """Yields the tables, joins and expressions from which an object's attributes were loaded."""
    yield state.mapper.persist_selectable
    for attribute in state.mapper.column_attrs:
        yield attribute.expression
    for relationship in state.mapper.relationships:
        if relationship.key in state.dict:
            yield relationship.target
            if relationship.secondary is not None:
                yield relationship.secondary


def _note_begin(session: Any, _transaction: Any, connection: Any) -> None:
    _sessions[connection] = ref(session)


def _look_up(look_up: Any, session: Any, /, *args: Any, **kwargs: Any) -> Any:
    """No event reports that `get` or a lazy load has found its object in the identity map."""
    if (visit := current_visit()) and visit.is_recording:
        try:
            _follow_objects(visit, session)
        except Exception as error:
            visit.note_lost_statement(error)
    return look_up(session, *args, **kwargs)


event.listen(Session, "after_begin", _note_begin)
hook(Session, "_identity_lookup", _look_up)
