"""The guarantees of a share group, checked against what its members recorded. Pure functions.

Times are nanoseconds of the machine's monotonic clock. confluent-kafka does not reveal when or where it fetched, so
its deliveries have no `Fetch`: they finish records and confirm accepts, but the checks that need a fetch skip them.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import combinations
from typing import Literal, NamedTuple

Action = Literal["accept", "release", "reject"]
Outcome = Literal["confirmed", "refused", "unknown"]
"""Of an acknowledgement. Only a refused one is known to have had no effect."""


class RecordId(NamedTuple):
    partition: int
    offset: int


@dataclass(frozen=True, slots=True)
class Fetch:
    """What a raw member knows about one fetch. After `began_ns`, `broker` said that it leads in `leader_epoch`."""

    began_ns: int
    broker: int
    leader_epoch: int
    held_until_ns: int
    """Until then the session was open, the epoch unchanged, and the lock neither expired nor given up; 0 if unknown."""
    kept_epoch: bool
    """Whether the broker still led in that epoch after it had answered the acknowledgement."""


@dataclass(frozen=True, slots=True)
class Delivery:
    """A record that a member received, and what became of its acknowledgement."""

    member: str
    record: RecordId
    count: int
    received_ns: int
    action: Action
    outcome: Outcome
    answered_ns: int
    fetch: Fetch | None = None


@dataclass
class ShareHistory:
    """Of one group on one topic."""

    delivery_limit: int
    deliveries: list[Delivery] = field(default_factory=list)
    ends: dict[int, int] = field(default_factory=dict)
    """The final end offset of each partition. Every acknowledged record is below it, and there are no gaps."""
    starts: dict[int, int] = field(default_factory=dict)
    """The group's final start offsets."""
    last_epochs: dict[int, int] = field(default_factory=dict)
    """The final leader epochs."""
    dead_letters: dict[RecordId, int] = field(default_factory=dict)
    """With the highest delivery count in their headers."""


def check_shares(history: ShareHistory) -> list[str]:
    """The violations; none if all is well."""
    by_record = _by_record(history)
    return [
        *_stuck(history),
        *_unfinished(history, by_record),
        *_beyond_limit(history),
        *_given_up_early(history, by_record),
        *_redelivered(history, by_record),
        *_held_twice(by_record),
    ]


def count_shares(history: ShareHistory) -> Counter[str]:
    """How much was checked, and how often a record came again after its accept without being a violation."""
    deliveries = history.deliveries
    counts = Counter({"records": sum(history.ends.values()), "deliveries": len(deliveries)})
    counts["raw deliveries"] = sum(each.fetch is not None for each in deliveries)
    counts.update(f"{each.action}s" for each in deliveries if each.outcome == "confirmed")
    counts["dead letters"] = len(history.dead_letters)
    counts["exhausted"] = sum(count >= history.delivery_limit for count in history.dead_letters.values())
    repeats = list(_after_accept(_by_record(history)))
    counts["from deposed leaders"] = sum(_is_from_deposed_leader(history, *each) for each in repeats)
    counts["repeats of unknown origin"] = sum(delivery.fetch is None for delivery, _ in repeats)
    return counts


ByRecord = dict[RecordId, list[Delivery]]


def _by_record(history: ShareHistory) -> ByRecord:
    found: ByRecord = defaultdict(list)
    for delivery in history.deliveries:
        found[delivery.record].append(delivery)
    return dict(found)


def _may_have(deliveries: list[Delivery], action: Action) -> bool:
    return any(each.action == action and each.outcome != "refused" for each in deliveries)


def _stuck(history: ShareHistory) -> Iterator[str]:
    for partition, end in history.ends.items():
        if (start := history.starts.get(partition)) != end:
            yield f"stuck: the share group is at offset {start} of partition {partition}, which ends at {end}"


def _unfinished(history: ShareHistory, by_record: ByRecord) -> Iterator[str]:
    for record in (RecordId(partition, offset) for partition, end in history.ends.items() for offset in range(end)):
        deliveries = by_record.get(record, [])
        if record in history.dead_letters or _may_have(deliveries, "accept"):
            continue
        if _may_have(deliveries, "reject"):
            yield f"rejected without a dead letter: {record}"
        elif any(each.count >= history.delivery_limit for each in deliveries):
            yield f"exhausted without a dead letter: {record}"
        else:
            yield f"unfinished: {record} after {len(deliveries)} deliveries"


def _beyond_limit(history: ShareHistory) -> Iterator[str]:
    return (f"beyond the limit: {each}" for each in history.deliveries if each.count > history.delivery_limit)


def _given_up_early(history: ShareHistory, by_record: ByRecord) -> Iterator[str]:
    """The count is the broker's, because an attempt whose response was lost counts too."""
    for record, count in history.dead_letters.items():
        if count < history.delivery_limit and not _may_have(by_record.get(record, []), "reject"):
            yield f"given up early: {record} has a dead letter after {count} deliveries and no reject"


def _after_accept(by_record: ByRecord) -> Iterator[tuple[Delivery, Delivery]]:
    """Deliveries that were fetched, or if that is unknown received, after a confirmed accept; each with the accept."""
    for deliveries in by_record.values():
        accepts = [each for each in deliveries if (each.action, each.outcome) == ("accept", "confirmed")]
        if accepts:
            first = min(accepts, key=lambda each: each.answered_ns)
            for each in deliveries:
                if (each.fetch.began_ns if each.fetch else each.received_ns) > first.answered_ns:
                    yield each, first


def _is_from_deposed_leader(history: ShareHistory, delivery: Delivery, accept: Delivery) -> bool:
    """Whether the broker claimed an epoch that had ended, and could not store the acknowledgement in it."""
    fetch = delivery.fetch
    if fetch is None or (delivery.outcome == "confirmed" and fetch.kept_epoch):
        return False
    if accept.fetch is not None and accept.fetch.kept_epoch:
        return accept.fetch.broker != fetch.broker and accept.fetch.leader_epoch > fetch.leader_epoch
    return delivery.outcome != "confirmed" and history.last_epochs[delivery.record.partition] > fetch.leader_epoch


def _redelivered(history: ShareHistory, by_record: ByRecord) -> Iterator[str]:
    for delivery, accept in _after_accept(by_record):
        if delivery.fetch is not None and not _is_from_deposed_leader(history, delivery, accept):
            yield f"delivered after its accept: {delivery} after {accept}"


def _held_twice(by_record: ByRecord) -> Iterator[str]:
    for deliveries in by_record.values():
        for one, other in combinations(deliveries, 2):
            if one.fetch is None or other.fetch is None or one.fetch.leader_epoch != other.fetch.leader_epoch:
                continue
            if max(one.received_ns, other.received_ns) < min(one.fetch.held_until_ns, other.fetch.held_until_ns):
                yield f"held twice: {one} and {other}"
