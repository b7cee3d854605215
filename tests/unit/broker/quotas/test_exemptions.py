"""Requests of brokers are exempt from quotas; a client that sends one, and may not, is not."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from odradek.broker.api import import_handlers
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.quotas.manager import Quotas
from odradek.broker.replication.leader.isolation import Isolation
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.broker.requests.parking import Parking
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.requests.registry import HANDLERS
from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.header import RequestHeader, encode_request
from odradek.network.protocol.messages.controlled_shutdown import ControlledShutdownRequest, ControlledShutdownResponse
from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.network.server.requests.request import Request
from odradek.reporting.metrics import NULL_METRICS
from odradek.timer.clock import ManualClock

KEY, VERSION = ApiKey.CONTROLLED_SHUTDOWN, 0
SECOND_NS = 10**9


class Responder:
    def __init__(self) -> None:
        self.kinds: list[str] = []
        self.now_ns = lambda: 2 * SECOND_NS

    def send(self, requests: list[Request], frames: Any, error_codes: Any) -> None:
        self.kinds.append("send" if frames[0] else "no response")

    def start_throttle(self, request: Request, delay_ms: int) -> None:
        self.kinds.append("throttle")

    def is_gone(self, request: Request) -> bool:
        return False


@pytest.mark.parametrize(("allowed", "kinds"), [(True, ["send"]), (False, ["throttle", "send"])])
def test_only_who_may_act_as_a_broker_is_exempt(allowed: bool, kinds: list[str]) -> None:
    import_handlers()
    clock = ManualClock()
    config = KafkaConfig({"zookeeper.connect": "127.0.0.1:1", "broker.id": "1"})
    quotas = Quotas(config, clock, NULL_METRICS, lambda: None, lambda address, rate: None)
    quotas.on_user("mallory", {"request_percentage": "1"})
    broker: Any = SimpleNamespace(
        action_queue=ActionQueue(),
        parking=Parking(),
        stall_gate=None,
        isolation=Isolation(),
        quotas=quotas,
        authorizer=SimpleNamespace(authorize=lambda *_, **__: allowed),
        controller=SimpleNamespace(controlled_shutdown=lambda _, respond: respond(ControlledShutdownResponse())),
    )
    dispatcher = Dispatcher(broker, HANDLERS)
    dispatcher.make_call = QuotaCall
    header = RequestHeader(KEY, VERSION, 1)
    frame = memoryview(bytearray(encode_request(header, ControlledShutdownRequest())))[4:]
    responder = Responder()
    body_at = len(frame) - len(ControlledShutdownRequest().encode(VERSION))
    info = ConnectionInfo("id", principal="User:mallory")
    request = Request(header, API[KEY], frame, body_at, info, responder, None, 1)
    request.dequeued_ns = SECOND_NS
    dispatcher.handle(request)
    assert responder.kinds == kinds
