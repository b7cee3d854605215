"""Lets the driver abort the transactions of tasks that never reported to it.

Each run of a write, or of a micro-batch, has a random token. Before a task opens its transaction, it stores a claim:
the token, its producer id and its epoch. The driver aborts by EndTxn with exactly that epoch, which the coordinator
refuses once a newer run has the transactional id. InitProducerId would fence that run, even with an expected epoch.

EndTxn does not stop a task that still runs, and Spark calls `abort` before it has killed the tasks. So the driver first
publishes a tombstone, a transactional id that is named after the token. A task sends only under a lease, which it gets
by finding no tombstone. When the leases have expired, no task can open a transaction that the driver does not see.

A killed driver aborts nothing. The next run's tasks take over their own ids, and `fence_surplus` takes over the rest.
"""

from __future__ import annotations

import contextlib
import functools
import json
import logging
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any

from odradek.client.admin.open_transactions import open_transactions
from odradek.client.groups.bookkeeping import PREFIX
from odradek.client.transaction import Partition, Transaction, TransactionError, TransactionFencedError
from odradek.network.client.cluster_client import GROUP_COORDINATOR, TRANSACTION_COORDINATOR, ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.client.group_offsets import fetch_offsets
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.describe_transactions import DescribeTransactionsRequest
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.timer.clock import Clock, pause

logger = logging.getLogger("spark_jobs.connector.writing.claims")

LEASE_MS = 500
GRACE_MS = 2 * LEASE_MS
"""The driver's wait after the tombstone. It also lets a request arrive that was sent at the end of a lease."""
FAILOVER_MS = 60_000
"""How long an abort waits for a dead coordinator's successor, which comes only after the broker's session timeout."""
_REQUEST_MS = 3_000
_RETRY_MS = 200
_FENCED = ErrorCode.PRODUCER_FENCED
_DENIED = frozenset(
    {
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    }
)


class WriteAbortedError(TransactionError):
    """The driver has given up the write to which a task belongs."""


def _tombstones(token: str, write_id: str | None) -> list[str]:
    """Return the transactional ids whose existence marks a write as aborted.

    ACLs may cover only one of these. A task looks for the first that it may, and the driver publishes all it may.
    """
    own = [] if write_id is None else [f"{PREFIX}{write_id}-aborted:{token}"]
    return [*own, f"{PREFIX}aborted:{token}"]


def _claims(transactional_id: str) -> str:
    """The group that keeps the claim. No write id has a colon, so it is not the group of another write."""
    return f"{transactional_id}:claim"


