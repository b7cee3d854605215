"""A warning that waits: what is normal for a moment, as while a broker starts or stops, is told only if it lasts."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Hashable
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

K = TypeVar("K", bound=Hashable)

PATIENCE_MS: Final = 5_000


@dataclass(slots=True)
class _Condition:
    since_ms: int
    told_ms: int | None = None
    told: object = None


class Lasting(Generic[K]):
    """Decides when a condition has lasted long enough to be warned of.

    A subject's condition begins when it is first mentioned, and is news once it has lasted `patience_ms`.

    It is news again when its description changes, or after `again_ms`. The caller bounds the subjects. Lock-free,
    except `new_among`: a race about one subject can only repeat or delay a warning.
    """

    def __init__(self, now_ms: Callable[[], int], patience_ms: int = PATIENCE_MS, again_ms: float = math.inf) -> None:
        self._now_ms = now_ms
        self._patience_ms = patience_ms
        self._again_ms = again_ms
        self._conditions: dict[K, _Condition] = {}

    def note(self, subject: K) -> int:
        """Record that the subject's condition holds. Returns the milliseconds for which it has lasted."""
        now_ms = self._now_ms()
        return now_ms - self._conditions.setdefault(subject, _Condition(now_ms)).since_ms

    def is_new(self, subject: K, what: object = None, lasted_ms: float | None = None) -> bool:
        """Record that the subject's condition holds, and return whether to report `what` now.

        `lasted_ms` is for a caller that knows its age.
        """
        now_ms = self._now_ms()
        known = self._conditions.setdefault(subject, _Condition(now_ms))
        is_early = (now_ms - known.since_ms if lasted_ms is None else lasted_ms) < self._patience_ms
        is_told = known.told_ms is not None and known.told == what and now_ms - known.told_ms < self._again_ms
        if is_early or is_told:
            return False
        known.told_ms, known.told = now_ms, what
        return True

    def new_among(self, subjects: Collection[K], lasted_ms: float | None = None) -> list[K]:
        """Record that the conditions of these subjects hold and all others are over. Returns those to report now."""
        self._conditions = {each: self._conditions[each] for each in subjects if each in self._conditions}
        return [each for each in subjects if self.is_new(each, lasted_ms=lasted_ms)]

    def end(self, subject: K) -> None:
        """Forget the subject's condition, so that the next one must last for the whole time again."""
        self._conditions.pop(subject, None)
