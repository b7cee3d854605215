"""The parts of a request that a rule can select, and how a response says that one has failed.

A request is a tree of lists, such as topics and their partitions, and its response has the same tree under other
names. `_SHAPES` pairs the two, and the messages' own field declarations supply the rest for each version.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from odradek.network.protocol.api import ApiSpec
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.fields import Field
from odradek.network.protocol.uuids import ZERO_UUID

TOPIC, PARTITION, GROUP, TRANSACTION = SELECTORS = ("topic", "partition", "group", "transactional_id")
_KEY, _RESOURCE = "key", "resource"
"""Entries whose meaning another field gives: a coordinator's key, and a resource of configs."""
_TOPIC_RESOURCE: Final = 2


class Level(NamedTuple):
    """What the entries of a list are, and the list's name in the request and in the response."""

    kind: str
    asked: str
    answered: str


def _partitions(asked: str = "topics.partitions", answered: str = "topics.partitions") -> tuple[Level, ...]:
    return tuple(map(Level, (TOPIC, PARTITION), asked.split("."), answered.split(".")))


_GROUPS = Level(GROUP, "groups", "groups")
_CONFIGS = [(Level(_RESOURCE, "resources", "responses"),)]
_TOPICS = [(Level(TOPIC, "topics", "topics"),)]
_RESPONSES = [_partitions(answered="responses.partitions")]
_INDEXES = _partitions("topics.partition_indexes")
_SHAPES: Final[dict[str, Sequence[tuple[Level, ...]]]] = {
    "Produce": [_partitions("topic_data.partition_data", "responses.partition_responses")],
    "Fetch": _RESPONSES,
    "ListOffsets": [_partitions()],
    "Metadata": _TOPICS,
    "OffsetCommit": [_partitions()],
    "OffsetFetch": [_INDEXES, (_GROUPS, *_INDEXES)],
    "FindCoordinator": [(Level(_KEY, "coordinator_keys", "coordinators"),)],
    "DescribeGroups": [(_GROUPS,)],
    "CreateTopics": _TOPICS,
    "DeleteTopics": [(Level(TOPIC, "topic_names", "responses"),), (Level(TOPIC, "topics", "responses"),)],
    "DeleteRecords": [_partitions()],
    "OffsetForLeaderEpoch": [_partitions()],
    "AddPartitionsToTxn": [
        _partitions("v3_and_below_topics.partitions", "results_by_topic_v3_and_below.results_by_partition")
    ],
    "TxnOffsetCommit": [_partitions()],
    "DescribeConfigs": [(Level(_RESOURCE, "resources", "results"),)],
    "AlterConfigs": _CONFIGS,
    "IncrementalAlterConfigs": _CONFIGS,
    "AlterReplicaLogDirs": [(Level("", "dirs", ""), *_partitions(answered="results.partitions"))],
    "CreatePartitions": [(Level(TOPIC, "topics", "results"),)],
    "DeleteGroups": [(Level(GROUP, "groups_names", "results"),)],
    "ElectLeaders": [_partitions("topic_partitions.partitions", "replica_election_results.partition_result")],
    "AlterPartitionReassignments": _RESPONSES,
    "OffsetDelete": [_partitions()],
    "DescribeProducers": [_INDEXES],
    "DescribeTransactions": [(Level(TRANSACTION, "transactional_ids", "transaction_states"),)],
    "ConsumerGroupDescribe": [(Level(GROUP, "group_ids", "groups"),)],
    "DescribeTopicPartitions": _TOPICS,
    "ShareGroupDescribe": [(Level(GROUP, "group_ids", "groups"),)],
    "ShareFetch": _RESPONSES,
    "ShareAcknowledge": _RESPONSES,
    "DescribeShareGroupOffsets": [(_GROUPS, *_partitions())],
    "AlterShareGroupOffsets": _RESPONSES,
    "DeleteShareGroupOffsets": [(Level(TOPIC, "topics", "responses"),)],
}
"""By API; a version has the shape whose first list it has. A level without a name in the response is flattened."""

_NAMES: Final = {
    TOPIC: ("name", "topic", "topic_name"),
    PARTITION: ("index", "partition", "partition_index", "partition_id"),
    GROUP: ("group_id",),
    TRANSACTION: ("transactional_id", "v3_and_below_transactional_id"),
    _KEY: ("key",),
    _RESOURCE: ("resource_name",),
}
_SELECTORS_OF: Final = {_KEY: (GROUP, TRANSACTION), _RESOURCE: (TOPIC,), "": ()}
_ERRORS: Final = ("error_code", "partition_error_code")
_UNKNOWN: Final = (
    "base_offset", "high_watermark", "offset", "timestamp", "committed_offset", "low_watermark", "node_id", "port",
    "leader_id", "leader_epoch",
)  # fmt: skip
"""The fields that are -1 beside an error."""
OF_PARTITIONS: Final = frozenset(
    ErrorCode[name]
    for name in (
        "UNSTABLE_OFFSET_COMMIT", "TOPIC_AUTHORIZATION_FAILED", "UNKNOWN_TOPIC_OR_PARTITION", "UNKNOWN_TOPIC_ID",
        "GROUP_SUBSCRIBED_TO_TOPIC", "INVALID_RECORD_STATE", "NOT_LEADER_OR_FOLLOWER", "ELECTION_NOT_NEEDED",
        "PREFERRED_LEADER_NOT_AVAILABLE", "INVALID_REPLICA_ASSIGNMENT", "NO_REASSIGNMENT_IN_PROGRESS",
    )
)  # fmt: skip
"""The errors that clients expect of a topic or a partition, also where a group or the response has a code."""


