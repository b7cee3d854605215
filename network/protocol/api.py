"""The table of APIs: key, name, versions, the headers that go with them, and the error codes of their responses.

The versions are those that `messages` can encode; what a broker advertises is decided by its handlers. Message classes
are imported when they are first asked for.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from importlib import import_module
from itertools import chain
from operator import attrgetter
from typing import Any, Final

from odradek.network.protocol.fields import NEVER
from odradek.network.protocol.message import Request, Response, Struct
from odradek.network.protocol.numbered import Numbered

ErrorCodes = Callable[[Any], tuple[int, ...]]


class ApiKey(Numbered):
    """What a request asks for."""

    # key, name, first and last version, first flexible version
    PRODUCE = 0, "Produce", 0, 13, 9
    FETCH = 1, "Fetch", 0, 18, 12
    LIST_OFFSETS = 2, "ListOffsets", 0, 11, 6
    METADATA = 3, "Metadata", 0, 13, 9
    LEADER_AND_ISR = 4, "LeaderAndIsr", 0, 7, 4
    STOP_REPLICA = 5, "StopReplica", 0, 4, 2
    UPDATE_METADATA = 6, "UpdateMetadata", 0, 8, 6
    CONTROLLED_SHUTDOWN = 7, "ControlledShutdown", 0, 3, 3
    OFFSET_COMMIT = 8, "OffsetCommit", 0, 10, 8
    OFFSET_FETCH = 9, "OffsetFetch", 0, 10, 6
    FIND_COORDINATOR = 10, "FindCoordinator", 0, 6, 3
    JOIN_GROUP = 11, "JoinGroup", 0, 9, 6
    HEARTBEAT = 12, "Heartbeat", 0, 4, 4
    LEAVE_GROUP = 13, "LeaveGroup", 0, 5, 4
    SYNC_GROUP = 14, "SyncGroup", 0, 5, 4
    DESCRIBE_GROUPS = 15, "DescribeGroups", 0, 6, 5
    LIST_GROUPS = 16, "ListGroups", 0, 5, 3
    SASL_HANDSHAKE = 17, "SaslHandshake", 0, 1, NEVER
    API_VERSIONS = 18, "ApiVersions", 0, 5, 3
    CREATE_TOPICS = 19, "CreateTopics", 0, 7, 5
    DELETE_TOPICS = 20, "DeleteTopics", 0, 6, 4
    DELETE_RECORDS = 21, "DeleteRecords", 0, 2, 2
    INIT_PRODUCER_ID = 22, "InitProducerId", 0, 5, 2
    OFFSET_FOR_LEADER_EPOCH = 23, "OffsetForLeaderEpoch", 0, 4, 4
    ADD_PARTITIONS_TO_TXN = 24, "AddPartitionsToTxn", 0, 5, 3
    ADD_OFFSETS_TO_TXN = 25, "AddOffsetsToTxn", 0, 4, 3
    END_TXN = 26, "EndTxn", 0, 5, 3
    WRITE_TXN_MARKERS = 27, "WriteTxnMarkers", 0, 2, 1
    TXN_OFFSET_COMMIT = 28, "TxnOffsetCommit", 0, 6, 3
    DESCRIBE_ACLS = 29, "DescribeAcls", 0, 3, 2
    CREATE_ACLS = 30, "CreateAcls", 0, 3, 2
    DELETE_ACLS = 31, "DeleteAcls", 0, 3, 2
    DESCRIBE_CONFIGS = 32, "DescribeConfigs", 0, 4, 4
    ALTER_CONFIGS = 33, "AlterConfigs", 0, 2, 2
    ALTER_REPLICA_LOG_DIRS = 34, "AlterReplicaLogDirs", 0, 2, 2
    DESCRIBE_LOG_DIRS = 35, "DescribeLogDirs", 0, 5, 2
    SASL_AUTHENTICATE = 36, "SaslAuthenticate", 0, 2, 2
    CREATE_PARTITIONS = 37, "CreatePartitions", 0, 3, 2
    CREATE_DELEGATION_TOKEN = 38, "CreateDelegationToken", 0, 3, 2
    RENEW_DELEGATION_TOKEN = 39, "RenewDelegationToken", 0, 2, 2
    EXPIRE_DELEGATION_TOKEN = 40, "ExpireDelegationToken", 0, 2, 2
    DESCRIBE_DELEGATION_TOKEN = 41, "DescribeDelegationToken", 0, 3, 2
    DELETE_GROUPS = 42, "DeleteGroups", 0, 3, 2
    ELECT_LEADERS = 43, "ElectLeaders", 0, 2, 2
    INCREMENTAL_ALTER_CONFIGS = 44, "IncrementalAlterConfigs", 0, 1, 1
    ALTER_PARTITION_REASSIGNMENTS = 45, "AlterPartitionReassignments", 0, 1, 0
    LIST_PARTITION_REASSIGNMENTS = 46, "ListPartitionReassignments", 0, 0, 0
    OFFSET_DELETE = 47, "OffsetDelete", 0, 0, NEVER
    DESCRIBE_CLIENT_QUOTAS = 48, "DescribeClientQuotas", 0, 1, 1
    ALTER_CLIENT_QUOTAS = 49, "AlterClientQuotas", 0, 1, 1
    DESCRIBE_USER_SCRAM_CREDENTIALS = 50, "DescribeUserScramCredentials", 0, 0, 0
    ALTER_USER_SCRAM_CREDENTIALS = 51, "AlterUserScramCredentials", 0, 0, 0
    ALTER_PARTITION = 56, "AlterPartition", 0, 3, 0
    UPDATE_FEATURES = 57, "UpdateFeatures", 0, 2, 0
    ENVELOPE = 58, "Envelope", 0, 0, 0
    DESCRIBE_CLUSTER = 60, "DescribeCluster", 0, 2, 0
    DESCRIBE_PRODUCERS = 61, "DescribeProducers", 0, 0, 0
    DESCRIBE_TRANSACTIONS = 65, "DescribeTransactions", 0, 0, 0
    LIST_TRANSACTIONS = 66, "ListTransactions", 0, 2, 0
    ALLOCATE_PRODUCER_IDS = 67, "AllocateProducerIds", 0, 0, 0
    CONSUMER_GROUP_HEARTBEAT = 68, "ConsumerGroupHeartbeat", 0, 1, 0
    CONSUMER_GROUP_DESCRIBE = 69, "ConsumerGroupDescribe", 0, 1, 0
    GET_TELEMETRY_SUBSCRIPTIONS = 71, "GetTelemetrySubscriptions", 0, 0, 0
    PUSH_TELEMETRY = 72, "PushTelemetry", 0, 0, 0
    LIST_CLIENT_METRICS_RESOURCES = 74, "ListClientMetricsResources", 0, 1, 0
    DESCRIBE_TOPIC_PARTITIONS = 75, "DescribeTopicPartitions", 0, 0, 0
    SHARE_GROUP_HEARTBEAT = 76, "ShareGroupHeartbeat", 1, 1, 0
    SHARE_GROUP_DESCRIBE = 77, "ShareGroupDescribe", 1, 1, 0
    SHARE_FETCH = 78, "ShareFetch", 1, 2, 0
    SHARE_ACKNOWLEDGE = 79, "ShareAcknowledge", 1, 2, 0
    INITIALIZE_SHARE_GROUP_STATE = 83, "InitializeShareGroupState", 0, 0, 0
    READ_SHARE_GROUP_STATE = 84, "ReadShareGroupState", 0, 0, 0
    WRITE_SHARE_GROUP_STATE = 85, "WriteShareGroupState", 0, 1, 0
    DELETE_SHARE_GROUP_STATE = 86, "DeleteShareGroupState", 0, 0, 0
    READ_SHARE_GROUP_STATE_SUMMARY = 87, "ReadShareGroupStateSummary", 0, 1, 0
    DESCRIBE_SHARE_GROUP_OFFSETS = 90, "DescribeShareGroupOffsets", 0, 1, 0
    ALTER_SHARE_GROUP_OFFSETS = 91, "AlterShareGroupOffsets", 0, 0, 0
    DELETE_SHARE_GROUP_OFFSETS = 92, "DeleteShareGroupOffsets", 0, 0, 0


@dataclass(frozen=True)
class ApiSpec:
    """A row of the table."""

    key: ApiKey
    name: str
    min_version: int
    max_version: int
    flexible_version: int

    @cached_property
    def request(self) -> type[Request]:
        cls: type[Request] = getattr(self._module, f"{self.name}Request")
        return cls

    @cached_property
    def response(self) -> type[Response]:
        cls: type[Response] = getattr(self._module, f"{self.name}Response")
        return cls

    @cached_property
    def error_codes(self) -> ErrorCodes:
        """Lists the error codes in a response."""
        return _error_codes_of(self.name, self.response)

    @property
    def _module(self) -> object:
        return import_module(f"odradek.network.protocol.messages.{self.key.name.lower()}")

    def serves(self, version: int) -> bool:
        """Whether there is a layout for `version`."""
        return self.min_version <= version <= self.max_version

    def request_header_version(self, version: int) -> int:
        """2 with tagged fields, 1 without, 0 (no client id) only for ControlledShutdown version 0."""
        if version >= self.flexible_version:
            return 2
        return 0 if self.key is ApiKey.CONTROLLED_SHUTDOWN and version == 0 else 1


API: Final[dict[int, ApiSpec]] = {int(key): ApiSpec(key, *key.row) for key in ApiKey}
"""By API key."""

_ERROR_FIELDS: Final = ("error_code", "partition_error_code")
_Path = tuple[str, ...]
"""The lists on the way to the field, and the field."""

# Fields that are not counted, because they repeat another or belong to something that is counted as a whole.
_LEFT_OUT: Final[dict[str, set[_Path]]] = {
    "DeleteAcls": {("filter_results", "matching_acls", "error_code")},
    "DescribeUserScramCredentials": {("error_code",)},
    "Metadata": {("error_code",)},
}
# The field at the top counts only where this list is empty.
_INSTEAD_OF_TOP: Final = {
    "FindCoordinator": "coordinators",
    "OffsetFetch": "groups",
    "AddPartitionsToTxn": "results_by_topic_v3_and_below",
}
# An error at the top counts for every partition, whatever stands there.
_TOP_FOR_ALL: Final = frozenset({"LeaderAndIsr", "StopReplica"})


def _error_codes_of(api: str, response: type[Response]) -> ErrorCodes:
    """A function that lists the error codes of a response as Apache Kafka counts them in its metrics, NONE too.

    It takes every field `error_code` in the schema, except for a few APIs that have rules of their own. Every response
    passes through it, so it is compiled to a single expression whose loops are the interpreter's own.
    """
    env: dict[str, Any] = {"each": chain.from_iterable}
    parts = []
    for path in _paths(response):
        if path in _LEFT_OUT.get(api, set()):
            continue
        *lists, field = path
        if lists:
            parts.append(f"*{_mapped(field, _joined(lists, env), env)}")
        elif api in _INSTEAD_OF_TOP:
            parts.append(f"*(() if message.{_INSTEAD_OF_TOP[api]} else (message.{field},))")
        else:
            parts.append(f"message.{field}")
    codes = "()" if not parts else f"({', '.join(parts)},)" if len(parts) > 1 else _alone(parts[0])
    if api in _TOP_FOR_ALL:
        codes = f"(message.error_code,) * len({codes}) if message.error_code else {codes}"
    exec(compile(f"def error_codes(message):\n    return {codes}\n", f"<{response.__name__} error codes>", "exec"), env)
    found: ErrorCodes = env["error_codes"]
    return found


def _alone(part: str) -> str:
    return f"tuple({part[1:]})" if part.startswith("*") else f"({part},)"


def _joined(lists: Sequence[str], env: dict[str, Any]) -> str:
    """An expression for all elements of the innermost of lists within lists."""
    elements = f"message.{lists[0]}"
    for name in lists[1:]:
        elements = f"each({_mapped(name, elements, env)})"
    return elements


def _mapped(field: str, elements: str, env: dict[str, Any]) -> str:
    env[f"{field}_of"] = attrgetter(field)
    return f"map({field}_of, {elements})"


def _paths(struct: Any, before: _Path = ()) -> Iterator[_Path]:
    for field in struct.FIELDS:
        if field.name in _ERROR_FIELDS:
            yield (*before, field.name)
        inner: type[Struct] | None = field.element.struct if field.element is not None else None
        if inner is not None:
            yield from _paths(inner, (*before, field.name))