class ClaimedTransaction(Transaction):
    """A task's transaction. Its steps raise WriteAbortedError once the driver has begun to abort the write.

    Where ACLs or the brokers' age rule that out, it is an ordinary transaction, which the driver does not find.
    """

    def __init__(
        self,
        client: ClusterClient,
        clock: Clock,
        transactional_id: str,
        max_block_ms: int,
        token: str,
        write_id: str | None = None,
    ) -> None:
        super().__init__(client, clock, transactional_id, max_block_ms)
        self._token: str | None = token
        self._tombstones = _tombstones(token, write_id)
        self._lease_end_ms = clock.monotonic_ms()

    def begin(self, timeout_ms: int) -> None:
        self._renew_lease()  # a task that starts late must not take the id from a newer run
        super().begin(timeout_ms)

    def enlist(self, partitions: Iterable[Partition]) -> None:
        """Add partitions to the transaction, and claim it the first time.

        The producer calls this before every Produce request.
        """
        wanted = list(partitions)
        if self.is_empty and wanted:
            with self._leased():
                self._check_epoch()
                self._claim(wanted[0][0])
        with self._leased():
            super().enlist(wanted)

    def commit_offsets(self, group: str, offsets: Mapping[Partition, tuple[int, str]]) -> None:
        with self._leased():
            super().commit_offsets(group, offsets)

    @contextlib.contextmanager
    def _leased(self) -> Iterator[None]:
        """Renew the lease before and after a step.

        A step that outlasts its lease may have come after the driver's search, so the task then aborts itself.
        """
        self._renew_lease()
        yield
        self._renew_lease()

    def _renew_lease(self) -> None:
        now = self._clock.monotonic_ms()
        if self._token is None or now < self._lease_end_ms:
            return
        while (codes := self._look_for(self._tombstones[0])) & _DENIED and len(self._tombstones) > 1:
            del self._tombstones[0]
        self._note_refusal(codes)
        if ErrorCode.NONE in codes:
            raise WriteAbortedError(f"{self.transactional_id}: the write has failed or was stopped")
        self._lease_end_ms = now + LEASE_MS

    def _look_for(self, tombstone: str) -> set[int]:
        return self._try(
            DescribeTransactionsRequest(transactional_ids=[tombstone]),
            (tombstone, TRANSACTION_COORDINATOR),
            lambda found: {each.error_code for each in found.transaction_states},
        )

    def _check_epoch(self) -> None:
        """Check that the transactional id still has this task's producer id and epoch.

        An offset commit is not fenced, so a replaced attempt would overwrite its successor's claim.
        """
        if self._token is None:
            return
        name, own = self.transactional_id, (self.producer_id, self.producer_epoch)
        codes = self._try(
            DescribeTransactionsRequest(transactional_ids=[name]),
            (name, TRANSACTION_COORDINATOR),
            lambda found: {
                each.error_code if each.error_code or (each.producer_id, each.producer_epoch) == own else _FENCED
                for each in found.transaction_states
            },
        )
        self._note_refusal(codes)

    def _claim(self, topic: str) -> None:
        if self._token is None:
            return
        claim = json.dumps({"token": self._token, "producer": [self.producer_id, self.producer_epoch]})
        entry = OffsetCommitRequestPartition(partition_index=0, committed_offset=0, committed_metadata=claim)
        group, topics = _claims(self.transactional_id), [OffsetCommitRequestTopic(name=topic, partitions=[entry])]
        codes = self._try(
            OffsetCommitRequest(group_id=group, generation_id_or_member_epoch=-1, topics=topics),
            (group, GROUP_COORDINATOR),
            lambda found: {each.error_code for topic in found.topics for each in topic.partitions},
        )
        self._note_refusal(codes)

    def _try(self, request: Request, coordinator: tuple[str, int], codes: Callable[[Any], set[int]]) -> set[int]:
        """Send a request to a coordinator, and return the error codes of the response, or that of a refusal."""
        final = {*_DENIED, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND}
        try:
            return codes(self._ask(request, lambda response: codes(response) - final, None, coordinator))
        except UnsupportedVersion:
            return {ErrorCode.UNSUPPORTED_VERSION}
        except ApiError as error:
            if error.code not in _DENIED:
                raise
            return {error.code}

    def _note_refusal(self, codes: set[int]) -> None:
        """Warn and stop using the token if a code is a refusal, because the write itself can do without."""
        if refusals := codes - {ErrorCode.NONE, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND}:
            self._token = None
            _warn_of_refusal(ErrorCode.of(min(refusals)).name)


@functools.cache
def _warn_of_refusal(reason: str) -> None:
    logger.warning(
        "a failed write may leave transactions open (%s); aborting them needs Kafka 3.0 or newer, and ACLs for all "
        "transactional ids and groups with the prefix %s, or for a batch job %sWRITE_ID",
        reason,
        PREFIX,
        PREFIX,
    )


class _Tombstone(Transaction):
    def publish(self) -> bool:
        """Create the tombstone's transactional id, and return whether the ACLs allow it."""
        request = InitProducerIdRequest(
            transactional_id=self.transactional_id, transaction_timeout_ms=GRACE_MS, producer_id=-1, producer_epoch=-1
        )
        try:
            return not self._ask(request, lambda found: {found.error_code} - _DENIED).error_code
        except ApiError as error:
            if error.code not in _DENIED:
                raise
            return False


