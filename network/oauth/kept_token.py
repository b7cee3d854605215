"""A token that all connections of a process share, renewed ahead of its end.

Nothing runs of its own: whoever makes a connection, or authenticates again, asks for the token, and if its time has
come, starts a refresh. While the old token is valid, that caller waits a second at most, and the others not at all.
"""

from __future__ import annotations

import logging
import threading
import zlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from odradek.network.background_calls import renew_in_background
from odradek.network.oauth.access_token import AccessToken, NoTokenNow, TokenError

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.oauth.kept_token")

Fetch = Callable[[], AccessToken]
"""Raises `TokenError` and `NoTokenNow`."""
_STEPS = 1024
# After a failure the old token serves for so long before another is asked for, as in Kafka.
RETRY_MS = 10_000


class RefreshRules(NamedTuple):
    """`sasl.login.refresh.*`: parts of a token's life, and seconds."""

    window_factor: float = 0.8
    window_jitter: float = 0.05
    min_period_s: int = 60
    buffer_s: int = 300


_RANGES = (("window.factor", 0.5, 1.0), ("window.jitter", 0.0, 0.25), ("min.period.seconds", 0, 900),
           ("buffer.seconds", 0, 3600))  # fmt: skip


def read_rules(value: Callable[[str], Any]) -> RefreshRules:
    """Read the `sasl.login.refresh.*` settings.

    `value` gives the value of a key, typed or as text, or None. Raises ValueError for one out of its range.
    """
    found: list[Any] = []
    for (name, low, high), default in zip(_RANGES, RefreshRules(), strict=True):
        key = f"sasl.login.refresh.{name}"
        given = value(key)
        try:
            number = default if given is None else type(default)(given)
        except ValueError:
            raise ValueError(f"{key}: {given} is not a number") from None
        if not low <= number <= high:
            raise ValueError(f"{key}: {given} is not between {low} and {high}")
        found.append(number)
    return RefreshRules(*found)


def refresh_ms(token: AccessToken, now_ms: int, rules: RefreshRules) -> int:
    """When to ask for the next token, as Kafka has it: after a part of the life, yet some time before the end and not
    at once after the last, unless there is no room for both."""
    left = token.expires_ms - now_ms
    if left <= 0:
        return now_ms + RETRY_MS
    # Not all clients at once: by what is in the token.
    part = rules.window_factor + rules.window_jitter * (zlib.crc32(token.text.encode()) % _STEPS) / _STEPS
    if 1000 * (rules.min_period_s + rules.buffer_s) > left:
        return now_ms + int(left * part)
    started = now_ms if token.issued_ms is None else token.issued_ms
    at = started + int((token.expires_ms - started) * part)
    at = min(at, token.expires_ms - 1000 * rules.buffer_s)
    return max(at, now_ms + 1000 * rules.min_period_s)


class KeptToken:
    """Keeps one token for many connections, and refreshes it before it expires. Thread-safe."""

    def __init__(self, fetch: Fetch, rules: RefreshRules, clock: Clock) -> None:
        self._fetch = fetch
        self._rules = rules
        self._clock = clock
        self._lock = threading.Lock()
        self._token: AccessToken | None = None
        self._refresh_ms = 0
        self._failures = 0
        self._failure: TokenError | NoTokenNow | None = None
        """Of the last try."""

    def current(self) -> AccessToken:
        """A token that holds. Raises `TokenError` and `NoTokenNow`."""
        failures, now_ms = self._failures, self._clock.wall_ms()
        if now_ms >= self._refresh_ms and self._valid() is not None:
            renew_in_background("token-refresh", self._lock, self._refresh)
        if (token := self._valid()) is not None:
            return token
        with self._lock:
            return self._valid() or self._renew(None, now_ms, failures)

    def _valid(self) -> AccessToken | None:
        token = self._token
        return token if token is not None and self._clock.wall_ms() < token.expires_ms else None

    def _refresh(self) -> None:
        if (now_ms := self._clock.wall_ms()) >= self._refresh_ms:
            self._renew(self._token, now_ms, self._failures)

    def _renew(self, old: AccessToken | None, now_ms: int, failures: int) -> AccessToken:
        failure = self._failure
        if old is None and failure is not None and self._failures != failures:  # it went wrong while this one waited
            raise type(failure)(*failure.args) from None
        try:
            found = self._fetch()
            if found.expires_ms <= self._clock.wall_ms():
                raise NoTokenNow("the supplied token has already expired")
        except (TokenError, NoTokenNow) as error:
            self._failures += 1
            self._failure = error
            if old is None:
                raise
            logger.warning("could not refresh the OAUTHBEARER token; the current one is valid for %d s: %s",
                           (old.expires_ms - now_ms) // 1000, error)  # fmt: skip
            self._refresh_ms = now_ms + RETRY_MS
            return old
        self._failure = None
        self._refresh_ms = refresh_ms(found, self._clock.wall_ms(), self._rules)
        self._token = found
        return found
