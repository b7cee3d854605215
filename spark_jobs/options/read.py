"""Options of the ``odradek`` source and sink: those of Spark's Kafka connector, with its defaults and refusals.

Names are case-insensitive. Everything is checked when the source is made, so a wrong option fails the query before it
runs, with the option and the cure named.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING, NamedTuple

from odradek.client.errors import CommandError
from odradek.client.sizes import parse_size
from odradek.client.times import parse_duration, timestamp_ms
from odradek.network.client.security import ClientSecurity
from odradek.network.inputs.java_regex import PatternError, compile_java
from odradek.spark_jobs.options.checks import OptionError, check_names, count, is_number, positive
from odradek.spark_jobs.options.connection import (
    BOOTSTRAP,
    CLIENT_ID,
    ClientSettings,
    client_security_of,
    client_settings,
    count_or_unset,
    required_bootstrap,
)

if TYPE_CHECKING:
    from odradek.spark_jobs.options.store import StoreOptions

EARLIEST = -2
LATEST = -1

_OFFSETS_EXAMPLE = 'JSON such as {"topicA":{"0":23,"1":-1},"topicB":{"0":-2}}'

Partition = tuple[str, int]


class Edge(Enum):
    """Offsets that are not numbers; those of a consumer group as a start only."""

    EARLIEST = "earliest"
    LATEST = "latest"
    GROUP = "group"


class Ahead(Enum):
    """What becomes of a position beyond the records that a copy has of its origin."""

    FAIL = "fail"
    KEEP = "keep"
    REWIND = "rewind"


@dataclass(frozen=True, slots=True)
class ByOffset:
    """Offsets by partition; -2 is earliest, -1 is latest."""

    offsets: Mapping[Partition, int]


@dataclass(frozen=True, slots=True)
class ByTimestamp:
    """Timestamps in ms by partition, or one for all."""

    timestamps: Mapping[Partition, int]
    everywhere: int | None = None


Limit = Edge | ByOffset | ByTimestamp


@dataclass(frozen=True, slots=True)
class Subscription:
    """Which partitions: exactly one of topics, pattern and assignment."""

    topics: tuple[str, ...] = ()
    pattern: str | None = None
    assignment: Mapping[str, tuple[int, ...]] = field(default_factory=dict)

    def matches(self, topic: str) -> bool:
        """Whether a topic is meant (for ``assign``: any of its partitions)."""
        if self.pattern is not None:
            return compile_java(self.pattern).fullmatch(topic) is not None
        return topic in self.topics or topic in self.assignment


class StreamBounds(NamedTuple):
    """Where a stream starts and how large its batches are: the options that a batch read ignores or reads otherwise."""

    starting: Limit
    max_offsets: int | None
    min_offsets: int | None
    max_delay_ms: int
    max_bytes: int | None

    @property
    def limiting_option(self) -> str | None:
        """The name of an option that can end a batch before the available records do."""
        return "maxOffsetsPerTrigger" if self.max_offsets else "maxBytesPerTrigger" if self.max_bytes else None

    @classmethod
    def parse(cls, given: Mapping[str, str]) -> StreamBounds:
        """Read them from lower-cased options. Raises OptionError."""
        for name in ("endingoffsets", "endingoffsetsbytimestamp", "endingtimestamp"):
            if name in given:
                raise OptionError(f"option {name} is not valid in streaming queries: a stream has no end")
        maximum, minimum = positive(given, "maxOffsetsPerTrigger"), positive(given, "minOffsetsPerTrigger")
        if maximum is not None and minimum is not None and maximum < minimum:
            raise OptionError("maxOffsetsPerTrigger must not be below minOffsetsPerTrigger")
        delay_ms = duration_ms(given.get("maxtriggerdelay", "15m"), "maxTriggerDelay")
        starting = _limit(given, "starting", Edge.LATEST)
        _timestamp_strategy(given)
        _group_id(given, starting)
        _ahead_of_copy(given)
        return cls(starting, maximum, minimum, delay_ms, _byte_size(given, "maxBytesPerTrigger"))


@dataclass(frozen=True, slots=True)
class ReadOptions:
    """Validated options of a read. `bootstrap_servers` is empty in a batch read of the store alone."""

    bootstrap_servers: str
    security: ClientSecurity
    subscription: Subscription
    starting: Limit
    ending: Limit
    timestamp_strategy: str
    columns: tuple[str, ...]
    fail_on_data_loss: bool
    min_partitions: int | None
    max_records_per_partition: int | None
    max_offsets_per_trigger: int | None
    min_offsets_per_trigger: int | None
    max_trigger_delay_ms: int
    poll_timeout_ms: int
    fetch_retries: int
    fetch_retry_interval_ms: int
    read_committed: bool
    client_rack: str
    client_id: str
    fetch_max_bytes: int
    fetch_min_bytes: int
    fetch_max_wait_ms: int
    partition_fetch_bytes: int
    group_id: str | None
    group_reset: str
    check_crcs: bool = True
    track_topic_ids: bool = True
    fail_on_deleted_topics: bool = True
    single_query: bool = False
    receive_buffer_bytes: int = -1
    client: ClientSettings = field(default_factory=ClientSettings)
    store: StoreOptions | None = None
    records_per_task: int | None = None
    max_bytes_per_trigger: int | None = None
    min_bytes_per_partition: int | None = None
    wake_interval_ms: int = 0
    ahead_of_copy: Ahead = Ahead.FAIL
    rollback_advice: str | None = None
    """Set by a job that has no checkpoint of the user's: how its output can lose the records that a copy lacks."""

    @classmethod
    def parse(cls, options: Mapping[str, str], *, streaming: bool) -> ReadOptions:
        """Check and read the options. Raises OptionError."""
        given = {name.lower(): value for name, value in options.items()}
        check_names(given, "S" if streaming else "R")
        bounds = StreamBounds.parse(given if streaming else {})
        starting = bounds.starting if streaming else _limit(given, "starting", Edge.EARLIEST)
        ending = _limit(given, "ending", Edge.LATEST)
        if not streaming:
            _check_batch_limits(starting, ending)
        store = _store_options(given)
        return cls(
            bootstrap_servers=_bootstrap(given, store is not None and not streaming and starting is not Edge.GROUP),
            security=client_security_of(given),
            subscription=subscription(given),
            starting=starting,
            ending=ending,
            timestamp_strategy=_timestamp_strategy(given),
            columns=columns_of(given),
            fail_on_data_loss=flag(given, "failOnDataLoss", True),
            min_partitions=positive(given, "minPartitions"),
            max_records_per_partition=positive(given, "maxRecordsPerPartition"),
            max_offsets_per_trigger=bounds.max_offsets,
            min_offsets_per_trigger=bounds.min_offsets,
            max_trigger_delay_ms=bounds.max_delay_ms,
            poll_timeout_ms=positive(given, "kafkaConsumer.pollTimeoutMs") or 120_000,
            fetch_retries=count(given, "fetchOffset.numRetries", 3),
            fetch_retry_interval_ms=count(given, "fetchOffset.retryIntervalMs", 10),
            read_committed=reads_committed(given),
            client_rack=given.get("kafka.client.rack", ""),
            client_id=given.get("kafka.client.id", CLIENT_ID),
            fetch_max_bytes=positive(given, "kafka.fetch.max.bytes") or 52_428_800,
            fetch_min_bytes=count(given, "kafka.fetch.min.bytes", 1),
            fetch_max_wait_ms=count(given, "kafka.fetch.max.wait.ms", 500),
            partition_fetch_bytes=positive(given, "kafka.max.partition.fetch.bytes") or 8_388_608,
            group_id=_group_id(given, starting),
            group_reset=_group_reset(given),
            check_crcs=flag(given, "kafka.check.crcs", True),
            track_topic_ids=flag(given, "odradek.track.topic.ids", True),
            fail_on_deleted_topics=flag(given, "odradek.fail.on.deleted.topics", True),
            single_query=flag(given, "odradek.single.query", False),
            receive_buffer_bytes=count_or_unset(given, "kafka.receive.buffer.bytes", -1),
            client=client_settings(given),
            store=store,
            records_per_task=_records_per_task(given),
            max_bytes_per_trigger=bounds.max_bytes,
            min_bytes_per_partition=_byte_size(given, "odradek.min.bytes.per.partition"),
            wake_interval_ms=count(given, "odradek.wake.interval.ms", 0),
            ahead_of_copy=_ahead_of_copy(given),
        )


