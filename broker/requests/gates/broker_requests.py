"""Tells other brokers from clients, for the connections that are reserved for brokers."""

from __future__ import annotations

from typing import Any

from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.network.protocol.api import ApiKey

_ONLY_BROKERS_SEND = frozenset(
    {
        ApiKey.LEADER_AND_ISR,
        ApiKey.STOP_REPLICA,
        ApiKey.UPDATE_METADATA,
        ApiKey.CONTROLLED_SHUTDOWN,
        ApiKey.WRITE_TXN_MARKERS,
        ApiKey.ALTER_PARTITION,
        ApiKey.ALLOCATE_PRODUCER_IDS,
        ApiKey.INITIALIZE_SHARE_GROUP_STATE,
        ApiKey.READ_SHARE_GROUP_STATE,
        ApiKey.WRITE_SHARE_GROUP_STATE,
        ApiKey.DELETE_SHARE_GROUP_STATE,
        ApiKey.READ_SHARE_GROUP_STATE_SUMMARY,
    }
)


def is_from_broker(call: Call[Any]) -> bool:
    """Whether this is an inter-broker request from a principal that may act as a broker."""
    return _is_inter_broker(call.header.api_key, call.version, call.request) and may(
        call, Operation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME, explicit=False
    )


def _is_inter_broker(key: int, version: int, request: Any) -> bool:
    match key:
        case ApiKey.FETCH if version >= 15:
            return bool(request.replica_state.replica_id >= 0)
        case ApiKey.OFFSET_FOR_LEADER_EPOCH if version < 3:  # has no replica id
            return True
        case ApiKey.FETCH | ApiKey.LIST_OFFSETS | ApiKey.OFFSET_FOR_LEADER_EPOCH:
            return bool(request.replica_id >= 0)
        case ApiKey.ADD_PARTITIONS_TO_TXN:
            return version >= 4
    return key in _ONLY_BROKERS_SEND
