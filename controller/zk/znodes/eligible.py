"""The child `eligible` of a partition's state znode, which Kafka does not have, and the writes that change both."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from odradek.controller.zk.ops import Create, Delete, Multi, SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import (
    Eligibility,
    PartitionState,
    PayloadError,
    checked_int,
    checked_ints,
    encode_object,
    encode_partition_state,
    parse_object,
)
from odradek.log.topic_partition import TopicPartition
from odradek.platform.interning import interned


def eligibility_path(partition: TopicPartition) -> str:
    """Return the path of a partition's `eligible` znode.

    As a child of the state it shows in that znode's stat, and every controller deletes it.
    """
    return f"{paths.partition_state(partition)}/eligible"


def once_written(state: PartitionState) -> PartitionState:
    """What is read after `state`, whose partition epoch is the expected znode version, has been written."""
    eligibility = state.eligibility
    if eligibility.is_stored == eligibility.is_empty:
        eligibility = replace(eligibility, is_stored=not eligibility.is_empty)
    content = state.leader, state.leader_epoch, state.isr, state.controller_epoch, state.recovery_state
    return interned(PartitionState(*content, state.partition_epoch + 1, eligibility))


def state_write(partition: TopicPartition, state: PartitionState) -> SetData | Multi:
    """Return the request that writes a partition's state and its eligible replicas in one transaction."""
    write = SetData(paths.partition_state(partition), encode_partition_state(state), state.partition_epoch)
    eligibility = state.eligibility
    if eligibility.is_empty:
        return Multi((write, Delete(eligibility_path(partition)))) if eligibility.is_stored else write
    store = SetData if eligibility.is_stored else Create
    return Multi((write, store(eligibility_path(partition), encode_eligibility(once_written(state)))))


def encode_eligibility(state: PartitionState) -> bytes:
    """Encode the `eligible` znode for a state as it is stored.

    The epochs make it void once a controller that does not know it writes the state.
    """
    return encode_object(
        {
            "version": 1,
            "leader_epoch": state.leader_epoch,
            "partition_epoch": state.partition_epoch,
            "eligible": list(state.eligibility.replicas),
            "unclean_epoch": state.eligibility.unclean_epoch,
            **({"restored": True} if state.eligibility.is_restored else {}),
            **({"declared": True} if state.eligibility.is_declared else {}),
            **({"forked_epoch": state.eligibility.forked_epoch} if state.eligibility.forked_epoch >= 0 else {}),
            **({"deleted": list(state.eligibility.deleted)} if state.eligibility.deleted else {}),
        }
    )


def decode_eligibility(data: bytes | None, state: PartitionState) -> Eligibility:
    """Decode the `eligible` znode of a state.

    The result is empty if the znode is void or cannot be read, which only makes an election wait for more replicas.
    """
    value, what = parse_object(data) or {}, "eligible replicas"
    if (value.get("leader_epoch"), value.get("partition_epoch")) == (state.leader_epoch, state.partition_epoch):
        with suppress(PayloadError):
            eligible = tuple(checked_ints(value.get("eligible"), what))
            unclean_epoch = checked_int(value.get("unclean_epoch"), what)
            deleted = tuple(checked_ints(value.get("deleted", []), what))
            return Eligibility(
                eligible,
                unclean_epoch,
                is_stored=True,
                is_restored=value.get("restored") is True,
                is_declared=value.get("declared") is True,
                forked_epoch=checked_int(value.get("forked_epoch", -1), what),
                deleted=deleted if len(deleted) == 2 else (),
            )
    return Eligibility(is_stored=True)
