"""Checks the product's lock order. Threads switch only where they wait, so a possible deadlock would hardly show."""

from __future__ import annotations

import linecache
import re
import traceback
from collections.abc import Iterable
from functools import cache
from itertools import pairwise
from types import CodeType, FrameType

from odradek.broker.server.lock_order import LOCK_ORDER, NESTED
from tests.simulation.invariants import Invariant, InvariantBroken

_FRAMES = 15
_ASSIGNED = re.compile(r"(\w+)(?:(?::[^=]+)? = |\.setdefault\()")


def name_of(maker: FrameType) -> str:
    """The class or function that makes a lock, and what it assigns it to: `Partition.lock`."""
    return _name_at(maker.f_code, maker.f_lineno)


@cache
def _name_at(code: CodeType, line: int) -> str:
    assigned = _ASSIGNED.findall(linecache.getline(code.co_filename, line))
    return f"{code.co_qualname.partition('.')[0]}.{assigned[-1] if assigned else line}"


class LockOrder:
    """Knows which locks may be taken under which: those of the written order, and all that it has seen so."""

    def __init__(self) -> None:
        self._inner: dict[str, set[str]] = {name: {name} for name in NESTED}
        for outer, inner in pairwise(LOCK_ORDER):
            self._inner.setdefault(outer, set()).add(inner)

    def taking(self, name: str, held: Iterable[str]) -> InvariantBroken | None:
        """A thread is about to wait for a lock."""
        for outer in held:
            known = self._inner.setdefault(outer, set())
            if name not in known:
                if (chain := self._chain(name, outer, set())) is not None:
                    where = "".join(traceback.format_stack(limit=_FRAMES)[:-3])
                    what = f"{name} is taken under {outer}, against the order {', '.join(chain)}\n{where}"
                    return InvariantBroken(Invariant.LOCK_ORDER, what)
                known.add(name)
        return None

    def _chain(self, outer: str, inner: str, seen: set[str]) -> list[str] | None:
        if outer == inner:
            return [inner]
        seen.add(outer)
        chains = (self._chain(each, inner, seen) for each in sorted(self._inner.get(outer, ())) if each not in seen)
        return next(([outer, *each] for each in chains if each is not None), None)
