"""Bounds the time that validating one JSON value can take.

Patterns are matched by RE2, in linear time. Whatever else can take longer runs under a limit of CPU time.
"""

from __future__ import annotations

import functools
import re
import signal
import threading
from collections.abc import Callable
from typing import Any

from odradek.network.inputs.limits import measure

LIMIT_S = 0.5
LIMIT_S_PER_VALUE = 0.001
"""Many times what the slower validator needs for each value within an array or object."""
_PART = re.compile(r"\\u[0-9a-fA-F]{4}|\\U[0-9a-fA-F]{8}|\\.|.", re.DOTALL)
_LOOKAHEADS = ("(?=", "(?!")


class LinearPattern:
    """Patterns that must all match, or all not."""

    def __init__(self, parts: list[tuple[Any, bool]]) -> None:
        self._parts = parts

    @property
    def conditions(self) -> list[tuple[bytes, bool]]:
        """Each in RE2's spelling, and whether it must match."""
        return [(part.pattern, is_wanted) for part, is_wanted in self._parts]

    def search(self, text: str) -> bool:
        data = text.encode(errors="surrogatepass")
        return all((part.search(data) is not None) == is_wanted for part, is_wanted in self._parts)


@functools.lru_cache(1024)
def linear(pattern: str) -> LinearPattern | None:
    """Compile a pattern in Python's spelling for RE2, which matches in linear time.

    Returns None for what RE2 lacks: backreferences and most lookarounds. It returns None for every pattern where
    google-re2 is absent, as it is by default on Windows and musl. Schemas must work there.
    """
    try:
        import re2
    except ImportError:
        return None
    if "{," in pattern:  # a repetition in Python, but plain text in RE2
        return None
    options = re2.Options()
    options.log_errors, options.never_capture = False, True
    try:
        parts = [("".join(map(_spelled, parts)).encode(), is_wanted) for parts, is_wanted in _conditions(pattern)]
        return LinearPattern([(re2.compile(text, options), is_wanted) for text, is_wanted in parts])
    except (re2.error, UnicodeEncodeError):
        return None


def _spelled(part: str) -> str:
    return f"\\x{{{part[2:]}}}" if part[2:] else r"\z" if part == r"\Z" else part


def _conditions(pattern: str) -> list[tuple[list[str], bool]]:
    """Split a pattern's leading lookaheads into patterns of their own, each with whether it must match.

    ``^(?=A)(?!B)C`` matches where ``^A`` and ``^C`` do, and ``^B`` does not.
    """
    parts, ends, depth, is_in_set = _PART.findall(pattern), [], 0, False
    for at, part in enumerate(parts):
        if not is_in_set:
            depth += (part == "(") - (part == ")")
            if part == "|" and not depth:
                return [(parts, True)]
            if part == ")" and not depth:
                ends.append(at + 1)
        is_in_set = part != "]" if is_in_set else part == "["
    found, start = [], 1
    for end in ends if parts[:1] == ["^"] else ():
        if "".join(parts[start : start + 3]) not in _LOOKAHEADS or "".join(parts[end : end + 1]) in (
            "*",
            "+",
            "?",
            "{",
        ):
            break
        found.append(([*"^(?:", *parts[start + 3 : end]], parts[start + 2] == "="))
        start = end
    return [*found, (parts[:1] + parts[start:], True)]


class _TooSlowError(BaseException):
    """Ends a validation that takes too long. It is no `Exception`, so that no handler of the validators catches it."""


def limited(validate: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wrap a validator so that it raises ValueError after a limit of processor time.

    Only a main thread gets signals, but Spark's workers, the commands and the console's decoding process all validate
    there.
    """

    def validate_limited(value: Any) -> Any:
        if threading.current_thread() is not threading.main_thread() or not hasattr(signal, "SIGVTALRM"):
            return validate(value)
        is_extended = False

        def expire(*_: Any) -> None:
            nonlocal is_extended
            if is_extended:
                raise _TooSlowError
            is_extended = True
            signal.setitimer(signal.ITIMER_VIRTUAL, measure(value)[1] * LIMIT_S_PER_VALUE)

        before = signal.signal(signal.SIGVTALRM, expire)
        try:
            try:
                signal.setitimer(signal.ITIMER_VIRTUAL, LIMIT_S)
                return validate(value)
            finally:
                signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        except _TooSlowError:
            raise ValueError("data takes too long to validate; simplify the schema's patterns or choices") from None
        finally:
            signal.signal(signal.SIGVTALRM, signal.SIG_DFL if before is None else before)

    return validate_limited
