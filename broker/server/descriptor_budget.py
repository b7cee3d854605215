"""Divides the process's file descriptor limit, so that connections cannot starve storage, replication or ZooKeeper."""

from __future__ import annotations

from odradek.broker.assembly.settings import listener_limits
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.log.files.open_file_bound import OpenFileBound
from odradek.log.files.spare_descriptors import keep_spares
from odradek.log.partition.conversion_process import MAX_FILES
from odradek.network.server.limits.connection_budget import ConnectionBudget
from odradek.network.server.limits.connection_quotas import UNLIMITED
from odradek.timer.clock import Clock

_PROCESS = 24
"""Standard streams, logging, ZooKeeper, the HTTP event loop, conversion helpers, and files that are open briefly."""
_PER_LISTENER = 6  # its socket, two selectors, a wake-up pair, the connection being accepted
_PER_NETWORK_THREAD = 5  # a selector and two wake-up pairs
_PER_CLEANER_THREAD = 4  # pipes to its helper process
_MIN_SHARED = 24


class DescriptorBudget:
    """Fixed reserves come first. Log files and client connections share the rest; clients get up to three quarters."""

    def __init__(self, limit: int, config: KafkaConfig) -> None:
        """A negative `limit` is none. Raises `ConfigError` if it is too low for this configuration."""
        self.limit = UNLIMITED if limit < 0 else limit
        self.brokers = min(self.limit // 16, 4096)
        """Connections from other brokers; as many again are reserved for connections to them."""
        self.spare = min(self.limit // 32, 32)
        self.http = 0 if config["odradek.http.port"] is None else min(self.limit // 32, 64)
        """HTTP connections; as many again are reserved for the console's connections to brokers."""
        self.converted = min(self.limit // 64, MAX_FILES)
        """Files from the down-conversion helper that wait to be sent."""
        self.throttled = min(self.limit // 128, 1000)
        """Connections that each listener holds for exceeding a connection rate."""
        self._broker_listeners = (config.inter_broker_listener_name, config.control_plane_listener_name)
        reserved = _fixed(config) + 2 * self.brokers + self.spare + 2 * self.http + self.converted
        reserved += self.throttled * len(config.listeners)
        self.shared = self.limit - reserved
        self.clients = self.shared * 3 // 4
        if self.shared < _MIN_SHARED:
            raise ConfigError(
                f"the file descriptor limit of {limit} is too low for these listeners and threads; "
                f"raise it to at least {2 * (reserved + _MIN_SHARED)} (ulimit -n, LimitNOFILE)"
            )

    def for_connections(self, files: OpenFileBound, clock: Clock) -> ConnectionBudget:
        """The socket server's part. Logs close `files` as connections arrive, and may reopen them as they leave."""

        def make_room(connections: int) -> int:
            files.fit_into(self.shared - min(connections, self.clients))
            keep_spares(self.spare)
            return max(0, len(files.in_flight) - (self.shared - self.clients))

        files.fit_into(self.shared)
        return ConnectionBudget(
            clock,
            clients=self.clients,
            brokers=self.brokers,
            throttled=self.throttled,
            broker_listeners=self._broker_listeners,
            make_room=make_room,
        )


def _fixed(config: KafkaConfig) -> int:
    default_threads = config.get_int("num.network.threads")
    listeners = sum(
        _PER_LISTENER + _PER_NETWORK_THREAD * (own.network_threads or default_threads)
        for own in listener_limits(config).values()
    )
    return _PROCESS + listeners + len(config.log_dirs) + _PER_CLEANER_THREAD * config.get_int("log.cleaner.threads")