ALL_COLUMNS = ("key", "value", "topic", "partition", "offset", "timestamp", "timestampType")


def _timestamp_strategy(given: Mapping[str, str]) -> str:
    strategy = given.get("startingoffsetsbytimestampstrategy", "error").lower()
    if strategy not in ("error", "latest"):
        raise OptionError(f"startingOffsetsByTimestampStrategy is {strategy!r}; expected 'error' or 'latest'")
    return strategy


def _ahead_of_copy(given: Mapping[str, str]) -> Ahead:
    text = given.get("odradek.ahead.of.copy", Ahead.FAIL.value)
    try:
        return Ahead(text.strip().lower())
    except ValueError:
        raise OptionError(f"option odradek.ahead.of.copy is {text!r}; expected 'fail', 'keep' or 'rewind'") from None


def _byte_size(given: Mapping[str, str], name: str) -> int | None:
    """A size as Spark writes it, such as ``64m`` or ``1gb``; a bare number is bytes."""
    if (text := given.get(name.lower())) is None:
        return None
    if not (size := parse_size(text, kilobyte=1024)):
        raise OptionError(f"option {name} is {text!r}; expected a positive size such as 1000000, 512k, 64m or 1g")
    return size


def _records_per_task(given: Mapping[str, str]) -> int | None:
    records = positive(given, "odradek.records.per.task")
    if records is not None and "minpartitions" in given:
        raise OptionError("options odradek.records.per.task and minPartitions contradict each other; set only one")
    return records


