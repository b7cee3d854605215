"""The replicas themselves, compared with ZooKeeper: a broken rule shows here long before a client loses a record."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.log.topic_partition import TopicPartition
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.real.history import History
from tests.simulation.real.znodes import Znodes, partition_of

LOOK_MS = 50


class Replicas:
    """`check` looks now and then. It holds only while no broker loses flushed data and all elections are clean."""

    def __init__(self, cluster: Cluster, znodes: Znodes, history: History) -> None:
        self._cluster = cluster
        self._znodes = znodes
        self._history = history
        self._looked_ms = 0
        self._committed: dict[tuple[TopicPartition, bytes], tuple[int, int | None]] = {}
        """The highest high watermark of any leader, and the leader epoch of the record before it."""
        self._power_cuts: dict[tuple[int, TopicPartition], int] = {}
        """How many a broker had had when it was last seen outside the ISR. After a later one it may lack records."""

    def check(self) -> None:
        now = self._cluster.runtime.now_ms()
        if now - self._looked_ms < LOOK_MS:
            return
        self._looked_ms = now
        for tp, state, topic_id in self._partitions():
            held = {}
            for broker in self._cluster.brokers.values():
                if broker.id not in state.isr:
                    self._power_cuts[broker.id, tp] = broker.power_cuts
                if (replica := _replica(broker, tp, topic_id)) is not None:
                    held[broker.id] = replica
            self._check_isr(tp, state, topic_id, held)
            self._check_high_watermarks(tp, state, held)

    def _partitions(self) -> Iterator[tuple[TopicPartition, PartitionState, bytes]]:
        for path, state in self._znodes.states.items():
            tp = TopicPartition(*partition_of(path))
            yield tp, state, self._znodes.topic_ids[tp.topic][-1]

    def _check_isr(self, tp: TopicPartition, state: PartitionState, topic_id: bytes, held: dict[int, Any]) -> None:
        end, epoch = self._committed.get((tp, topic_id), (0, None))
        for replica in held.values():
            if replica.is_leader and replica.log.high_watermark > end:
                end, epoch = replica.log.high_watermark, _epoch_before(replica.log, replica.log.high_watermark)
        self._committed[tp, topic_id] = end, epoch
        for number in state.isr:
            if number not in held or self._cluster.brokers[number].power_cuts > self._power_cuts.get((number, tp), 0):
                continue
            log = held[number].log
            if log.log_end_offset < end or len({epoch, _epoch_before(log, end)} - {None}) > 1:
                self._history.broken(
                    Invariant.COMPLETE_ISR,
                    f"{tp} is committed up to {end} in epoch {epoch}, and {state}, but broker {number} ends at "
                    f"{log.log_end_offset} in epoch {log.latest_epoch}",
                )

    def _check_high_watermarks(self, tp: TopicPartition, state: PartitionState, held: dict[int, Any]) -> None:
        """A new leader may not know yet that what it has of earlier epochs is committed."""
        leader = held.get(state.leader)
        if leader is None or not leader.is_leader or leader.leader_epoch != state.leader_epoch:
            return
        limit = max(leader.log.high_watermark, leader.leader_epoch_start_offset)
        for number, replica in held.items():
            if replica.leader_epoch == state.leader_epoch and replica.log.high_watermark > limit:
                self._history.broken(
                    Invariant.REPLICAS_AGREE,
                    f"broker {number} shows {tp} up to {replica.log.high_watermark}, but at most {limit} is committed",
                )

    def unrest(self) -> str | None:
        """Where the controller or a replica does not know yet what ZooKeeper has; None if all do."""
        brokers = self._cluster.brokers
        controllers = (each.server.context.controller for each in brokers.values() if each.serving)
        active = [each.context for each in controllers if each.is_active]
        if len(active) != 1:
            return f"{len(active)} controllers are active"
        for tp, state, topic_id in self._partitions():
            known = active[0].leadership.get(tp)
            if known is None or (*_role(known), known.isr) != (*_role(state), state.isr):
                return f"{tp} is {state}, and the controller has {known}"
            for number in self._znodes.replicas(*tp):
                replica = _replica(brokers[number], tp, topic_id)
                role = replica and (replica.leader_id, replica.leader_epoch)
                if role != _role(state):
                    return f"{tp} is {state}, and broker {number} has the leader and epoch {role}"
        return None


def _replica(broker: SimBroker, tp: TopicPartition, topic_id: bytes) -> Any:
    """Its `Partition`, if that has a log of this topic and not of an earlier one with the same name."""
    found = broker.server.replica_manager.partitions.get(tp) if broker.serving else None
    return found if found is not None and found.log is not None and found.topic_id == topic_id else None


def _epoch_before(log: Any, offset: int) -> int | None:
    return log.leader_epoch_cache.epoch_at(offset - 1) if offset > log.log_start_offset else None


def _role(state: PartitionState) -> tuple[int, int]:
    return state.leader, state.leader_epoch
