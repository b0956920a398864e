"""What one request has changed in its session."""

from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from typing import Any

from .renewal import InitialSession, has_token, rotated_header


class SessionChanges:
    """It compares the session's data with what was loaded."""

    def __init__(self) -> None:
        self.replaced: list[str] = []
        self.added: list[str] = []
        self.rotated = ""
        """The value of `Tidings-Rotated`."""
        self.kept: tuple[str, ...] = ()
        """The keys whose tokens must not be replaced."""
        self.restored: list[str] = []
        """The keys whose old tokens were put back."""
        self._initial: InitialSession | None = None
        self._present: Callable[[], object] = dict
        self._originals: dict[str, Any] = {}

    def watch(self, loaded: object, present: Callable[[], object], may_restore: bool) -> None:
        """Takes the session's data. Only the first call counts."""
        if self._initial is None:
            data = _data_of(loaded)
            self._initial = InitialSession(data)
            self._present = present
            if may_restore:
                # A view can change a value in place, and not every value can be copied.
                with suppress(Exception):
                    self._originals = deepcopy(data)

    def restore_tokens(self) -> None:
        """Puts back the kept tokens. Call it before the session is saved."""
        session: Any = self._present()
        if self._initial and self.kept:
            for key, lost in self._initial.replaced_values(_data_of(session)).items():
                if key in self.kept and key in self._originals and has_token(lost):
                    session[key] = deepcopy(self._originals[key])
                    self.restored.append(key)

    def compare(self) -> None:
        """Frameworks save the session just before the headers are sent."""
        if self._initial:
            data = _data_of(self._present())
            replaced = self._initial.replaced_values(data)
            self.replaced = list(dict.fromkeys([*replaced, *self.restored]))
            self.added = self._initial.added_keys(data)
            self.rotated = rotated_header(replaced)


def _data_of(session: object) -> dict[str, Any]:
    """The session's own methods would add `Vary: Cookie`."""
    return dict(dict.items(session)) if isinstance(session, dict) else {}
