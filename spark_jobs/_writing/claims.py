"""Lets the driver abort the transactions of tasks that never reported to it.

Each run of a write, or of a micro-batch, has a random token. Before a task opens its transaction, it stores a claim:
the token, its producer id and its epoch. The driver aborts by EndTxn with exactly that epoch, which the coordinator
refuses once a newer run has the transactional id. InitProducerId would fence that run, even with an expected epoch.

EndTxn does not stop a task that still runs, and Spark calls `abort` before it has killed the tasks. So the driver first
publishes a tombstone, a transactional id that is named after the token. A task sends only under a lease, which it gets
by finding no tombstone. When the leases have expired, no task can open a transaction that the driver does not see.
"""

from __future__ import annotations

import contextlib
import functools
import json
import logging
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any

from odradek.client._open_transactions import open_transactions
from odradek.client.transaction import Partition, Transaction, TransactionError, TransactionFencedError
from odradek.network.client.cluster_client import GROUP_COORDINATOR, TRANSACTION_COORDINATOR, ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.client.group_offsets import fetch_offsets
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.describe_transactions import DescribeTransactionsRequest
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.timer.clock import Clock, pause

logger = logging.getLogger("spark_jobs.producer")

PREFIX = "odradek-"
"""Of all transactional ids and groups, so that one ACL covers them."""
LEASE_MS = 500
GRACE_MS = 2 * LEASE_MS
"""The driver's wait after the tombstone. It also lets a request arrive that was sent at the end of a lease."""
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


def _tombstone(token: str) -> str:
    return f"{PREFIX}aborted:{token}"


def _claims(transactional_id: str) -> str:
    """The group that keeps the claim. No write id has a colon, so it is not the group of another write."""
    return f"{transactional_id}:claim"


class ClaimedTransaction(Transaction):
    """A task's transaction. Its steps raise WriteAbortedError once the driver has begun to abort the write.

    Where ACLs or the brokers' age rule that out, it is an ordinary transaction, which the driver does not find.
    """

    def __init__(
        self, client: ClusterClient, clock: Clock, transactional_id: str, max_block_ms: int, token: str
    ) -> None:
        super().__init__(client, clock, transactional_id, max_block_ms)
        self._token: str | None = token
        self._lease_end_ms = clock.monotonic_ms()

    def begin(self, timeout_ms: int) -> None:
        self._renew_lease()  # a task that starts late must not take the id from a newer run
        super().begin(timeout_ms)

    def enlist(self, partitions: Iterable[Partition]) -> None:
        """The producer calls this before every Produce request."""
        wanted = list(partitions)
        if self.is_empty and wanted:
            with self._leased():
                self._check_epoch()
                self._claim(wanted[0][0])
        with self._leased():
            super().enlist(wanted)

    def commit_offset(self, group: str, partition: Partition, offset: int, metadata: str) -> None:
        with self._leased():
            super().commit_offset(group, partition, offset, metadata)

    @contextlib.contextmanager
    def _leased(self) -> Iterator[None]:
        """A step that outlasts its lease may have come after the driver's search, so the task then aborts itself."""
        self._renew_lease()
        yield
        self._renew_lease()

    def _renew_lease(self) -> None:
        now = self._clock.monotonic_ms()
        if self._token is None or now < self._lease_end_ms:
            return
        name = _tombstone(self._token)
        codes = self._try(
            DescribeTransactionsRequest(transactional_ids=[name]),
            (name, TRANSACTION_COORDINATOR),
            lambda found: {each.error_code for each in found.transaction_states},
        )
        if ErrorCode.NONE in codes:
            raise WriteAbortedError(f"{self.transactional_id}: the write has failed or was stopped")
        self._lease_end_ms = now + LEASE_MS

    def _check_epoch(self) -> None:
        """An offset commit is not fenced, so a replaced attempt would overwrite its successor's claim."""
        if self._token is None:
            return
        name, own = self.transactional_id, (self.producer_id, self.producer_epoch)
        self._try(
            DescribeTransactionsRequest(transactional_ids=[name]),
            (name, TRANSACTION_COORDINATOR),
            lambda found: {
                each.error_code if each.error_code or (each.producer_id, each.producer_epoch) == own else _FENCED
                for each in found.transaction_states
            },
        )

    def _claim(self, topic: str) -> None:
        if self._token is None:
            return
        claim = json.dumps({"token": self._token, "producer": [self.producer_id, self.producer_epoch]})
        entry = OffsetCommitRequestPartition(partition_index=0, committed_offset=0, committed_metadata=claim)
        group, topics = _claims(self.transactional_id), [OffsetCommitRequestTopic(name=topic, partitions=[entry])]
        self._try(
            OffsetCommitRequest(group_id=group, generation_id_or_member_epoch=-1, topics=topics),
            (group, GROUP_COORDINATOR),
            lambda found: {each.error_code for topic in found.topics for each in topic.partitions},
        )

    def _try(self, request: Request, coordinator: tuple[str, int], codes: Callable[[Any], set[int]]) -> set[int]:
        """The codes of the response. A refusal ends the use of the token, because the write itself can do without."""
        final = {*_DENIED, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND}
        try:
            found = codes(self._ask(request, lambda response: codes(response) - final, None, coordinator))
        except UnsupportedVersion:
            found = {ErrorCode.UNSUPPORTED_VERSION}
        except ApiError as error:
            if error.code not in _DENIED:
                raise
            found = {error.code}
        if refusals := found - {ErrorCode.NONE, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND}:
            self._token = None
            _warn_of_refusal(ErrorCode.of(min(refusals)).name)
        return found


