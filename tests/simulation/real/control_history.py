"""What brokers and controllers said to each other, as read from the network: fencing, and who chose an ISR."""

from __future__ import annotations

from typing import Any

from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import decode_response
from odradek.network.server.requests.request import Request
from tests.simulation.invariants import Invariant
from tests.simulation.real.history import History
from tests.simulation.real.runtime import Process

_ORDERS = (ApiKey.LEADER_AND_ISR, ApiKey.UPDATE_METADATA, ApiKey.STOP_REPLICA)


class ControlHistory:
    """A `Tap` of the network; judges as it grows."""

    response_apis = _ORDERS

    def __init__(self, history: History) -> None:
        self._history = history
        self._obeyed: dict[Process, int] = {}
        """The newest controller epoch of an order that each has answered without an error."""
        self._stale: set[Request] = set()
        self._proposals: set[tuple[int, int, int, frozenset[int]]] = set()
        """Partition number, leader, leader epoch and ISR."""

    def asked(self, broker: Process, request: Request) -> None:
        key = request.header.api_key
        if key in _ORDERS and request.message.controller_epoch < self._obeyed.get(broker, 0):
            self._stale.add(request)
        elif key == ApiKey.ALTER_PARTITION:
            for topic in request.message.topics:
                for each in topic.partitions:
                    isr = frozenset(each.new_isr or (member.broker_id for member in each.new_isr_with_epochs))
                    self._proposals.add((each.partition_index, request.message.broker_id, each.leader_epoch, isr))

    def answered(self, broker: Process, request: Request, frame: bytes) -> None:
        header = request.header
        answer: Any = decode_response(header, frame)
        if answer.error_code != ErrorCode.NONE:
            return
        epoch, newest = request.message.controller_epoch, self._obeyed.get(broker, 0)
        if request in self._stale:
            self._history.broken(
                Invariant.CONTROLLER_FENCING,
                f"{broker.name} obeys the controller of epoch {epoch} after that of {newest}",
            )
        self._obeyed[broker] = max(epoch, newest)

    def was_proposed(self, partition: int, state: PartitionState) -> bool:
        """Whether the leader has asked for this ISR in this leader epoch."""
        return (partition, state.leader, state.leader_epoch, frozenset(state.isr)) in self._proposals
