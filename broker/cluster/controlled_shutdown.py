"""What a broker does first when it stops: ask the controller to move its leaderships to other brokers.

How the controller moves them: `controller/brokers/shutdowns.py`."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import closing
from typing import cast

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.controller.channel.own_broker import Address, LocalAddress, to_own_broker
from odradek.network.client.peer_check import PeerCheck
from odradek.network.client.peer_connection import PeerConnection
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.machine_tags import StoppingBroker, StoppingBrokers
from odradek.network.protocol.messages.controlled_shutdown import ControlledShutdownRequest, ControlledShutdownResponse
from odradek.network.protocol.replica_tags import tags_of
from odradek.network.socket_wrappers import ConnectionFailed, SocketWrapper
from odradek.reporting.plurals import first_few
from odradek.timer.clock import Clock, pause
from odradek.timer.worker import Worker

logger = logging.getLogger("broker.cluster.controlled_shutdown")

_VERSION = 3
_CHECK_MS = 100


def controlled_shutdown(
    config: KafkaConfig,
    metadata_cache: MetadataCache,
    broker_epoch: Callable[[], int],
    clock: Clock,
    wrap: SocketWrapper | None = None,
    together: Mapping[int, int] | None = None,
    *,
    check: PeerCheck | None = None,
    is_zookeeper_away: Callable[[], bool] = lambda: False,
    local_address: LocalAddress = lambda listener: None,
) -> bool:
    """Try up to `controlled.shutdown.max.retries` times; returns whether this broker leads nothing any more. `wrap`
    secures the connection to the controller. `together` has the epochs of the brokers that stop with this one.

    It gives up once ZooKeeper has been away for a session timeout. Either the ensemble is down, and no controller can
    move a leader, or it has ended this broker's session, and the leaders have moved already.
    """
    attempts = config.get_int("controlled.shutdown.max.retries")
    backoff_ms = config.get_int("controlled.shutdown.retry.backoff.ms")
    for attempt in range(1, attempts + 1):
        if is_zookeeper_away():
            logger.warning("giving up the controlled shutdown: ZooKeeper has been unreachable for a session timeout")
            return False
        asked = metadata_cache.controller_id
        outcome = _attempt(
            config, metadata_cache, broker_epoch(), clock, wrap, check, together, is_zookeeper_away, local_address
        )
        if outcome:
            logger.info("controlled shutdown succeeded")
            return True
        if attempt < attempts:
            logger.info("controlled shutdown attempt %d did not succeed, trying again", attempt)
            until_ms = clock.monotonic_ms() + backoff_ms
            while not is_zookeeper_away() and (left_ms := until_ms - clock.monotonic_ms()) > 0:
                if outcome is None and metadata_cache.controller_id not in (None, asked):
                    break  # a drain gives the last controller time to stop, and its successor need not be waited for
                pause(clock, min(left_ms, _CHECK_MS))
    logger.warning(
        "proceeding with an unclean shutdown: controlled shutdown did not succeed after %d attempts", attempts
    )
    return False


def _attempt(
    config: KafkaConfig,
    metadata_cache: MetadataCache,
    broker_epoch: int,
    clock: Clock,
    wrap: SocketWrapper | None,
    check: PeerCheck | None,
    together: Mapping[int, int] | None,
    is_zookeeper_away: Callable[[], bool],
    local_address: LocalAddress,
) -> bool | None:
    """Whether the broker leads nothing any more; None if no controller has served the request."""
    listener = config.control_plane_listener_name or config.inter_broker_listener_name
    node = metadata_cache.controller_node(listener)
    if node is None:
        logger.info("no controller is known")
        return None
    request = ControlledShutdownRequest(broker_id=config.broker_id, broker_epoch=broker_epoch)
    if together:
        stopping = [StoppingBroker(broker_id=broker, broker_epoch=epoch) for broker, epoch in together.items()]
        request.unknown_tags = tags_of(StoppingBrokers(brokers=stopping))
    timeout_ms = config.get_int("controller.socket.timeout.ms")

    def at(address: Address, connect_ms: int, secure: SocketWrapper | None) -> PeerConnection:
        client_id = str(config.broker_id)
        return PeerConnection(
            *address, client_id, clock, connect_ms, timeout_ms, wrap=secure, check=check, broker_id=node.id
        )

    if node.id == config.broker_id:
        connection = to_own_broker(at, (node.host, node.port), local_address(listener), timeout_ms, wrap)
    else:
        connection = at((node.host, node.port), timeout_ms, wrap)

    def look() -> int:
        if is_zookeeper_away() or metadata_cache.controller_node(listener) != node:
            connection.close()
        return _CHECK_MS

    watch = Worker("controlled-shutdown-watch", look, clock)
    watch.start()
    try:
        with closing(connection):
            response = cast(ControlledShutdownResponse, connection.call(request, _VERSION))
    except (ConnectionFailed, ProtocolError) as error:
        logger.info("controlled shutdown request to controller %d failed: %s", node.id, error)
        return None
    finally:
        watch.request_stop()
    if response.error_code != ErrorCode.NONE:
        logger.info(
            "controller %d rejected the controlled shutdown request: %s",
            node.id,
            ErrorCode.of(response.error_code).name,
        )
        return None
    remaining = [f"{entry.topic_name}-{entry.partition_index}" for entry in response.remaining_partitions]
    if remaining:
        logger.info("this broker still leads %d partitions: %s", len(remaining), first_few(remaining))
    return not remaining