class _Pass:
    """One attempt at a job with many steps, none of which keeps the others from running."""

    def __init__(self, client: ClusterClient) -> None:
        self._client = client
        self.failures: list[Exception] = []

    @contextlib.contextmanager
    def step(self) -> Iterator[None]:
        try:
            yield
        except TransactionFencedError:
            pass  # it was committed, or a newer run has the id
        except (TransactionError, ApiError, OSError) as error:
            self.failures.append(error)

    def open_transactions(self, prefix: str) -> list[str]:
        names: list[str] = []
        with self.step():
            for broker_id in self._client.metadata([], _REQUEST_MS).brokers:
                with self.step():
                    names += open_transactions(self._client, broker_id, prefix, _REQUEST_MS)
        return names


def _repeat(client: ClusterClient, clock: Clock, job: Callable[[_Pass], None], limit_ms: int, outage_ms: int) -> None:
    """Repeat `job` until a pass has no failure.

    Raises a failure after `limit_ms`, or OSError if no broker responds for `outage_ms`.
    """
    deadline = clock.monotonic_ms() + limit_ms
    while True:
        job(attempt := _Pass(client))
        if not attempt.failures:
            return
        if clock.monotonic_ms() >= deadline:
            raise attempt.failures[0]
        client.metadata([], outage_ms)
        pause(clock, _RETRY_MS)


def abort_claimed(
    client: ClusterClient, clock: Clock, tokens: Collection[str], timeout_ms: int, write_id: str | None = None
) -> None:
    """On the driver: stop the tasks of these writes, and abort the transactions that they have open.

    Raises TransactionError, ApiError or OSError if that is refused, if no broker responds for `timeout_ms`, or if a
    coordinator is missing for `FAILOVER_MS`.
    """
    published: dict[str, bool] = {}

    def publish(attempt: _Pass) -> None:
        for name in {name for token in tokens for name in _tombstones(token, write_id)} - published.keys():
            with attempt.step():
                published[name] = _Tombstone(client, clock, name, _REQUEST_MS).publish()

    def sweep(attempt: _Pass) -> None:
        for name in attempt.open_transactions(PREFIX):
            with attempt.step():
                for producer in _claimants(client, name, tokens):
                    transaction = Transaction(client, clock, name, _REQUEST_MS)
                    transaction.resume(*producer)
                    with attempt.step():
                        transaction.end(committed=False)

    _repeat(client, clock, publish, FAILOVER_MS, timeout_ms)
    if not any(published.values()):
        raise TransactionError(f"not authorized to use the transactional id {min(published)}")
    pause(clock, GRACE_MS)
    _repeat(client, clock, sweep, FAILOVER_MS, timeout_ms)


def fence_surplus(client: ClusterClient, clock: Clock, write: str, tasks: int) -> None:
    """On the driver: abort the open transactions of an earlier run's tasks beyond the number that this run has.

    Raises TransactionError, ApiError, UnsupportedVersion or OSError within seconds, because a batch waits for this.
    """
    task_id = re.compile(rf"{re.escape(write)}-(0|[1-9][0-9]*)")

    def fence(attempt: _Pass) -> None:
        for name in attempt.open_transactions(write):
            if (found := task_id.fullmatch(name)) and int(found[1]) >= tasks:
                with attempt.step():
                    Transaction(client, clock, name, _REQUEST_MS).begin(GRACE_MS)

    _repeat(client, clock, fence, _REQUEST_MS, _REQUEST_MS)


def _claimants(client: ClusterClient, transactional_id: str, tokens: Collection[str]) -> Iterator[list[int]]:
    """Yield the producer id and epoch of each claim on a transactional id that has one of these tokens.

    The group has a claim for each topic with which a task has ever begun.
    """
    try:
        claims = fetch_offsets(client, _claims(transactional_id), timeout_ms=_REQUEST_MS)
    except ApiError as error:
        if error.code not in _DENIED:
            raise
        return  # the group of another user's write
    for stored in claims.values():
        if stored.metadata and (claim := json.loads(stored.metadata))["token"] in tokens:
            yield claim["producer"]
