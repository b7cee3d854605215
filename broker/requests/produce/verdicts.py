"""The question that a transactional Produce request asks its coordinator, and the verdict."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from odradek.broker.coordinators.batch_verification import Errors, Guards, Question
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.parking import NO_DEADLINE_MS, Cause, Wait, resume
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.server.requests.request import Request


class Verification:
    """The verification of one request's batches. Its verdict holds for these `logs`, and has come with `guards`."""

    __slots__ = ("_broker", "_send", "errors", "guards", "logs")

    def __init__(self, broker: BrokerContext, logs: dict[TopicPartition, PartitionLog | None]) -> None:
        self.logs = logs
        self.guards: Guards | None = None
        self.errors: Errors = {}
        self._broker = broker
        self._send: Callable[[], None] | None = None

    def ask(self, question: Question) -> None:
        """Answer the question at once if this broker is the coordinator, and otherwise leave it to `park`."""
        broker = self._broker
        if question.adds_partitions:
            self._send = partial(broker.partition_adder.add, question)
        elif broker.txn_coordinator.confirms(question):
            broker.transaction_verifier.confirm(question)
        else:
            self._send = partial(broker.transaction_verifier.verify, question)

    def park(self, request: Request) -> None:
        """Park the request until the verdict, and send the question."""
        parking, send, self._send = self._broker.parking, self._send, None
        wait = Wait(parking, Cause.VERIFICATION, {self: lambda: self.guards is not None}, NO_DEADLINE_MS, resume)
        if parking.park(request, wait) and send is not None:
            send()

    def note(self, guards: Guards, errors: Errors) -> None:
        """Take the verdict, on any thread."""
        self.errors, self.guards = errors, guards
        self._broker.parking.wake(self)
