"""Keeps an empty or shortened log from replacing a partition's only copy, as on a disk that is not mounted.

The replica creates no log, opens none that is held (`log/management/incomplete_logs.py`), and neither leads nor
follows, under any controller. One that reads its report takes it out of the ISR, and leaves the partition without a
leader unless another has all its records. That ends with a start that finds the whole log, an unclean election,
`give_up`, or the topic's deletion.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence

from odradek.broker.cluster.metadata_cache import NO_LEADER, MetadataSnapshot
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.replica.events import OnlyCopyJudged
from odradek.broker.replication.replica.state import OnlyCopy
from odradek.controller.topic_names import TRANSACTION_TOPIC
from odradek.log.config import LogConfig
from odradek.log.management.manager import LogManager
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrPartitionState
from odradek.network.protocol.replica_tags import Doubt, Guidance, Lack, MissingCopy, carried
from odradek.reporting.plurals import counted, first_few

logger = logging.getLogger("broker.replication.health.only_copies")

_NAMED = 10


def judge(partition: Partition, state: LeaderAndIsrPartitionState, *, takes_reports: bool) -> OnlyCopy:
    """Decide whether a replica must do without a log, because its lost one may be the only copy.

    Returns `UNAFFECTED` if it need not. Call it once the replica has been told `state`.
    """
    replica, logs, me = partition.replica, partition.environment.log_manager, partition.environment.broker_id
    if replica.state.doubt is not Doubt.LOST or replica.state.only_copy is OnlyCopy.GIVEN_UP:
        return OnlyCopy.UNAFFECTED
    if logs.get_log(partition.topic_partition) is not None:
        return OnlyCopy.UNAFFECTED
    is_held = partition.topic_partition in logs.incomplete.held
    if logs.offline_log_dirs and replica.state.only_copy is OnlyCopy.UNAFFECTED and not is_held:
        return OnlyCopy.UNAFFECTED  # no log is created then either, and the controller hears of a storage error
    guidance, is_guarded = carried(state, Guidance) or Guidance(), replica.state.guidance.is_guarded
    if guidance.is_chosen or _may_start_empty(partition):
        return OnlyCopy.UNAFFECTED
    compared = set(state.replicas).difference(state.adding_replicas) if is_guarded else set()
    if compared.union(state.isr) == {me} and not guidance.has_eligible:
        return OnlyCopy.MISSING
    if not takes_reports:
        return OnlyCopy.MISSING if state.leader == me else OnlyCopy.UNAFFECTED
    is_compared = is_guarded and state.leader == NO_LEADER and me not in state.adding_replicas
    return OnlyCopy.UNDECIDED if is_compared or me in state.isr else OnlyCopy.UNAFFECTED


def _may_start_empty(partition: Partition) -> bool:
    """Whether the operator allows unclean elections for the topic.

    The transaction log's own `unclean.leader.election.enable` is set at its creation, and not by the operator.
    """
    logs, topic = partition.environment.log_manager, partition.topic_partition.topic
    overrides = {} if topic == TRANSACTION_TOPIC else logs.topic_overrides(topic)
    return LogConfig.from_mapping(overrides, logs.default_config).unclean_leader_election_enable


def go_on(partition: Partition, state: LeaderAndIsrPartitionState, topic_id: bytes) -> None:
    """Give an only replica that has lost records the log that is left, once `judge` allows that.

    Unless another replica leads, the log continues after the lost offsets. Raises `StorageError`.
    """
    logs = partition.environment.log_manager
    logs.loading.open_held(partition.topic_partition)
    if partition.replica.state.doubt is Doubt.LOST and state.leader in (logs.broker_id, NO_LEADER):
        partition.ensure_log(state, topic_id)
        log = partition.log
        assert log is not None
        logs.loading.skip_lost_end(log)
        logger.warning("%s: continuing at offset %d without its lost records", log.topic_partition, log.log_end_offset)


def describe(logs: LogManager, tp: TopicPartition) -> MissingCopy:
    """What is missing of a partition's only copy."""
    found = MissingCopy(topic=tp.topic, partition=tp.partition)
    if (held := logs.incomplete.held.get(tp)) is not None:
        config = LogConfig.from_mapping(logs.topic_overrides(tp.topic), logs.default_config)
        found.lack = Lack.JOURNAL if held.lacks_journal else Lack.END
        found.knows_end = config.syncs_by_default and not (held.lacks_journal or config.remote_storage_enable)
    return found


def announce(logs: LogManager, missing: Sequence[TopicPartition]) -> None:
    for lack in Lack:
        if found := [tp for tp in missing if describe(logs, tp).lack == lack]:
            named = f"{counted(len(found), 'partition')}: {first_few(found, _NAMED)}"
            logger.error("this broker %s", lack.describe(named))


def without_logs(partitions: Iterable[Partition], snapshot: MetadataSnapshot) -> list[Partition]:
    """The replicas whose log is missing or held, and that no other can stand in for, until they go on."""
    lost = {tp for tp, standing in snapshot.standings.items() if standing.is_lost}
    verdicts = ((each, each.replica.state.only_copy) for each in partitions)
    return [
        each
        for each, verdict in verdicts
        if verdict is not OnlyCopy.UNAFFECTED and (verdict is not OnlyCopy.UNDECIDED or each.topic_partition in lost)
    ]


def give_up(partitions: Iterable[Partition]) -> None:
    """Let these replicas go on at the next LeaderAndIsr request. Call it under the state change lock."""
    for each in (it for it in partitions if it.replica.state.only_copy is not OnlyCopy.UNAFFECTED):
        logger.warning("%s: its missing records are given up", each.topic_partition)
        each.replica.take(OnlyCopyJudged(OnlyCopy.GIVEN_UP))
