"""OffsetCommit (key 8, versions 0-10): store a group's offsets.

Answered when `__consumer_offsets` has them with the required acknowledgements. Version 0 keeps them in ZooKeeper.
`handle` takes the steps of `broker/requests/offset_commit/` for a group of requests.

Versions: 1 Kafka keeps the offsets, the member, its generation, and a timestamp a partition; 2 a retention time;
3 throttle time; 4 a throttled client waits by itself (KIP-219); 5 no retention time any more (KIP-211); 6 leader epochs
(KIP-320); 7 static members (KIP-345); 8 flexible; 9 errors of the consumer protocol's members (KIP-848);
10 topic ids instead of names (KIP-848).
"""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.broker.requests.caches.decisions import Decisions
from odradek.broker.requests.checks.groups import by_topic, is_busy, partitions_of
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import TOO_COSTLY, Admission, Budget, LogWork, Unfinished, Waiting
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.holds.coordinators import load_of_groups
from odradek.broker.requests.offset_commit.admission import TOPIC_IDS_VERSION, Commit, read
from odradek.broker.requests.offset_commit.resets import RESETS
from odradek.broker.requests.offset_commit.storing import Commits
from odradek.broker.requests.quota_call import is_limited
from odradek.broker.requests.read_ahead import Terms, has_more
from odradek.broker.requests.registry import Call, api
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.server.requests.request import Request

_KEPT_PER_BYTE: Final = 48
"""An estimate of what a waiting commit occupies for each byte of its request."""
_MIN_OFFSET_BYTES: Final = 14
"""An offset takes at least this much of a request, and its record repeats the group id."""


def _error_form(call: Call[OffsetCommitRequest], code: ErrorCode, message: str | None) -> OffsetCommitResponse:
    asked = call.request.topics
    if call.version >= TOPIC_IDS_VERSION:
        topics = [("", topic.topic_id, [(each.partition_index, each) for each in topic.partitions]) for topic in asked]
    else:
        topics = [(name, ZERO_UUID, partitions) for name, partitions in by_topic(dict(partitions_of(asked)))]
    return OffsetCommitResponse(
        topics=[
            OffsetCommitResponseTopic(
                name=name,
                topic_id=topic_id,
                partitions=[OffsetCommitResponsePartition(partition_index=index, error_code=code) for index, _ in rows],
            )
            for name, topic_id, rows in topics
        ]
    )


@api(ApiKey.OFFSET_COMMIT, versions=(0, 10), audit=RESETS, kafka4_from=10, error_form=_error_form, is_grouped=True)
def handle(broker: BrokerContext, requests: list[Request], budget: Budget) -> Admission:
    owned, last = broker.group_coordinator.owned, broker.last_commits
    decisions = broker.last_commits = last.current() if last else Decisions(broker.metadata_cache, owned)
    served = owned.served
    commits = []
    unfinished: Unfinished = []
    for request in requests:
        try:
            commit = read(decisions, budget, request)
            if commit is not None and not budget.may_block:
                # On the way to the pool, the dispatcher parks a commit for a busy group or a loading coordinator.
                group = served(commit.partition, commit.committer.group_id)
                if load_of_groups(broker, commit.partition) if group is None else is_busy(group):
                    commit = None
            if commit is None:
                unfinished.append((request, TOO_COSTLY))
            else:
                commits.append(commit)
        except Exception as error:
            fail_request(request, broker, error)

    if any(map(has_more, commits)) and not budget.may_block:
        broker.read_ahead.gather(commits, partial(_terms_of, broker), partial(_read_successor, decisions, budget))
    return unfinished, _Stores(broker, decisions, budget, commits) if commits else None


class _Stores(LogWork[Commit]):
    """The admitted OffsetCommit requests of a group."""

    __slots__ = ("_broker", "_budget", "_decisions")

    def __init__(self, broker: BrokerContext, decisions: Decisions, budget: Budget, admitted: list[Commit]) -> None:
        self._broker = broker
        self._decisions = decisions
        self._budget = budget
        self.admitted = admitted

    def serve(self, step: list[Commit]) -> Waiting:
        """Check and store the commits, and send the responses that are ready."""
        broker = self._broker
        commits = Commits(broker, self._decisions)
        for commit in step:
            try:
                commits.add(commit)
            except Exception as error:
                fail_request(commit.request, broker, error)
        commits.store()
        if commits.waiting:
            now_ns = step[0].request.responder.now_ns()
            for commit in list(commits.waiting):  # other threads remove those that are replicated
                request = commit.request
                request.local_done_ns = request.local_done_ns or now_ns
                if not self._budget.may_block and (terms := _terms_of(broker, commit)):
                    request.frame = bytes(request.frame)  # a view would keep all that was read with it
                    broker.read_ahead.pass_over(request, terms)
        commits.respond()
        return ()

    def requests_of(self, each: Commit) -> list[Request]:
        return [each.request]

    def directories_of(self, each: Commit) -> str | None:
        log = self._broker.replica_manager.partitions.log_of(OFFSETS_TOPIC, each.partition)
        return None if log is None else log.parent_dir

    def withdraw(self, step: list[Commit]) -> bool:
        return True


def _terms_of(broker: BrokerContext, commit: Commit) -> Terms | None:
    if is_limited(commit.request, broker.quotas.request):
        return None
    per_byte = _KEPT_PER_BYTE + len(commit.committer.group_id) // _MIN_OFFSET_BYTES
    return commit.request.size * per_byte, broker.read_ahead.depth


def _read_successor(decisions: Decisions, budget: Budget, last: Commit, request: Request) -> Commit | None:
    """Decode the request that follows `last` on its connection, if it commits for the same group; otherwise None.

    A commit for the same group needs no more waiting than the last one does. Raises ProtocolError.
    """
    commit = read(decisions, budget, request)
    return commit if commit is not None and commit.committer.group_id == last.committer.group_id else None