def _store_options(given: Mapping[str, str]) -> StoreOptions | None:
    if not any(name.startswith("odradek.remote.") for name in given):
        return None
    from odradek.spark_jobs.options.store import StoreOptions

    return StoreOptions.parse(given)


def _bootstrap(given: Mapping[str, str], is_optional: bool) -> str:
    return "" if is_optional and BOOTSTRAP not in given else required_bootstrap(given)


def _group_id(given: Mapping[str, str], starting: Limit) -> str | None:
    group = given.get("odradek.group.id")
    if group is not None and not group.strip():
        raise OptionError("option odradek.group.id is empty")
    if group is None and starting is Edge.GROUP:
        raise OptionError("startingOffsets is 'group', but odradek.group.id is not set")
    return group


def _group_reset(given: Mapping[str, str]) -> str:
    reset = given.get("odradek.group.reset", "earliest").strip().lower()
    if reset not in ("earliest", "latest", "none"):
        raise OptionError(f"odradek.group.reset is {reset!r}; expected 'earliest', 'latest' or 'none'")
    return reset


def subscription(given: Mapping[str, str]) -> Subscription:
    """The one of subscribe, subscribePattern and assign that is given (lower-cased). Raises OptionError."""
    names = [name for name in ("assign", "subscribe", "subscribepattern") if name in given]
    if len(names) != 1:
        found = f"found {', '.join(names)}" if names else "found none"
        raise OptionError(f"set exactly one of the options subscribe, subscribePattern and assign; {found}")
    value = given[names[0]].strip()
    if not value:
        raise OptionError(f"option {names[0]} is empty")
    if names[0] == "subscribe":
        topics = tuple(dict.fromkeys(part.strip() for part in value.split(",") if part.strip()))
        if not topics:
            raise OptionError("option subscribe names no topic")
        return Subscription(topics=topics)
    if names[0] == "subscribepattern":
        try:
            compile_java(value)
        except PatternError as error:
            raise OptionError(f"subscribePattern {value!r} can't be used as a regular expression: {error}") from None
        return Subscription(pattern=value)
    return Subscription(assignment=_assignment(value))


def _assignment(text: str) -> dict[str, tuple[int, ...]]:
    example = 'expected JSON such as {"topicA":[0,1],"topicB":[2,4]}'
    parsed = _json_object(text, "assign", example)
    assignment: dict[str, tuple[int, ...]] = {}
    for topic, partitions in parsed.items():
        if not isinstance(partitions, list) or not all(type(p) is int and p >= 0 for p in partitions):
            raise OptionError(f"option assign: {topic!r} needs a list of partition numbers; {example}")
        assignment[topic] = tuple(dict.fromkeys(partitions))
    return assignment


