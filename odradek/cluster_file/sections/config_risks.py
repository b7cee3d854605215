"""Which changes of configs can lose records, or lock clients out."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable
from typing import NamedTuple

from odradek.cluster_file.model import MIN_ISR
from odradek.cluster_file.translation import CONTENT_DEFAULTS, UNLIMITED

_MINUTE_MS = 60_000


def _is_lower(before: str, after: str) -> bool:
    """A negative limit is none."""
    old, new = (math.inf if (number := int(each)) < 0 else number for each in (before, after))
    return new < old


def _is_higher(before: str, after: str) -> bool:
    return _is_lower(after, before)


def _is_other(before: str, after: str) -> bool:
    return set(before.replace(",", " ").split()) != set(after.replace(",", " ").split())


def _is_turned_on(before: str, after: str) -> bool:
    return after.strip().lower() == "true" != before.strip().lower()


def _is_turned_off(before: str, after: str) -> bool:
    return _is_turned_on(after, before)


class _Risk(NamedTuple):
    applies: Callable[[str, str], bool]
    harm: str
    default: str = ""
    """Kafka's, unless `CONTENT_DEFAULTS` has it. Brokers do not report it for every key that a topic overrides."""


_DELETES = "a shorter retention deletes records"
_COMPACTS = "compaction removes records sooner"
_REFUSES = "records that were accepted so far may be refused"
_UNFLUSHED = "a loss of power can lose more records"
_RISKS = {
    "retention.ms": _Risk(_is_lower, _DELETES),
    "retention.bytes": _Risk(_is_lower, _DELETES),
    "cleanup.policy": _Risk(_is_other, "another cleanup policy removes other records"),
    "delete.retention.ms": _Risk(_is_lower, "slow consumers can miss tombstones"),
    "min.compaction.lag.ms": _Risk(_is_lower, _COMPACTS),
    "max.compaction.lag.ms": _Risk(_is_lower, _COMPACTS, UNLIMITED),
    MIN_ISR: _Risk(_is_lower, "acknowledged records have fewer copies", "1"),
    "unclean.leader.election.enable": _Risk(_is_turned_on, "an unclean election loses records", "false"),
    "flush.messages": _Risk(_is_higher, _UNFLUSHED, UNLIMITED),
    "flush.ms": _Risk(_is_higher, _UNFLUSHED, UNLIMITED),
    "remote.storage.enable": _Risk(_is_turned_off, "the records in the remote store are deleted", "false"),
    "max.message.bytes": _Risk(_is_lower, _REFUSES),
    "message.timestamp.before.max.ms": _Risk(_is_lower, _REFUSES, UNLIMITED),
    "message.timestamp.after.max.ms": _Risk(_is_lower, _REFUSES, "3600000"),
    "message.timestamp.difference.max.ms": _Risk(_is_lower, _REFUSES, UNLIMITED),
    "message.downconversion.enable": _Risk(_is_turned_off, "consumers of old formats are refused", "true"),
    "share.delivery.count.limit": _Risk(_is_lower, "records are given up after fewer deliveries", "5"),
}


def brevity_risk(key: str, value: str | None) -> str:
    """The harm of a retention so short that its unit was probably forgotten; empty for any other config."""
    with contextlib.suppress(ValueError):  # the broker refuses such a value
        if key == "retention.ms" and 0 <= int(value or -1) < _MINUTE_MS:
            return "records are kept for less than a minute; a number without a unit means milliseconds"
    return ""


def risk_of(key: str, before: str, after: str | None, *, is_first: bool) -> str:
    """The harm that a change of the value in effect can do; empty if none.

    None stands for the built-in default. `is_first` says that the key was set nowhere before.
    """
    if (risk := _RISKS.get(key)) is None:
        return ""
    if is_first and key == "flush.messages":
        before = "1"  # Odradek reports Kafka's default, but syncs before each acknowledgement until the key is set
    try:
        applies = risk.applies(before, CONTENT_DEFAULTS.get(key, risk.default) if after is None else after)
    except ValueError:  # the broker refuses such a value
        return ""
    return risk.harm if applies else ""
