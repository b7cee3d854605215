"""Subscriptions to client metrics, as the `client-metrics` configs say, and what of them one client gets (KIP-714)."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from odradek.broker.config.keys.client_metrics import DEFAULT_INTERVAL_MS, parse_subscription, without_empty_match
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.linear_regex import LinearRegexError, NoLinearRegexError, compiled
from odradek.log.records.checksum import crc32c

ATTRIBUTES = (
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
)
Match = Mapping[str, Any]
"""Compiled expressions by attribute."""

ALL = "*"
"""Stands for every metric that a client has."""


class MatchError(ConfigError):
    """What a subscription's `match` may not be."""


def parse_match(items: Iterable[str]) -> Match:
    """Parse a subscription's `match` from items such as `client_id=app-.*`.

    The last item of an attribute counts. Raises `MatchError`.

    Expressions are RE2's, as those of consumer groups are: clients choose what is matched, so it must take linear time.
    Kafka takes Java's, which also have backreferences and lookarounds.
    """
    found = {}
    for item in items:
        name, _, expression = (part.strip() for part in item.partition("="))
        if not expression or "=" in expression or name not in ATTRIBUTES:
            raise MatchError(f"Illegal client matching pattern: {item}")
        try:
            found[name] = compiled(expression)
        except NoLinearRegexError as error:
            raise MatchError(f"{error} ({item})") from None
        except LinearRegexError:
            raise MatchError(f"Illegal client matching pattern: {item}") from None
    return found


def matches(match: Match, attributes: Mapping[str, str]) -> bool:
    """Whether every expression matches all of its attribute."""
    return all(pattern.fullmatch(attributes[name]) is not None for name, pattern in match.items())


@dataclass(frozen=True, slots=True)
class Subscription:
    """A subscription to client metrics. `metrics` are prefixes of names; an empty `match` is for every client."""

    metrics: tuple[str, ...]
    interval_ms: int
    match: Match

    @classmethod
    def of(cls, overrides: Mapping[str, str]) -> Subscription:
        """Parse the overrides of a resource. Raises `ConfigError`, and `MatchError` for an invalid `match`."""
        metrics, interval_ms, match = parse_subscription(overrides)
        return cls(tuple(metrics), interval_ms, parse_match(match))


@dataclass(frozen=True, slots=True)
class ClientSubscription:
    """What one client shall push: all that its subscriptions ask for, at the shortest of their intervals."""

    metrics: tuple[str, ...]
    interval_ms: int
    id: int

    @classmethod
    def of(cls, client: bytes, metrics: set[str], interval_ms: int) -> ClientSubscription:
        """Make a client's subscription. Its id differs for every client, and whenever metrics or interval do."""
        wanted = (ALL,) if ALL in metrics else tuple(sorted(metrics))
        crc = crc32c(f"[{', '.join(wanted)}]{interval_ms}".encode())
        return cls(wanted, interval_ms, _int32(crc ^ _java_hash(client)))


class Subscriptions:
    """All of the cluster. `version` grows with every change."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_name: dict[str, Subscription] = {}
        self.version = 0

    def on_change(self, name: str, overrides: Mapping[str, str]) -> None:
        """The full set of a resource's overrides; none at all removes it. Raises `ConfigError`."""
        with self._lock:
            if overrides:
                self._by_name[name] = Subscription.of(without_empty_match(overrides))
            elif self._by_name.pop(name, None) is None:
                return
            self.version += 1

    def names(self) -> list[str]:
        with self._lock:
            return sorted(self._by_name)

    def of_client(self, client: bytes, attributes: Mapping[str, str]) -> tuple[int, ClientSubscription]:
        """What a client with these attributes gets, and at which version. Without a match nothing, every five minutes:
        then it asks again."""
        with self._lock:
            version, all_of_them = self.version, list(self._by_name.values())
        metrics: set[str] = set()
        interval_ms = DEFAULT_INTERVAL_MS
        for each in all_of_them:
            if matches(each.match, attributes):
                metrics.update(each.metrics)
                interval_ms = min(interval_ms, each.interval_ms)
        return version, ClientSubscription.of(client, metrics, interval_ms)


def _java_hash(uuid: bytes) -> int:
    """The hash code of Kafka's `Uuid` with these bytes."""
    both = int.from_bytes(uuid[:8]) ^ int.from_bytes(uuid[8:])
    return (both >> 32) ^ (both & 0xFFFFFFFF)


def _int32(value: int) -> int:
    return value - (1 << 32) if value >= 1 << 31 else value