def _limit(given: Mapping[str, str], side: str, default: Edge) -> Limit:
    """Parse the starting or the ending options.

    One timestamp for all takes precedence, then timestamps by partition, then offsets.
    """
    single = given.get(f"{side}timestamp")
    if single is not None:
        return ByTimestamp({}, _timestamp(single, f"{side}Timestamp"))
    by_timestamp = given.get(f"{side}offsetsbytimestamp")
    if by_timestamp is not None:
        return ByTimestamp(_by_partition(by_timestamp, f"{side}OffsetsByTimestamp"))
    offsets = given.get(f"{side}offsets")
    if offsets is None:
        return default
    lowered = offsets.strip().lower()
    if lowered in ("earliest", "latest") or (lowered == "group" and side == "starting"):
        return Edge(lowered)
    if not lowered.startswith("{"):
        words = "'earliest', 'latest', 'group'" if side == "starting" else "'latest'"
        raise OptionError(f"option {side}Offsets is {offsets!r}; expected {words} or {_OFFSETS_EXAMPLE}")
    return ByOffset(_by_partition(offsets, f"{side}Offsets"))


def _check_batch_limits(starting: Limit, ending: Limit) -> None:
    if starting is Edge.LATEST:
        raise OptionError("starting offset can't be latest for batch queries on Kafka")
    if isinstance(starting, ByOffset) and LATEST in starting.offsets.values():
        raise OptionError("startingOffsets of a batch query can't be latest (-1) for a partition")
    if ending is Edge.EARLIEST:
        raise OptionError("ending offset can't be earliest for batch queries on Kafka")
    if isinstance(ending, ByOffset) and EARLIEST in ending.offsets.values():
        raise OptionError("endingOffsets of a batch query can't be earliest (-2) for a partition")


def _by_partition(text: str, option: str) -> dict[Partition, int]:
    example = f"expected {_OFFSETS_EXAMPLE}"
    found: dict[Partition, int] = {}
    for topic, partitions in _json_object(text, option, example).items():
        if not isinstance(partitions, dict):
            raise OptionError(f"option {option}: {topic!r} needs an object of partitions; {example}")
        for partition, value in partitions.items():
            if not is_number(partition) or type(value) is not int:
                raise OptionError(
                    f"option {option}: invalid entry {partition!r}: {value!r} for topic {topic!r}; {example}"
                )
            found[topic, int(partition)] = value
    return found


def _json_object(text: str, option: str, example: str) -> dict[str, object]:
    try:
        parsed = json.loads(text)
    except (ValueError, RecursionError):
        parsed = None
    if not isinstance(parsed, dict):
        raise OptionError(f"option {option} is {text!r}; {example}")
    return parsed


def _timestamp(text: str, option: str) -> int:
    try:
        return timestamp_ms(text.strip(), option)
    except CommandError:
        forms = "milliseconds since 1970-01-01 UTC, or a time such as 2026-01-31T12:00:00Z"
        raise OptionError(f"option {option} is {text!r}; expected {forms}") from None


def reads_committed(given: Mapping[str, str]) -> bool:
    """Whether the isolation level hides aborted and open transactions. Raises OptionError."""
    level = given.get("kafka.isolation.level", "read_committed")
    if level not in ("read_committed", "read_uncommitted"):
        raise OptionError(f"kafka.isolation.level is {level!r}; expected 'read_committed' or 'read_uncommitted'")
    return level == "read_committed"


def columns_of(options: Mapping[str, str]) -> tuple[str, ...]:
    """The columns of a read: all, or those of the option ``columns``. Raises OptionError."""
    given = {name.lower(): value for name, value in options.items()}
    available = (*ALL_COLUMNS, "headers") if flag(given, "includeHeaders", False) else ALL_COLUMNS
    text = given.get("columns")
    if text is None:
        return available
    by_name = {name.lower(): name for name in available}
    wanted = [part.strip().lower() for part in text.split(",") if part.strip()]
    unknown = [name for name in wanted if name not in by_name]
    if unknown or not wanted:
        raise OptionError(f"option columns is {text!r}; choose from {', '.join(available)}")
    return tuple(dict.fromkeys(by_name[name] for name in wanted))


def flag(given: Mapping[str, str], name: str, default: bool) -> bool:
    """A true or false of lower-cased options. Raises OptionError."""
    text = given.get(name.lower())
    if text is None:
        return default
    if text.strip().lower() in ("true", "false"):
        return text.strip().lower() == "true"
    raise OptionError(f"option {name} is {text!r}; expected true or false")


def duration_ms(text: str, option: str) -> int:
    """A duration such as ``15m``, ``500ms`` or ``2h``; a bare number is milliseconds. Raises OptionError."""
    milliseconds = int(text) if is_number(text.strip()) else parse_duration(text.lower())
    if milliseconds is None:
        raise OptionError(f"option {option} is {text!r}; expected a duration such as 500ms, 30s or 15m")
    return milliseconds
