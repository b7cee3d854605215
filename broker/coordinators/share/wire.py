"""The five share state APIs as a table: how each carries a `Persister` method's arguments and result."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from odradek.broker.coordinators.share.persister import StateChange, StateSummary, StoredState
from odradek.broker.coordinators.share.records import from_structs, to_structs
from odradek.network.protocol.messages import delete_share_group_state as delete
from odradek.network.protocol.messages import initialize_share_group_state as initialize
from odradek.network.protocol.messages import read_share_group_state as read
from odradek.network.protocol.messages import read_share_group_state_summary as summary
from odradek.network.protocol.messages import write_share_group_state as write

Fields = dict[str, Any]


class StateApi(NamedTuple):
    """The wire format of one share state API.

    All five list partitions by topic for one group, and differ in the fields of a partition.
    """

    method: str
    """The name of the `Persister` method."""
    version: int
    """The version that this broker sends."""
    request: Callable[..., Any]
    request_topic: Callable[..., Any]
    request_partition: Callable[..., Any]
    response: Callable[..., Any]
    response_topic: Callable[..., Any]
    response_partition: Callable[..., Any]
    encode_arguments: Callable[..., Fields] = dict
    decode_arguments: Callable[[Any], tuple[Any, ...]] = lambda _: ()
    encode_result: Callable[[Any], Fields] = lambda _: {}
    decode_result: Callable[[Any], Any] = lambda _: None


def _encode_change(change: StateChange) -> Fields:
    return {
        "state_epoch": change.state_epoch,
        "leader_epoch": change.leader_epoch,
        "start_offset": change.start_offset,
        "delivery_complete_count": change.complete_count,
        "state_batches": to_structs(change.batches, write.StateBatch),
    }


def _decode_change(data: write.PartitionData) -> tuple[StateChange]:
    batches = from_structs(data.state_batches)
    return (StateChange(data.state_epoch, data.leader_epoch, data.start_offset, data.delivery_complete_count, batches),)


def _encode_state(state: StoredState) -> Fields:
    batches = to_structs(state.batches, read.StateBatch)
    return {"state_epoch": state.state_epoch, "start_offset": state.start_offset, "state_batches": batches}


def _decode_state(result: read.PartitionResult) -> StoredState:
    return StoredState(result.state_epoch, result.start_offset, from_structs(result.state_batches))


def _encode_summary(state: StateSummary) -> Fields:
    return {
        "state_epoch": state.state_epoch,
        "leader_epoch": state.leader_epoch,
        "start_offset": state.start_offset,
        "delivery_complete_count": state.complete_count,
    }


def _decode_summary(result: summary.PartitionResult) -> StateSummary:
    return StateSummary(result.state_epoch, result.leader_epoch, result.start_offset, result.delivery_complete_count)


INITIALIZE = StateApi(
    "initialize",
    0,
    initialize.InitializeShareGroupStateRequest,
    initialize.InitializeStateData,
    initialize.PartitionData,
    initialize.InitializeShareGroupStateResponse,
    initialize.InitializeStateResult,
    initialize.PartitionResult,
    encode_arguments=lambda state_epoch, start_offset: {"state_epoch": state_epoch, "start_offset": start_offset},
    decode_arguments=lambda data: (data.state_epoch, data.start_offset),
)
READ = StateApi(
    "read",
    0,
    read.ReadShareGroupStateRequest,
    read.ReadStateData,
    read.PartitionData,
    read.ReadShareGroupStateResponse,
    read.ReadStateResult,
    read.PartitionResult,
    encode_arguments=lambda leader_epoch: {"leader_epoch": leader_epoch},
    decode_arguments=lambda data: (data.leader_epoch,),
    encode_result=_encode_state,
    decode_result=_decode_state,
)
WRITE = StateApi(
    "write",
    1,
    write.WriteShareGroupStateRequest,
    write.WriteStateData,
    write.PartitionData,
    write.WriteShareGroupStateResponse,
    write.WriteStateResult,
    write.PartitionResult,
    encode_arguments=_encode_change,
    decode_arguments=_decode_change,
)
DELETE = StateApi(
    "delete",
    0,
    delete.DeleteShareGroupStateRequest,
    delete.DeleteStateData,
    delete.PartitionData,
    delete.DeleteShareGroupStateResponse,
    delete.DeleteStateResult,
    delete.PartitionResult,
)
SUMMARIZE = StateApi(
    "summarize",
    1,
    summary.ReadShareGroupStateSummaryRequest,
    summary.ReadStateSummaryData,
    summary.PartitionData,
    summary.ReadShareGroupStateSummaryResponse,
    summary.ReadStateSummaryResult,
    summary.PartitionResult,
    encode_result=_encode_summary,
    decode_result=_decode_summary,
)
