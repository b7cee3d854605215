"""Connections to brokers over the network layer, as `channel_manager` wants them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.controller.channel.manager import BrokerConnection, Connect
from odradek.controller.config import ControllerConfig
from odradek.controller.zk.znodes.payloads import BrokerInfo
from odradek.network.client.connection import CorrelationIds, SocketWrapper
from odradek.network.client.peer_connection import Openings, PeerConnection

if TYPE_CHECKING:
    from odradek.timer.clock import Clock


def connector(config: ControllerConfig, clock: Clock, wrap: SocketWrapper | None = None) -> Connect:
    """How to reach a broker: its control-plane or inter-broker listener; `wrap` adds TLS or SASL.

    The client id is the controller's id. Correlation ids go on counting when a broker is connected to again.
    """
    ids: dict[int, CorrelationIds] = {}
    openings: Openings = set()

    def connect(broker: BrokerInfo) -> BrokerConnection:
        endpoint = broker.endpoint(config.control_listener)
        if endpoint is None:
            raise OSError(f"broker {broker.id} has no listener {config.control_listener}")
        return PeerConnection(
            endpoint.host,
            endpoint.port,
            str(config.broker_id),
            clock,
            config.controller_socket_timeout_ms,
            config.request_timeout_ms,
            correlation_ids=ids.setdefault(broker.id, CorrelationIds()),
            wrap=wrap,
            openings=openings,
        )

    return connect
