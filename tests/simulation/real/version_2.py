"""A producer of transaction version 2 (KIP-890): brokers add its partitions, and each EndTxn bumps its epoch."""

from __future__ import annotations

import contextlib

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.end_txn import EndTxnRequest
from odradek.network.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import GROUP, TRANSACTION
from tests.simulation.real.history import History
from tests.simulation.real.producers import GiveUp, Transactions
from tests.simulation.real.recreation import GROUPS, Incarnations, named


class Version2Transactions(Transactions):
    """Also sends offsets for the groups that others delete, and then keeps the transaction open for a while."""

    produce_version = 12
    offsets_version = 5

    def __init__(
        self, cluster: Cluster, name: str, history: History, incarnations: Incarnations, offsets_chance: float
    ) -> None:
        super().__init__(cluster, name, history)
        self.offsets_chance = offsets_chance
        self._incarnations = incarnations

    def _add(self, partition: int) -> bool:
        return True

    def _add_offsets(self) -> bool:
        return True

    def before_end(self) -> None:
        for _ in range(self.rng.randrange(4)):
            with contextlib.suppress(ConnectionFailed):
                self._send_offset(self.rng.choice(GROUPS))
        self.pause(self.rng.choice((0, 50, 400)))

    def _send_offset(self, group: str) -> None:
        """Once, whatever the response is."""
        commit = self._incarnations.draw(self)
        partition = TxnOffsetCommitRequestPartition(partition_index=commit.partition, committed_offset=commit.offset)
        request = TxnOffsetCommitRequest(
            transactional_id=self.name,
            group_id=group,
            producer_id=self.id,
            producer_epoch=self.epoch,
            topics=[TxnOffsetCommitRequestTopic(partitions=[partition], **named(commit))],
        )
        response = self.ask(self.coordinator(group, GROUP), request, 5 if commit.topic_id is None else 6)
        self._incarnations.answered(commit)
        code = ErrorCode.of(response.topics[0].partitions[0].error_code)
        self.cluster.note(f"{self.name} sends {commit} for {group}: {code.name}")
        self._incarnations.counts["offsets in transactions"] += code is ErrorCode.NONE
        if not self._is_done(code):
            self.forget()

    def _end(self, commit: bool) -> bool | None:
        request = EndTxnRequest(
            transactional_id=self.name, producer_id=self.id, producer_epoch=self.epoch, committed=commit
        )
        response = self.ask(self.coordinator(self.name, TRANSACTION), request, 5)
        if not self._is_done(response.error_code):
            return None
        following = response.producer_id, response.producer_epoch
        if following != (self.id, self.epoch + 1):
            self.history.broken(
                Invariant.IDEMPOTENCE, f"{self.name} ends a transaction as {self.id, self.epoch} and gets {following}"
            )
        self.epoch += 1
        self.sequences = {}
        return True

    def refused(self, code: ErrorCode) -> None:
        if code is ErrorCode.TRANSACTION_ABORTABLE:
            raise GiveUp(code.name)
        super().refused(code)
