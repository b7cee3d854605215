"""The audit log: one line for each object that an administrative request changes, or is refused to change.

A line's fields are in its message as `name=value`, and in the record's `fields` for the JSON format.
"""

from __future__ import annotations

import json
import logging
import re
import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable, Mapping
from functools import partial
from itertools import islice
from typing import Any, Final, NamedTuple

AUDIT_LOGGER: Final = "odradek.audit.logger"
NO_ERROR: Final = "NONE"
MAX_TEXT: Final = 1_000
"""Characters of one text. A client chooses their number, and a request repeats its client id in each line."""
MAX_ITEMS: Final = 100
"""Of one list or mapping."""
_REFUSED_TEXT, _REFUSED_ITEMS = 256, 3
"""The same for a refusal, which takes no rights, and so must not fill the files."""

_MAY_HAVE_EFFECT: Final = (NO_ERROR, "REQUEST_TIMED_OUT", "TIMEOUT", "FORWARDING", "STORE")
"""The last three are the schema registry's. Any other error is a refusal."""
_PLAIN: Final = re.compile(r"[A-Za-z0-9_.:/@*-]+")

logger = logging.getLogger(AUDIT_LOGGER)


class Actor(NamedTuple):
    """The sender of a request."""

    principal: str
    address: str
    client_id: str
    forwarded_for: str = ""
    """The addresses for which the sender says that it acts, as in the header X-Forwarded-For."""


class Change(NamedTuple):
    """What a request has done to one object, or has tried to."""

    action: str
    resource: str
    """The type of the object."""
    name: str
    error: str = NO_ERROR
    details: Mapping[str, Any] = {}
    """Values that JSON can hold. None is left out."""
    routine: Hashable = None
    """Names the object of a change that applications repeat by themselves, so that its lines are limited in rate."""
    is_forced: bool = False
    """It may have turned this log off, so it is written at any level."""


class Allowance:
    """Allows each subject `lines` in `window_ms`, and remembers the last `subjects`. Thread-safe."""

    def __init__(self, lines: int, window_ms: int, subjects: int) -> None:
        self._lines, self._window_ms, self._subjects = lines, window_ms, subjects
        self._lock = threading.Lock()
        self._windows: OrderedDict[int, tuple[int, int]] = OrderedDict()
        """The start and the count, by a subject's hash, which is small however long its names are."""

    def take(self, subject: Hashable, now_ms: int) -> int | None:
        """Count a line. Returns None if it is beyond the limit, and otherwise how many before it were."""
        key, skipped = hash(subject), 0
        with self._lock:
            start_ms, count = self._windows.pop(key, (now_ms, 0))
            if now_ms - start_ms >= self._window_ms:
                start_ms, count, skipped = now_ms, 0, max(0, count - self._lines)
            self._windows[key] = start_ms, count + 1
            if len(self._windows) > self._subjects:
                self._windows.popitem(last=False)
        return skipped if count < self._lines else None

    def is_spent(self, subject: Hashable) -> bool:
        """Return whether the subject has had all the lines of its window."""
        with self._lock:
            return self._windows.get(hash(subject), (0, 0))[1] >= self._lines


class AuditLog:
    """Writes the lines of one server. Thread-safe."""

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._refusals = Allowance(100, 60_000, 1_000)
        self._routines = Allowance(5, 3_600_000, 50_000)
        self.unanswered: dict[object, Callable[[], None]] = {}
        """For each request that may have had its effect and still waits, what writes its lines. Lock-free: whoever
        pops an entry writes them."""

    def record(self, actor: Actor, changes: Iterable[Change]) -> None:
        """Write a line for each change, within the limits on refusals and on routine changes."""
        for change in changes:
            if not (change.is_forced or logger.isEnabledFor(logging.INFO)):
                continue
            if change.error not in _MAY_HAVE_EFFECT:
                self._write_within(self._refusals, (actor.principal, actor.address), actor, change)
            elif change.routine is not None:
                self._write_within(self._routines, (actor, change.routine), actor, change)
            else:
                _write(actor, change)

    def _write_within(self, allowance: Allowance, subject: Hashable, actor: Actor, change: Change) -> None:
        if (skipped := allowance.take(subject, self._now_ms())) is not None:
            _write(actor, change, skipped=skipped or None, limited=allowance.is_spent(subject) or None)

    def close(self) -> None:
        """Write the lines of the requests that will get no response any more."""
        for request in list(self.unanswered):
            if (write := self.unanswered.pop(request, None)) is not None:
                write()


def keep_audit_on() -> None:
    """Give the audit log a level of its own, so that a quieter root logger does not end it."""
    logger.setLevel(logging.INFO)


def forwarded_for(header: str, peer: str) -> str:
    """The addresses of an X-Forwarded-For header, and then that of its sender, which no length of it can cut off."""
    return f"{header[-_REFUSED_TEXT + 64 :]}, {peer}" if header else peer


def _write(actor: Actor, change: Change, **limits: int | None) -> None:
    everything = {
        **actor._asdict(),
        "forwarded_for": actor.forwarded_for or None,
        "action": change.action,
        "resource": change.resource,
        "name": change.name,
        **change.details,
        "error": change.error,
        **limits,
    }
    bounds = (MAX_TEXT, MAX_ITEMS) if change.error in _MAY_HAVE_EFFECT else (_REFUSED_TEXT, _REFUSED_ITEMS)
    fields = {name: _clipped(value, *bounds) for name, value in everything.items() if value is not None}
    message = " ".join(f"{name}={_text(value)}" for name, value in fields.items())
    logger.handle(logger.makeRecord(AUDIT_LOGGER, logging.INFO, "", 0, message, (), None, extra={"fields": fields}))


def _clipped(value: Any, text: int, items: int) -> Any:
    if isinstance(value, str):
        return value if len(value) <= text else f"{value[:text]}..."
    clip = partial(_clipped, text=text, items=items)
    if isinstance(value, Mapping):
        kept = {clip(key): clip(each) for key, each in islice(value.items(), items)}
        return kept | ({"...": len(value) - items} if len(value) > items else {})
    if isinstance(value, list | tuple):
        return [*map(clip, value[:items]), *["..."] * (len(value) > items)]
    return value


def _text(value: Any) -> str:
    """A plain word as it is, and anything else as JSON in ASCII, so that no text passes for a field or a line."""
    return value if isinstance(value, str) and _PLAIN.fullmatch(value) else json.dumps(value, separators=(",", ":"))
