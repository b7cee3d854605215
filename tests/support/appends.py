"""A leader's appends to a log or a partition, made with a `Run` as the broker makes them."""

from collections.abc import Iterable
from typing import Any

from odradek.log.partition.leader_appends import LogAppendInfo, Run
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.entry import VerificationGuard
from odradek.log.records.append_types import AppendOrigin, refused
from odradek.log.records.budget import Budget
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.validation.batch_checks import check_batch


def checked(log: PartitionLog, records: Any, origin: AppendOrigin = AppendOrigin.CLIENT) -> CheckedBatch:
    try:
        return check_batch(records, origin, log.config, Budget(log.env.clock.wall_ms(), log.env.clock.monotonic_ns))
    except Exception as error:
        return refused(records, error)


def append_run(
    log: PartitionLog,
    batches: Iterable[Any],
    leader_epoch: int,
    origin: AppendOrigin = AppendOrigin.CLIENT,
    guards: Iterable[VerificationGuard | None] = (),
    transaction_versions: Iterable[int] = (),
) -> Run:
    """Append batches together. The senders of the returned run are their indexes, and errors are not raised."""
    run = Run(origin, lambda _: False)
    run.guards, run.transaction_versions = dict(enumerate(guards)), dict(enumerate(transaction_versions))
    run.batches = {number: checked(log, records, origin) for number, records in enumerate(batches)}
    log.append_as_leader(run, run.batches, leader_epoch)
    if log.is_flush_due():
        log.flush()
    return run


def append_as_leader(
    log: PartitionLog,
    records: Any,
    leader_epoch: int,
    origin: AppendOrigin = AppendOrigin.CLIENT,
    verification_guard: VerificationGuard | None = None,
    transaction_version: int = 0,
) -> LogAppendInfo:
    """Append one batch, and return its `LogAppendInfo` or raise its error."""
    run = append_run(log, [records], leader_epoch, origin, [verification_guard], [transaction_version])
    return run.info(0, leader_epoch)


def append_to_partition(partition, records, origin=AppendOrigin.CLIENT, acks=1):
    """Append one batch, or raise its error. Returns whether the high watermark moved."""
    run = Run(origin, lambda _: acks == -1)
    run.batches[0] = checked(partition._led_log(), records, origin)
    moved = partition.append_run(run)
    run.info(0)
    return moved