def selectors_of(spec: ApiSpec) -> set[str]:
    """Those of `SELECTORS` that requests of the API have."""
    names = {field.name for field in spec.request.FIELDS}
    found = {kind for kind in (GROUP, TRANSACTION) if names.intersection(_NAMES[kind])}
    for shape in _SHAPES.get(spec.name, ()):
        found.update(each for level in shape for each in _SELECTORS_OF.get(level.kind, (level.kind,)))
    return found


class Part(NamedTuple):
    """A selected entry of a request, with the selected entries in it. `facts` identify it."""

    facts: dict[str, Any]
    parts: list[Part]


class Selection:
    """What `wanted` selects of a request: `parts`, and `rest`, which is the request without them."""

    def __init__(
        self,
        spec: ApiSpec,
        version: int,
        request: Any,
        wanted: Mapping[str, Any],
        name_of: Callable[[bytes], str | None],
    ) -> None:
        """`name_of` gives the name of a topic id."""
        self._version, self._request, self._name_of = version, request, name_of
        shapes = _SHAPES.get(spec.name, ())
        self._shape = next((each for each in shapes if each[0].asked in self._fields(request)), ())
        own = {key: value for kind in (GROUP, TRANSACTION, _KEY) for key, value in self._facts(request, kind).items()}
        self._wanted = {key: value for key, value in wanted.items() if key not in own}
        self.is_whole = not self._wanted
        """Whether no selector is about a part."""
        self.parts, self.rest = self._split(request, self._shape, {})
        agrees = all(wanted.get(key, value) == value for key, value in own.items())
        self.is_hit = agrees and (self.is_whole or bool(self.parts))
        self.leaves_nothing = self.is_whole or not (self._shape and getattr(self.rest, self._shape[0].asked))

    def _fields(self, struct: Any) -> dict[str, Field]:
        return {field.name: field for field in struct.FIELDS if self._version in field.versions}

    def _facts(self, entry: Any, kind: str) -> dict[str, Any]:
        """Return an entry's values by selector. An entry is a struct, or only its name or number."""
        if not kind:
            return {}
        is_plain = isinstance(entry, str | int)
        fields = {} if is_plain else self._fields(entry)
        values = [entry] if is_plain else [getattr(entry, name) for name in _NAMES[kind] if name in fields]
        if kind == TOPIC and "topic_id" in fields and not any(values):
            return {TOPIC: self._name_of(entry.topic_id), "topic_id": entry.topic_id}
        if not values:
            return {}
        if kind == _KEY:
            return {_KEY: values[0], {0: GROUP, 1: TRANSACTION}.get(self._request.key_type, _KEY): values[0]}
        if kind == _RESOURCE:
            topic = values[0] if entry.resource_type == _TOPIC_RESOURCE else None
            return {_RESOURCE: values[0], "resource_type": entry.resource_type, TOPIC: topic}
        return {kind: values[0]}

    def _split(self, node: Any, levels: tuple[Level, ...], above: dict[str, Any]) -> tuple[list[Part], Any]:
        """The selected entries of `node`, and a copy of it with the others."""
        if not levels or (entries := getattr(node, levels[0].asked)) is None:
            return [], node
        parts, others = [], []
        for entry in entries:
            facts = self._facts(entry, levels[0].kind)
            inner, rest = self._split(entry, levels[1:], above | facts)
            if self._wanted.items() <= (above | facts).items() or inner:
                parts += [Part(facts, inner)] if levels[0].answered else inner
                if inner and getattr(rest, levels[1].asked):
                    others.append(rest)
            else:
                others.append(entry)
        node = copy.copy(node)
        setattr(node, levels[0].asked, others)
        return parts, node

    def fail_in(self, response: Any, code: int, id_of: Callable[[str], bytes]) -> None:
        """Give the selected parts the error in `response`, in place of any result that they have there."""
        self._fail(response, self.parts, [each for each in self._shape if each.answered], code, id_of, {})

    def _fail(
        self,
        node: Any,
        parts: list[Part],
        levels: list[Level],
        code: int,
        id_of: Callable[[str], bytes],
        above: dict[str, Any],
    ) -> None:
        for part in parts:
            level, facts = levels[0], above | part.facts
            entries = getattr(node, level.answered)
            element = self._fields(node)[level.answered].element
            assert element is not None
            entry = self._new(element.struct, level.kind, part.facts, id_of)
            identity = self._facts(entry, level.kind)
            found = [each for each in entries if self._facts(each, level.kind) == identity]
            error = next((name for name in _ERRORS if name in self._fields(entry)), None)
            is_too_high = code in OF_PARTITIONS and part.parts
            if error is not None and self._wanted.keys() <= facts.keys() and not is_too_high:
                setattr(entry, error, code)
                entries[:] = [each for each in entries if each not in found] + [entry]
                continue
            if not found:
                entries.append(entry)
            self._fail((found or [entry])[0], part.parts, levels[1:], code, id_of, facts)

    def _new(self, struct: Any, kind: str, facts: dict[str, Any], id_of: Callable[[str], bytes]) -> Any:
        """An entry of a response that names the part and has no result."""
        values: dict[str, Any] = dict.fromkeys(_UNKNOWN, -1) | {"records": b"", "error_message": None} | facts
        values |= dict.fromkeys(_NAMES[kind], facts[kind] if facts[kind] is not None else "")
        if kind == TOPIC:
            values.setdefault("topic_id", id_of(facts[TOPIC]) if facts[TOPIC] else ZERO_UUID)
        return struct(**{name: values[name] for name in self._fields(struct) if name in values})
