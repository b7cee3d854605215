"""Which changes of configs can lose records, or lock clients out."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import NamedTuple

from odradek.cluster_file.model import MIN_ISR

_FOREVER = str(2**63 - 1)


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
    default: str
    """Kafka's, which brokers do not report for every key that a topic overrides."""


_DELETES = "a shorter retention deletes records"
_COMPACTS = "compaction removes records sooner"
_REFUSES = "records that were accepted so far may be refused"
_UNFLUSHED = "a loss of power can lose more records"
_RISKS = {
    "retention.ms": _Risk(_is_lower, _DELETES, "604800000"),
    "retention.bytes": _Risk(_is_lower, _DELETES, "-1"),
    "cleanup.policy": _Risk(_is_other, "another cleanup policy removes other records", "delete"),
    "delete.retention.ms": _Risk(_is_lower, "slow consumers can miss tombstones", "86400000"),
    "min.compaction.lag.ms": _Risk(_is_lower, _COMPACTS, "0"),
    "max.compaction.lag.ms": _Risk(_is_lower, _COMPACTS, _FOREVER),
    MIN_ISR: _Risk(_is_lower, "acknowledged records have fewer copies", "1"),
    "unclean.leader.election.enable": _Risk(_is_turned_on, "an unclean election loses records", "false"),
    "flush.messages": _Risk(_is_higher, _UNFLUSHED, _FOREVER),
    "flush.ms": _Risk(_is_higher, _UNFLUSHED, _FOREVER),
    "remote.storage.enable": _Risk(_is_turned_off, "the records in the remote store are deleted", "false"),
    "max.message.bytes": _Risk(_is_lower, _REFUSES, "1048588"),
    "message.timestamp.before.max.ms": _Risk(_is_lower, _REFUSES, _FOREVER),
    "message.timestamp.after.max.ms": _Risk(_is_lower, _REFUSES, "3600000"),
    "message.timestamp.difference.max.ms": _Risk(_is_lower, _REFUSES, _FOREVER),
    "message.downconversion.enable": _Risk(_is_turned_off, "consumers of old formats are refused", "true"),
    "share.delivery.count.limit": _Risk(_is_lower, "records are given up after fewer deliveries", "5"),
}


def risk_of(key: str, before: str, after: str | None, *, is_first: bool) -> str:
    """The harm that a change of the value in effect can do; empty if none.

    None stands for the built-in default. `is_first` says that the key was set nowhere before.
    """
    if (risk := _RISKS.get(key)) is None:
        return ""
    if is_first and key == "flush.messages":
        before = "1"  # Odradek reports Kafka's default, but syncs before each acknowledgement until the key is set
    try:
        applies = risk.applies(before, risk.default if after is None else after)
    except ValueError:  # the broker refuses such a value
        return ""
    return risk.harm if applies else ""
