"""Who joins the ISR and who leaves it: what a leader notes of its followers, proposes, and makes of the answers.

`machine.TABLE` decides; here is what its effects do beyond the state. State is changed under the partition's lock;
proposals are submitted and purgatories checked after it is released.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import partial

from odradek.broker.replication.availability import allowed_lag_ms, when_free
from odradek.broker.replication.isr.machine import IsrEffect, IsrEvent, event_of
from odradek.broker.replication.isr.remote_replica import RemoteReplica
from odradek.broker.replication.isr.state import IsrState, LeaderAndIsr, LeaderRecoveryState, PendingExpandIsr
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.replica import events
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.start.events import FollowersFetched
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

logger = logging.getLogger("broker.replication.leader.isr_changes")


def update_follower(
    partition: Partition,
    replica: RemoteReplica,
    fetch_offset: LogOffsetMetadata,
    log_start_offset: int,
    fetch_time_ms: int,
    leader_end_offset: int,
    broker_epoch: int,
    read_from: PartitionLog | None = None,
    to_check: list[TopicPartition] | None = None,
) -> None:
    """Note a follower's fetch and draw every conclusion from it: low watermark, ISR expansion, high watermark.

    `read_from` is the log that `fetch_offset` has its place in. If a watermark moves, the purgatories are checked, or
    the partition is added to `to_check` for the caller to do so.
    """
    with partition.lock:
        if partition.remote_replicas.get(replica.broker_id) is not replica:
            return  # the role changed since the read
        if read_from is not partition.log:
            fetch_offset = LogOffsetMetadata(fetch_offset.message_offset)
        # The low watermark depends on a follower's log start offset only.
        watches_low_watermark = (
            log_start_offset != replica.log_start_offset and partition.environment.delayed.num_delete_records > 0
        )
        old_low = partition.low_watermark() if watches_low_watermark else -1
        if fetch_offset.message_offset < (old_end := replica.log_end_offset):
            replica.end_rest(partition.topic_partition)  # the follower may have another session, which rests
        replica.update_fetch_state(fetch_offset, log_start_offset, fetch_time_ms, leader_end_offset, broker_epoch)
        moved = watches_low_watermark and partition.low_watermark() > old_low
        expand = None
        if replica.broker_id not in partition.isr_state.isr and _may_join(partition, replica):
            isr = (*partition.isr_state.isr, replica.broker_id)
            expand = propose(partition, IsrEvent.CAUGHT_UP, isr, joins=(replica.broker_id, broker_epoch))
        if old_end != replica.log_end_offset and partition.maybe_advance_high_watermark():
            moved = True
    if expand is not None:
        _submit(partition, expand)
    if moved and to_check is not None:
        to_check.append(partition.topic_partition)
    elif moved:
        partition.environment.delayed.check_all(partition.topic_partition)


def _may_join(partition: Partition, replica: RemoteReplica) -> bool:
    """Whether it is wanted, and has all that is committed and all from before this leader epoch."""
    log = partition.leader_log()
    if log is None or partition.leader_epoch_start_offset is None or replica.is_paused:
        return False
    if replica.log_end_offset < max(log.high_watermark, partition.leader_epoch_start_offset):
        return False
    return partition.environment.may_join_isr(partition, replica.broker_id)


def maybe_shrink_isr(partition: Partition, also: Iterable[int] = ()) -> None:
    """Propose to drop the members that have not been caught up for `replica.lag.time.max.ms`, and those in `also`."""
    with partition.lock:
        log = partition.leader_log()
        if log is None:
            return
        isr = partition.isr_state.isr
        out_of_sync = _out_of_sync(partition, log) | set(also).intersection(isr)
        if not out_of_sync:
            return
        pending = propose(partition, IsrEvent.LAGGED, tuple(member for member in isr if member not in out_of_sync))
        if pending is None:
            return
        logger.info(
            "%s: shrinking ISR %s by removing %s; log end offset %d, high watermark %d, follower end offsets %s",
            partition.topic_partition, list(isr), sorted(out_of_sync), log.log_end_offset, log.high_watermark,
            {id_: replica.log_end_offset for id_, replica in partition.remote_replicas.items()},
        )  # fmt: skip
    _submit(partition, pending)


def release_eligible(partition: Partition) -> None:
    """With enough replicas in sync, propose the same ISR: the controller then drops the eligible leader replicas.

    That happens after `min.insync.replicas` was lowered, or under a new controller that did not know it yet.
    """
    if not partition.replica.state.has_eligible:
        return
    with partition.lock:
        if partition.leader_log() is None or partition.is_under_min_isr:
            return
        pending = propose(partition, IsrEvent.LAGGED, partition.isr_state.isr)
    if pending is not None:
        _submit(partition, pending)


def check_front(partition: Partition) -> None:
    """A leader whose log start is not recorded yields to an ISR member that has earlier records."""
    log = partition.leader_log()
    if log is None or log.deleted_below == log.log_start_offset:
        return
    with partition.lock:
        own, followers = partition.replica.state, partition.remote_replicas
        log.offsets.change_start(FollowersFetched(tuple(each.log_start_offset for each in followers.values())))
        members = (each for broker, each in followers.items() if broker in partition.isr_state.isr)
        start = min((each.log_start_offset for each in members if each.log_start_offset >= 0), default=None)
        if start is None or partition.leader_log() is not log:
            return
        log.offsets.lower_unrecorded_start(start)
        if not log.start.lacking(start) or not own.guidance.is_guarded:
            return
        partition.replica.take(events.LostRecords())
    logger.error(
        "%s: the records from offset %d to %d are missing here; resigning as leader",
        partition.topic_partition, start, log.log_start_offset - 1,
    )  # fmt: skip
    partition.environment.report(partition)


def _out_of_sync(partition: Partition, log: PartitionLog) -> set[int]:
    environment = partition.environment
    if (lag_ms := allowed_lag_ms(log, environment.lag_time_max_ms)) is None:
        return set()
    now = environment.clock.wall_ms()
    end = log.log_end_offset
    out = set()
    for member in partition.isr_state.isr:
        if member == environment.broker_id:
            continue
        replica = partition.remote_replicas.get(member)
        if replica is None or not replica.is_caught_up(end, now, lag_ms):
            out.add(member)
    return out


def propose(
    partition: Partition, event: IsrEvent, isr: tuple[int, ...], joins: tuple[int, int] | None = None
) -> IsrState | None:
    """Begin an ISR change, and return what is to be submitted now. Call it under the partition's lock.

    Returns None if another change is in flight, or if the log's directory has failed: the followers then lag because of
    this broker, and are the ones that have the records.

    Only a leader proposes, and it takes in nobody that has no replica here. What the controller has told is not
    asserted: a member without replica may come from it, and be dropped.
    """
    local, name = partition.environment.broker_id, partition.topic_partition
    assert partition.is_leader, f"{name}: {isr} was proposed by a broker that is not the leader"
    new = set(isr).difference(partition.isr_state.isr)
    assert new <= set(partition.assignment), f"{name}: {isr} has members with no replica here"
    assert local in isr, f"{name}: {isr} does not include the leader"
    log = partition.log
    # A leader whose directory has failed must keep the followers in the ISR, since one of them will take over.
    if log is None or log.access.has_failed:
        return None
    own = partition.replica.state
    min_isr = log.config.min_insync_replicas if own.guidance.is_guarded or own.has_eligible else None
    proposal = LeaderAndIsr(
        local, partition.leader_epoch, isr, LeaderRecoveryState.RECOVERED, partition.partition_epoch, joins, min_isr
    )
    return None if partition.take(event, proposal) is IsrEffect.NOTHING else partition.isr_state


def _submit(partition: Partition, pending: IsrState) -> None:
    proposal = pending.proposal
    assert proposal is not None
    partition.environment.alter_partition.submit(
        partition.topic_partition,
        partition.topic_id,
        proposal,
        lambda answer: when_free(partition, partial(_on_answer, partition, pending, answer)),
    )


def _on_answer(partition: Partition, pending: IsrState, answer: LeaderAndIsr | ErrorCode) -> None:
    with partition.lock:
        if partition.isr_state is pending:
            event = event_of(answer, partition.leader_epoch, partition.partition_epoch)
        else:
            event = IsrEvent.LATE
        effect = partition.take(event, answer if isinstance(answer, LeaderAndIsr) else None)
        EFFECTS[effect](partition, pending, answer)
    if effect is IsrEffect.ASK_AGAIN:
        _submit(partition, pending)
    elif effect is not IsrEffect.NOTHING:
        # A member that was dropped or refused is waited for no longer, and the others may have everything already.
        partition.recheck_high_watermark()
    if effect is IsrEffect.COMMIT and partition.isr_state.isr != pending.isr:
        release_eligible(partition)
        check_front(partition)


# -- what an answer leads to beyond the state, under the partition's lock ----------------------------------------------


def _ignore(partition: Partition, _: IsrState, answer: LeaderAndIsr | ErrorCode) -> None:
    logger.debug("%s: ignoring a late AlterPartition answer %s", partition.topic_partition, answer)


def _commit(partition: Partition, pending: IsrState, answer: LeaderAndIsr | ErrorCode) -> None:
    assert isinstance(answer, LeaderAndIsr)
    partition.partition_epoch = answer.partition_epoch
    partition.replica.take(events.IsrCommitted(answer.has_eligible))
    meters = partition.environment.isr_meters
    if len(answer.isr) != len(pending.isr):
        (meters.expands if isinstance(pending, PendingExpandIsr) else meters.shrinks).mark()
    logger.info(
        "%s: ISR is %s, partition epoch %d", partition.topic_partition, list(answer.isr), answer.partition_epoch
    )


def _failed(level: int, then: str) -> Callable[[Partition, IsrState, LeaderAndIsr | ErrorCode], None]:
    def note(partition: Partition, pending: IsrState, answer: LeaderAndIsr | ErrorCode) -> None:
        partition.environment.isr_meters.failed.mark()
        what = answer.name if isinstance(answer, ErrorCode) else answer
        logger.log(level, "%s: %r got %s; %s", partition.topic_partition, pending, what, then)

    return note


EFFECTS = {
    IsrEffect.NOTHING: _ignore,
    IsrEffect.COMMIT: _commit,
    IsrEffect.REVERT: _failed(logging.INFO, "the ISR is unchanged"),
    IsrEffect.KEEP: _failed(logging.INFO, "waiting for the controller"),
    IsrEffect.ASK_AGAIN: _failed(logging.INFO, "trying again"),
}
