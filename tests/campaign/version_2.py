"""Transactions of version 2 (KIP-890) by raw requests, each with two records and an offset."""

from __future__ import annotations

import random
import threading
from typing import Any

from odradek.network.client.cluster_client import GROUP_COORDINATOR, TRANSACTION_COORDINATOR, ClusterClient
from odradek.network.protocol.api import API
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.end_txn import EndTxnRequest
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)
from odradek.network.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from odradek.timer.polling import wait_until
from tests.campaign.checker import Outcome
from tests.support import wire
from tests.support.cluster import CLOCK, Cluster

BANK = "bank-version-2"
TELLERS = "tellers"
"""The group whose offset is the number of the last committed transfer."""
_CALL_MS = 10_000


def call(client: ClusterClient, key: str, request: Any, version: int, kind: int = GROUP_COORDINATOR) -> Any:
    """Call a coordinator, and again while a transaction is ending. Raises ApiError for any error in the response."""
    for _ in range(200):
        response = client.call_coordinator(key, kind, request, _CALL_MS, max_version=version)
        if not _must_wait(request, response):
            return response
    raise ApiError(ErrorCode.CONCURRENT_TRANSACTIONS)


def _must_wait(request: Any, response: Any) -> bool:
    code = ErrorCode.of(next(filter(None, API[request.API_KEY].error_codes(response)), 0))
    if code in (ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.UNSTABLE_OFFSET_COMMIT):
        wire.pause()
    elif code:
        raise ApiError(code)
    return bool(code)


def stable_offset(client: ClusterClient, group: str, topic: str) -> int:
    """The group's offset for partition 0, once no transaction is about to change it."""
    topics = [OffsetFetchRequestTopics(name=topic, partition_indexes=[0])]
    request = OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=group, topics=topics)], require_stable=True)
    return int(call(client, group, request, 8).groups[0].topics[0].partitions[0].committed_offset)


class Version2Producer:
    """Writes at most one batch to a partition in each transaction. Every method raises ApiError and OSError."""

    def __init__(self, client: ClusterClient, name: str) -> None:
        self._client, self._name = client, name
        request = InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=20_000)
        self._take(call(client, name, request, 5, TRANSACTION_COORDINATOR))

    def _take(self, response: Any) -> None:
        self._producer = {"producer_id": response.producer_id, "producer_epoch": response.producer_epoch}

    def produce(self, topic: str, partition: int, value: bytes) -> None:
        records = wire.batch([value], base_sequence=0, transactional=True, **self._producer)
        request = wire.produce_request(topic, records, partition=partition)
        request.transactional_id = self._name
        for _ in range(200):
            if not _must_wait(request, self._client.call_leader(topic, partition, request, _CALL_MS, max_version=12)):
                return
        raise ApiError(ErrorCode.CONCURRENT_TRANSACTIONS)

    def send_offset(self, group: str, topic: str, offset: int) -> None:
        partitions = [TxnOffsetCommitRequestPartition(partition_index=0, committed_offset=offset)]
        topics = [TxnOffsetCommitRequestTopic(name=topic, partitions=partitions)]
        request = TxnOffsetCommitRequest(transactional_id=self._name, group_id=group, topics=topics, **self._producer)
        call(self._client, group, request, 5)

    def end(self, commit: bool) -> None:
        request = EndTxnRequest(transactional_id=self._name, committed=commit, **self._producer)
        self._take(call(self._client, self._name, request, 5, TRANSACTION_COORDINATOR))


class Version2Bank(threading.Thread):
    """Transfers as `workloads.Bank` does. After any error a new producer continues."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        super().__init__(name=BANK, daemon=True)
        self.transfers: dict[int, Outcome] = {}
        self.stopping = threading.Event()
        self.has_ended = False
        """False also if the thread has died of an unexpected exception."""
        self._cluster = cluster
        self._rng = random.Random(seed)

    def run(self) -> None:
        with self._cluster.client() as client:
            while not self.stopping.is_set():
                try:
                    producer = Version2Producer(client, BANK)
                    while not self.stopping.wait(0.1):
                        self._transfer(producer, len(self.transfers))
                except (ApiError, OSError):
                    self.stopping.wait(0.5)
        self.has_ended = True

    def _transfer(self, producer: Version2Producer, number: int) -> None:
        amount, commit = self._rng.randrange(1, 1000), self._rng.random() >= 0.1
        self.transfers[number] = "aborted"  # until the commit is requested
        for partition, leg in enumerate((amount, -amount)):
            producer.produce(BANK, partition, b"%d %d" % (number, leg))
        producer.send_offset(TELLERS, BANK, number)
        if commit:
            self.transfers[number] = "unknown"
        producer.end(commit)
        if commit:
            self.transfers[number] = "committed"

    def finish(self) -> int:
        """End the last transaction, and return the offset of `TELLERS`."""
        self.stopping.set()
        assert wait_until(lambda: not self.is_alive(), CLOCK, 200_000, 100), "the version 2 producer does not end"
        assert self.has_ended, "the version 2 producer has failed"
        with self._cluster.client() as client:
            Version2Producer(client, BANK)
            return stable_offset(client, TELLERS, BANK)
