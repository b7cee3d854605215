"""Finds the replicas that have never had a log, because their broker has been absent since before their creation."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from odradek.controller.context import ControllerContext
from odradek.controller.states import PartitionReplica
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.controller_notes import ABSENT, delete_notes, take_over_notes, write_notes
from odradek.log.topic_partition import TopicPartition


def take_over_absences(context: ControllerContext, zk: ZkClient) -> None:
    """Continues the previous controller's notes. Call it before any broker is told of a partition."""
    wanted = () if context.is_from_backup else set(map(str, context.by_broker.keys() - context.brokers.keys()))
    notes = take_over_notes(zk, ABSENT, wanted, context.epoch, context.epoch_zk_version)
    context.absent_since = {int(name): stat.czxid for name, stat in notes.items()}
    note_absences(context, zk, (each for each in context.all_partitions() if each not in context.leadership))


def note_absences(context: ControllerContext, zk: ZkClient, partitions: Iterable[TopicPartition]) -> None:
    """Notes which brokers of new partitions are absent. Call it before their states are created."""
    brokers = {broker for each in partitions for broker in context.replicas(each)}
    if unnoted := sorted(brokers - context.brokers.keys() - context.absent_since.keys()):
        notes = write_notes(zk, ABSENT, map(str, unnoted), context.epoch, context.epoch_zk_version)
        context.absent_since |= {int(name): stat.czxid for name, stat in notes.items()}


def end_absences(context: ControllerContext, zk: ZkClient, brokers: Collection[int]) -> None:
    """Deletes the notes of these brokers. Call it before they are told of a partition."""
    noted = [each for each in brokers if context.absent_since.pop(each, None) is not None]
    delete_notes(zk, ABSENT, map(str, noted), context.epoch_zk_version)


def untold_among(
    context: ControllerContext, zk: ZkClient, replicas: Iterable[PartitionReplica]
) -> set[PartitionReplica]:
    """The replicas whose broker is absent, and has never been told of the partition."""
    noted = [each for each in replicas if each.replica in context.absent_since]
    states = zip(noted, zk.read_all([paths.partition_state(each.partition) for each in noted]), strict=True)
    return {each for each, state in states if state is None or state[1].czxid > context.absent_since[each.replica]}
