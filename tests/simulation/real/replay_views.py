"""The stored state of each coordinator as plain values, from its memory and from a replay by the product's loader.

Each comparison yields entries that must be equal, and a text for anything that can be compared only later.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields
from typing import Any, NamedTuple

from odradek.broker.coordinators.groups import loader
from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.classic.states import GroupState
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.group import GroupBase
from odradek.broker.coordinators.groups.group_offsets import GroupOffsets
from odradek.broker.coordinators.groups.offsets.topic_ids import _DELETED
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.groups.share.group import INITIAL_EPOCH, ShareGroup
from odradek.broker.coordinators.share.shard import Shard
from odradek.broker.coordinators.transactions import records as transaction_records
from odradek.broker.coordinators.transactions.state import NO_PRODUCER_EPOCH, PREPARED
from odradek.broker.coordinators.transactions.state_manager import TransactionStateManager
from tests.simulation.real.appends import PartitionAppends


class Entry(NamedTuple):
    kind: str
    name: object
    memory: object
    replay: object


Entries = Iterator[Entry | str]

# -- groups ------------------------------------------------------------------------------------------------------------


def compare_groups(context: Any, partition: int, memory: Any, log: Any, appends: PartitionAppends) -> Entries:
    batches = list(log.read())
    replay = loader.load(batches, context.clock).groups
    markers = {batch.producer_id: batch.base_offset for batch in batches if batch.is_control}
    stores_ids = context.group_coordinator.consumer.config.has_kafka4()
    for name in sorted(memory.keys() | replay.keys()):
        running, loaded = memory.get(name), replay.get(name)
        yield from _compare_group(name, running, loaded, appends)
        offsets = (each.offsets if isinstance(each, GroupBase) else GroupOffsets(name) for each in (running, loaded))
        yield from _compare_offsets(name, *offsets, markers, appends, stores_ids)


def _compare_group(name: str, running: Any, loaded: Any, appends: PartitionAppends) -> Entries:
    if isinstance(running, ClassicGroup):
        if appends.is_in_doubt(keys.classic_group(name)):
            return
        if running.is_in(GroupState.PREPARING_REBALANCE, GroupState.COMPLETING_REBALANCE):
            # A generation is stored when its rebalance ends.
            stored = _view(loaded)
            is_earlier = stored is None or (stored["type"] == "classic" and stored["epoch"] <= running.generation_id)
            yield Entry("rebalancing group", name, "a later generation", "a later generation" if is_earlier else stored)
            return
    if isinstance(running, ConsumerGroup) and not running.epoch and running.classic_record_stands:
        if appends.is_value_in_doubt(keys.classic_group(name)):  # the record that said that its last member had left
            return
        yield Entry("replaced group", name, "no members", "no members" if loaded is None or loaded.is_empty else loaded)
        return
    yield Entry(f"{(running or loaded).type.value} group", name, _view(running), _view(loaded))


def _view(group: Any) -> dict[str, Any] | None:
    """None for a group without a record of its own."""
    if isinstance(group, ClassicGroup):
        return _classic_view(group) if group.generation_id else None
    if isinstance(group, ConsumerGroup) and group.epoch:
        return _epoch_view(group, ("topics", "static_members", "regexes", "owners"))
    if isinstance(group, ShareGroup) and (group.epoch != INITIAL_EPOCH or group.ledger.topics):
        return _epoch_view(group, ("metadata_hash", "target_timestamp", "ledger"))
    return None


def _classic_view(group: ClassicGroup) -> dict[str, Any]:
    view = {
        "type": "classic",
        "epoch": group.generation_id,
        "protocol": (group.protocol_type, group.protocol_name),
        "leader": group.leader_id,
        "static_members": group.static_members,
    }
    for member in group:
        view[f"member {member.member_id}"] = (
            member.group_instance_id,
            member.client_id,
            member.client_host,
            member.rebalance_timeout_ms,
            member.session_timeout_ms,
            bytes(member.metadata(group.protocol_name)),
            bytes(member.assignment),
        )
    return view


def _epoch_view(group: Any, more: tuple[str, ...]) -> dict[str, Any]:
    view = {"type": group.type.value} | {name: getattr(group, name) for name in ("epoch", "target_epoch", *more)}
    for member_id, member in group.members.items():
        current = group.current(member_id)
        view[f"member {member_id}"] = member
        view[f"target of {member_id}"] = group.target(member_id)
        view[f"assignment of {member_id}"] = current
        view[f"assignment epochs of {member_id}"] = {each: max(current.assigned_at(each), 0) for each in current.held}
    return view


def _compare_offsets(
    name: str,
    running: GroupOffsets,
    loaded: GroupOffsets,
    markers: dict[int, int],
    appends: PartitionAppends,
    stores_ids: bool,
) -> Entries:
    """`markers` has the offset of each producer's last marker. Memory follows a marker once that is replicated."""
    undecided = {
        partition
        for producer_id, offsets in running.pending_txn.items()
        for partition, commit in offsets.items()
        if commit.batch_offset < markers.get(producer_id, 0)
    }
    if undecided:
        yield f"group {name} awaits an append or the end of a transaction for {sorted(undecided)}"
    committed = dict(running.committed)
    for partition, commit in running.unconfirmed.items():
        committed[partition] = max(commit, committed.get(partition, commit), key=lambda each: each.batch_offset)
    tables = [("offset", committed, loaded.committed)]
    for producer_id in sorted(running.pending_txn.keys() | loaded.pending_txn.keys()):
        tables.append(("pending offset", *(each.pending_txn.get(producer_id, {}) for each in (running, loaded))))
    for kind, held, stored in tables:
        for partition in sorted((held.keys() | stored.keys()) - undecided):
            if appends.unfinished[keys.offset(name, partition)]:
                continue
            memory, replay = (each[partition].value if partition in each else None for each in (held, stored))
            if memory and replay and (not stores_ids or memory.topic_id == _DELETED):
                memory = memory._replace(topic_id=replay.topic_id)
            yield Entry(kind, f"of group {name} for {partition}", memory, replay)


