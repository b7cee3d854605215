"""Tells the connections of brokers from those of clients, for the audit log and the list of clients."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from odradek.broker.security.authorization import CLUSTER_NAME, Authorizer, Operation, ResourceType

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.network.server.connections.connection_info import ConnectionInfo

BROKER_CLIENT_IDS: Final = re.compile(
    r"odradek-(share-)?group-lag|AddPartitionsManager-\d+|Controller-\d+-to-broker-\d+-send-thread"
    r"|broker-\d+-(fetcher-\d+|peer|dead-letters|share-persister|txn-marker-sender|to-controller-.*)"
)


def is_broker(
    config: KafkaConfig, authorizer: Authorizer, connection: ConnectionInfo, client_id: str, is_control: bool = False
) -> bool:
    """Whether it has a broker's client id, listener and permission. Any client can choose the first.

    `is_control` marks a connection to or from the controller, whose client id is only a broker's number.
    """
    return (
        (is_control or BROKER_CLIENT_IDS.fullmatch(client_id) is not None)
        and connection.listener_name in (config.inter_broker_listener_name, config.control_plane_listener_name)
        and authorizer.authorize(
            connection, Operation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME, explicit=False
        )
    )
