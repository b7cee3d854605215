"""Offsets of groups and ends of partitions, for ``odradek groups``."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from odradek.client.admin.topics import NOT_YET
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.offsets import EARLIEST, LATEST, find_offsets
from odradek.client.routing import Failure, is_retriable
from odradek.client.times import duration_ms, parse_datetime
from odradek.log.topic_partition import TopicPartition
from odradek.network.client import group_offsets
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import SystemClock

_LEADER_PATIENCE_MS = 15_000
_LEFT_OUT = NOT_YET | {ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.INVALID_TOPIC_EXCEPTION}
_CLOCK = SystemClock()


@dataclass(frozen=True, slots=True)
class Target:
    """Where offsets are to be set. `kind` is the option's name; `value` its offset, shift or timestamp in ms."""

    kind: str
    value: int = 0

    @property
    def is_relative(self) -> bool:
        """Whether the new offsets depend on the current ones."""
        return self.kind in ("to_current", "shift_by")


def parse_target(choice: Mapping[str, Any], now_ms: Callable[[], int] = _CLOCK.wall_ms) -> Target:
    """The one option that was given. Raises CommandError for none or several, and for times that cannot be read."""
    given = {name: value for name, value in choice.items() if value is not None and value is not False}
    if len(given) != 1:
        options = ", ".join(f"--{name.replace('_', '-')}" for name in choice)
        raise CommandError(f"specify exactly one of {options}", exit_code=2)
    ((name, value),) = given.items()
    if name == "to_datetime":
        return Target(name, _timestamp(value))
    if name == "by_duration":
        return Target(name, max(0, now_ms() - duration_ms(value, "--by-duration")))
    return Target(name, 0 if value is True else int(value))


def _timestamp(text: str) -> int:
    milliseconds = parse_datetime(text)
    if milliseconds is None:
        raise CommandError(f"--to-datetime {text!r} is not a time such as 2026-01-31T12:00:00.000", exit_code=2)
    return milliseconds


def as_partitions(client: ClusterClient, topics: Iterable[str]) -> list[TopicPartition]:
    """The partitions that `TOPIC` or `TOPIC:0,1` name, sorted. Raises CommandError for what does not exist."""
    found: set[TopicPartition] = set()
    for text in topics:
        name, _, numbers = text.partition(":")
        topic = client.metadata([name]).topics[name]
        if topic.error:
            raise CommandError(describe(topic.error, name))
        if not numbers:
            found.update(TopicPartition(name, number) for number in topic.partitions)
            continue
        if not re.fullmatch(r"\d+(,\d+)*", numbers):
            raise CommandError(f"--topic {text!r} is not TOPIC or TOPIC:0,1", exit_code=2)
        for number in map(int, numbers.split(",")):
            if number not in topic.partitions:
                raise CommandError(f"topic {name} has no partition {number}")
            found.add(TopicPartition(name, number))
    return sorted(found)


def committed_offsets(
    client: ClusterClient, group: str, is_left_out: Callable[[str], bool] = lambda metadata: False
) -> dict[TopicPartition, int]:
    """All offsets of a group."""
    try:
        found = group_offsets.fetch_offsets(client, group)
    except ApiError as error:
        raise CommandError(f"{group}: {describe(error.code, None)}") from None
    wanted = {place: each for place, each in found.items() if each.offset >= 0 and not is_left_out(each.metadata)}
    return {TopicPartition(*place): each.offset for place, each in wanted.items()}


def end_offsets(client: ClusterClient, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, int]:
    """The ends of partitions; those that do not exist any more are left out."""
    return list_offsets(client, partitions, LATEST)


def list_offsets(
    client: ClusterClient, partitions: Iterable[TopicPartition], timestamp: int, isolation_level: int = 0
) -> dict[TopicPartition, int]:
    """Offsets for a timestamp (or EARLIEST, LATEST), asked of the leaders; -1 where no record is that late.

    Partitions that do not exist, may not be described or have no leader are left out. Raises CommandError for another
    error that lasts, and OSError for a leader that stays unreachable.
    """

    def is_left_out(failure: Failure) -> bool:
        return isinstance(failure, ApiError) and failure.code in _LEFT_OUT

    def should_retry(failure: Failure, retries: int, elapsed_ms: int) -> bool:
        if is_left_out(failure):  # a leader may not know a new topic yet
            return not retries
        return is_retriable(failure) and elapsed_ms < _LEADER_PATIENCE_MS

    wanted = dict.fromkeys(sorted(partitions), timestamp)
    topics = client.metadata(sorted({each.topic for each in wanted})).topics if wanted else {}
    found, failures = find_offsets(
        client, client.clock, wanted, isolation_level, should_retry=should_retry, topics=topics
    )
    for partition, failure in sorted(failures.items()):
        if not isinstance(failure, ApiError):
            raise failure
        if not is_left_out(failure):
            raise CommandError(f"{partition}: {describe(failure.code, None)}")
    return found


def commit_offsets(client: ClusterClient, group: str, offsets: Mapping[TopicPartition, int]) -> list[int]:
    """Set the offsets of a group without members. Returns the error codes of those that were refused."""
    texts: dict[group_offsets.Place, tuple[int, str]] = {place: (offset, "") for place, offset in offsets.items()}
    answers = group_offsets.commit_offsets(client, group, texts, is_reset=True)
    return [code for code in answers.values() if code is not ErrorCode.NONE]


def new_offsets(
    client: ClusterClient, partitions: list[TopicPartition], committed: Mapping[TopicPartition, int], target: Target
) -> dict[TopicPartition, int]:
    """Where the target puts each partition. Raises CommandError where it has nothing to start from."""
    if target.kind == "to_earliest":
        return _all(partitions, list_offsets(client, partitions, EARLIEST))
    ends = _all(partitions, end_offsets(client, partitions))
    if target.kind == "to_latest":
        return ends
    if target.kind in ("to_datetime", "by_duration"):
        found = _all(partitions, list_offsets(client, partitions, target.value))
        return {name: ends[name] if offset < 0 else offset for name, offset in found.items()}
    if target.kind == "to_current":
        return {name: committed.get(name, ends[name]) for name in partitions}
    starts = _all(partitions, list_offsets(client, partitions, EARLIEST))
    if target.kind == "to_offset":
        wanted = dict.fromkeys(partitions, target.value)
    else:
        without = [str(name) for name in partitions if name not in committed]
        if without:
            raise CommandError(f"no committed offset to shift from: {', '.join(without)}; use --to-offset instead")
        wanted = {name: committed[name] + target.value for name in partitions}
    return {name: min(max(offset, starts[name]), ends[name]) for name, offset in wanted.items()}


def _all(partitions: Iterable[TopicPartition], found: dict[TopicPartition, int]) -> dict[TopicPartition, int]:
    missing = [str(name) for name in partitions if name not in found]
    if missing:
        raise CommandError(f"no leader is available for {', '.join(missing)}; check `odradek cluster health`")
    return {name: found[name] for name in partitions}
