"""A turn's OffsetCommit requests, on the event loop. The steps are in `broker.requests._offset_commit`.

A request is left to the handler pool only for its cost: it is large, it waits for ZooKeeper (version 0) or for its
group's lock, or its append may wait for the disk.
"""

from __future__ import annotations

from functools import partial
from operator import itemgetter
from typing import Final

from odradek.broker.internal_topic_names import OFFSETS_TOPIC, partition_for
from odradek.broker.requests._failures import fail_request
from odradek.broker.requests._offset_commit.storing import Commits
from odradek.broker.requests._offset_commit.wire import ParsedCommit, parse_commit
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.group_checks import _is_group_busy
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.requests.registry import Call
from odradek.broker.turns.calls import _by_directory, _may_wait, note_waiting, share_time
from odradek.log.partition.partition_log import PartitionLog
from odradek.network.server.request import Request

MAX_COMMIT_BYTES: Final = 1 << 13
"""Of a request that a processor runs itself: about 450 offsets, which take a millisecond."""
_MAX_WEIGHT: Final = 256 * MAX_COMMIT_BYTES
"""The limit of a request's size times the length of its group id, which each of its records repeats."""

_Taken = tuple[Request, ParsedCommit, int, PartitionLog | None]
"""With its partition of the offsets topic, and the log of that."""


class OffsetCommitGroups:
    """`handle` is the group handler of OffsetCommit."""

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker

    def handle(self, requests: list[Request]) -> list[Request]:
        broker = self._broker
        began_ns = requests[0].responder.now_ns() if broker.quotas.request.is_active else None
        partitions, log_of = broker.group_coordinator.owned.partitions, broker.replica_manager.partitions.log_of
        declined = []
        taken: list[_Taken] = []
        for request in requests:
            header = request.header
            if request.size > MAX_COMMIT_BYTES or header.api_version == 0:
                declined.append(request)
                continue
            try:
                parsed = parse_commit(request)
                group_id = parsed.committer.group_id
                partition = partition_for(group_id, partitions)
                log = log_of(OFFSETS_TOPIC, partition)
                if (
                    request.size * len(group_id) > _MAX_WEIGHT
                    or (log is not None and _may_wait(log.local.config))
                    or _is_group_busy(broker, group_id)
                ):
                    declined.append(request)
                else:
                    taken.append((request, parsed, partition, log))
            except Exception as error:
                fail_request(request, broker, error)
        if len(requests) > 1 and broker.replica_manager.disks.has_several:
            _by_directory(broker, taken, _directory_of, itemgetter(0), partial(self._commit, began_ns))
        else:
            self._commit(began_ns, taken)
        return declined

    def _commit(self, began_ns: int | None, parsed_requests: list[_Taken]) -> None:
        """`began_ns` is None without a request quota."""
        broker, make_call = self._broker, Call if began_ns is None else QuotaCall
        commits, taken = Commits(broker), []
        for request, parsed, partition, _ in parsed_requests:
            try:
                request.connection.api_key = request.header.api_key
                commits.add(make_call(request, None, broker), parsed, partition)
                taken.append(request)
            except Exception as error:
                fail_request(request, broker, error)
        commits.store()
        if began_ns is not None:
            share_time(taken, began_ns)
        elif commits.waiting:
            note_waiting(taken)
        commits.respond()
        if broker.action_queue.actions:
            broker.action_queue.run()


def _directory_of(taken: _Taken) -> str | None:
    return None if taken[3] is None else taken[3].parent_dir