# -- transactions ------------------------------------------------------------------------------------------------------

_NOT_STORED = (
    "last_producer_epoch",
    "pending_state",
    "failed_epoch_fence",
    "last_end",
    "loaded",
    "asked_again_ns",
    "lock",
)


def compare_transactions(context: Any, partition: int, memory: Any, log: Any, appends: PartitionAppends) -> Entries:
    store = context.txn_coordinator.store
    fresh = TransactionStateManager(log, store.partitions, context.clock, store._config)
    fresh.begin_load(partition, 0)
    fresh.load(partition, 0)
    replay = {each.transactional_id: each for _, each in fresh.all_ids()}
    for name in sorted(memory.keys() | replay.keys()):
        if appends.is_in_doubt(transaction_records.encode_key(name)):
            continue
        running, loaded = _transaction_view(memory.get(name)), _transaction_view(replay.get(name))
        if running and loaded and running["state"] in PREPARED and running["partitions"] <= loaded["partitions"]:
            running["partitions"] = loaded["partitions"]  # memory drops each partition that has its marker
        yield Entry("transaction", name, running, loaded)


def _transaction_view(metadata: Any) -> dict[str, Any] | None:
    if metadata is None or metadata.producer_epoch == NO_PRODUCER_EPOCH:
        return None
    return {each.name: getattr(metadata, each.name) for each in fields(metadata) if each.name not in _NOT_STORED}


# -- share state -------------------------------------------------------------------------------------------------------


def compare_share_state(context: Any, partition: int, memory: Shard, log: Any, appends: PartitionAppends) -> Entries:
    if memory.lock.locked() or not memory.is_open:
        yield "the shard is in use or closed"
        return
    fresh = Shard(log, memory._config, context.clock)
    fresh.load()
    for key in sorted(memory.entries.keys() | fresh.entries.keys()):
        yield Entry("share partition", key, _share_view(memory.entries.get(key)), _share_view(fresh.entries.get(key)))


def _share_view(entry: Any) -> dict[str, Any] | None:
    """Without the highest leader epoch, which pruning removes from the log once the state is initialized again."""
    if entry is None:
        return None
    places = {name: getattr(entry, name) for name in ("snapshot_offset", "last_offset", "updates")}
    return entry.state._asdict() | {"batches": list(entry.state.batches)} | places
