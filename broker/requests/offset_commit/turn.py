"""A turn's OffsetCommit requests, on the event loop. The steps are in the modules beside this one.

A request is left to the handler pool only for its cost: it is large, or it waits for ZooKeeper (version 0) or for
its group's lock.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from operator import itemgetter
from typing import Final, NamedTuple

from odradek.broker.internal_topic_names import partition_for
from odradek.broker.requests.checks.groups import is_busy
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.holds.coordinators import load_of_groups
from odradek.broker.requests.offset_commit.decisions import Decision, Decisions
from odradek.broker.requests.offset_commit.storing import Commits
from odradek.broker.requests.offset_commit.wire import ParsedCommit, parse_commit
from odradek.broker.requests.quota_call import QuotaCall, is_limited
from odradek.broker.requests.read_ahead import Terms, has_more
from odradek.broker.requests.registry import Call
from odradek.broker.requests.turns import by_directory, note_waiting, share_time
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.partition.partition_log import PartitionLog
from odradek.network.server.requests.request import Request

MAX_COMMIT_BYTES: Final = 1 << 13
"""Of a request that a processor runs itself: about 450 offsets, which take a millisecond."""
_MAX_WEIGHT: Final = 256 * MAX_COMMIT_BYTES
"""The limit of a request's size times the length of its group id, which each of its records repeats."""
_KEPT_PER_BYTE: Final = 48
"""An estimate of what a waiting commit occupies for each byte of its request."""
_MIN_OFFSET_BYTES: Final = 14
"""An offset takes at least this much of a request, and its record repeats the group id."""
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor


class _Taken(NamedTuple):
    request: Request
    commit: ParsedCommit | Decision
    offsets: Sequence[int] | None
    """A decision lacks them."""
    partition: int
    """This and `log` are of the offsets topic."""
    log: PartitionLog | None


class OffsetCommitGroups:
    """`handle` is the group handler of OffsetCommit."""

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker
        self._decisions: Decisions | None = None
        """Lock-free: replaced as a whole."""

    def handle(self, requests: list[Request]) -> list[Request]:
        broker, authorizer = self._broker, self._broker.authorizer
        began_ns = requests[0].responder.now_ns() if broker.quotas.request.is_active else None
        decisions = self._decisions = self._decisions.current() if self._decisions else Decisions(broker)
        served, log_of = broker.group_coordinator.owned.served, broker.replica_manager.partitions.log_of
        declined = []
        taken: list[_Taken] = []
        commit: ParsedCommit | Decision | None
        for request in requests:
            try:
                commit = decisions.by_connection.get(request.connection)
                offsets = None if commit is None else commit.offsets_in(request)
                if commit and offsets and (authorizer.allows_everything or decisions.is_allowed(request, commit)):
                    partition = commit.partition
                elif commit := _parse_small(request):
                    offsets, partition = None, partition_for(commit.committer.group_id, decisions.partitions)
                else:
                    declined.append(request)
                    continue
                log, group = log_of(OFFSETS_TOPIC, partition), served(partition, commit.committer.group_id)
                must_wait = load_of_groups(broker, partition) if group is None else is_busy(group)
                if must_wait:
                    declined.append(request)
                else:
                    taken.append(_new(_Taken, (request, commit, offsets, partition, log)))
            except Exception as error:
                fail_request(request, broker, error)
        if any(map(has_more, taken)) and not broker.replica_manager.disks.has_several:
            broker.read_ahead.gather(taken, partial(_terms_of, broker), partial(_of_same_group, decisions))
        if len(requests) > 1 and broker.replica_manager.disks.has_several:
            by_directory(broker, taken, _directory_of, itemgetter(0), partial(self._commit, decisions, began_ns))
        else:
            self._commit(decisions, began_ns, taken)
        return declined

    def _commit(self, decisions: Decisions, began_ns: int | None, taken: list[_Taken]) -> None:
        """`began_ns` is None without a request quota."""
        broker, make_call = self._broker, Call if began_ns is None else QuotaCall
        commits, added = Commits(broker, decisions), []
        for request, commit, offsets, partition, _ in taken:
            try:
                if isinstance(commit, Decision):
                    commits.repeat(make_call(request, None, broker), commit, offsets or ())
                else:
                    request.connection.api_key = request.header.api_key
                    commits.add(make_call(request, None, broker), commit, partition)
                added.append(request)
            except Exception as error:
                fail_request(request, broker, error)
        commits.store()
        if began_ns is not None:
            share_time(added, began_ns)
        elif commits.waiting:
            note_waiting(added)
        if commits.waiting:
            _read_on(broker, commits, taken)
        commits.respond()
        if broker.action_queue.actions:
            broker.action_queue.run()


def _read_on(broker: BrokerContext, commits: Commits, taken: list[_Taken]) -> None:
    """Let the next commits follow those that are appended and wait for their replicas."""
    waiting = {call.raw for call in commits.waiting.copy()}  # other threads remove those that are replicated
    for each in taken:
        if each.request in waiting and (terms := _terms_of(broker, each)):
            each.request.frame = bytes(each.request.frame)  # a view would keep all that was read with it
            broker.read_ahead.pass_over(each.request, terms)


def _terms_of(broker: BrokerContext, taken: _Taken) -> Terms | None:
    if is_limited(taken.request, broker.quotas.request):
        return None
    per_byte = _KEPT_PER_BYTE + len(taken.commit.committer.group_id) // _MIN_OFFSET_BYTES
    return taken.request.size * per_byte, broker.read_ahead.depth


def _of_same_group(decisions: Decisions, last: _Taken, request: Request) -> _Taken | None:
    """A commit for the same group needs no more waiting than the last one does. Raises ProtocolError."""
    known = last.commit
    if isinstance(known, Decision) and (offsets := known.offsets_in(request)) and decisions.is_allowed(request, known):
        return _Taken(request, known, offsets, last.partition, last.log)
    commit = _parse_small(request)
    if commit is None or commit.committer.group_id != last.commit.committer.group_id:
        return None
    return _Taken(request, commit, None, last.partition, last.log)


def _parse_small(request: Request) -> ParsedCommit | None:
    """None if the request costs too much. Raises ProtocolError."""
    if request.size > MAX_COMMIT_BYTES or request.header.api_version == 0:
        return None
    parsed = parse_commit(request)
    return parsed if request.size * len(parsed.committer.group_id) <= _MAX_WEIGHT else None


def _directory_of(taken: _Taken) -> str | None:
    return None if taken.log is None else taken.log.parent_dir
