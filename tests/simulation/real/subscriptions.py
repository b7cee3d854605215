"""Before each read of a reader, every subscription that it will leave out is compared with a fresh read."""

from __future__ import annotations

from odradek.broker.replication.leader.partition_reads import read_records
from odradek.broker.requests.fetch.readers import ClientReader
from odradek.broker.requests.fetch.subscriptions import Reader
from odradek.log.errors import LogError
from odradek.network.protocol.errors import ApiError
from tests.simulation.invariants import Invariant


def _reported(result):
    return result.basis, result.high_watermark, result.last_stable_offset, result.log_start_offset


class Subscriptions:
    """Changes nothing. The broker would catch an exception, so `check` reports what was found."""

    def __init__(self, cluster, history):
        self._history, self._stale = history, []
        read, go_on = Reader._read, Reader._go_on

        def audited_read(reader, is_first):
            if isinstance(reader, ClientReader):
                self._stale += filter(None, (_fault_of(reader, each) for each in reader.all_wanted()))
            read(reader, is_first)

        def noted(reader, subscriptions, is_first, stirs, results):
            last = vars(reader).setdefault("last_reported", {})
            last.update({each: _reported(result) for each, (_, result) in zip(subscriptions, results, strict=True)})
            go_on(reader, subscriptions, is_first, stirs, results)

        cluster.patch(Reader, "_read", audited_read)
        cluster.patch(Reader, "_go_on", noted)

    def check(self):
        if self._stale:
            self._history.broken(Invariant.SUBSCRIPTIONS, self._stale[0])


def _fault_of(reader, subscription):
    """A change that is under way has yet to be announced, so a partition whose locks are taken is left out."""
    if subscription.entry is None or subscription in reader.marked:
        return None
    (tp, data), last = subscription.entry, reader.last_reported[subscription]
    partition, params = last[0], reader.params
    if partition.lock.holder() or (partition.log is not None and partition.log.lock.holder()):
        return None
    try:
        fresh = _reported(read_records(reader.manager.partitions.get_or_raise(tp), params, data, 0, False, 0, False))
    except (ApiError, LogError) as error:
        fresh = error
    if subscription in reader.marked:
        return None
    if fresh != last:
        return f"{tp} is not marked for replica {params.replica_id}, which has seen {last}; a read finds {fresh}"
    if subscription not in partition.changes.of_end and subscription not in partition.changes.of_committed:
        return f"{tp} is neither marked nor watched for replica {params.replica_id}"
    replica = partition.remote_replicas.get(params.replica_id)
    if replica is not None and (replica.log_end_offset, replica.rest) != (data.fetch_offset, subscription):
        return f"the leader of {tp} does not know that follower {params.replica_id} rests at {data.fetch_offset}"
    return None