@functools.cache
def _warn_of_refusal(reason: str) -> None:
    logger.warning(
        "a failed write may leave transactions open (%s); aborting them needs Kafka 3.0 or newer, and ACLs for all "
        "transactional ids and groups with the prefix %s",
        reason,
        PREFIX,
    )


def abort_claimed(client: ClusterClient, clock: Clock, tokens: Collection[str], timeout_ms: int) -> None:
    """On the driver: stop the tasks of these writes, and abort the transactions that they have open.

    Raises TransactionError, ApiError or OSError if that is refused, or is not complete after about `timeout_ms`.
    """
    for token in tokens:
        Transaction(client, clock, _tombstone(token), timeout_ms).begin(GRACE_MS)
    pause(clock, GRACE_MS)
    deadline = clock.monotonic_ms() + timeout_ms
    while failures := _sweep(client, clock, tokens):
        if clock.monotonic_ms() >= deadline:
            raise failures[0]
        pause(clock, _RETRY_MS)


def _sweep(client: ClusterClient, clock: Clock, tokens: Collection[str]) -> list[Exception]:
    """Returns the failures that may pass. None of them keeps another transaction open."""
    failures: list[Exception] = []

    @contextlib.contextmanager
    def noting() -> Iterator[None]:
        try:
            yield
        except TransactionFencedError:
            pass  # it was committed, or a newer run has the id
        except (TransactionError, ApiError, OSError) as error:
            if not (isinstance(error, ApiError) and error.code in _DENIED):  # the group of another user's write
                failures.append(error)

    names: list[str] = []
    with noting():
        for broker_id in client.metadata([], _REQUEST_MS).brokers:
            with noting():
                names += open_transactions(client, broker_id, PREFIX, _REQUEST_MS)
    for name in names:
        with noting():
            for producer in _claimants(client, name, tokens):
                transaction = Transaction(client, clock, name, _REQUEST_MS)
                transaction.resume(*producer)
                with noting():
                    transaction.end(committed=False)
    return failures


def _claimants(client: ClusterClient, transactional_id: str, tokens: Collection[str]) -> Iterator[list[int]]:
    """Producer ids and epochs. The group has a claim for each topic with which a task has ever begun."""
    for stored in fetch_offsets(client, _claims(transactional_id), timeout_ms=_REQUEST_MS).values():
        if stored.metadata and (claim := json.loads(stored.metadata))["token"] in tokens:
            yield claim["producer"]
