"""What the controller needs to know of the broker's configuration."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class ControllerConfig:
    """The controller's settings, named after their keys. The dynamic ones may change while it runs."""

    broker_id: int
    inter_broker_listener: str = "PLAINTEXT"
    control_plane_listener: str | None = None
    delete_topic_enable: bool = True
    unclean_leader_election_enable: bool = False
    auto_leader_rebalance_enable: bool = True
    leader_imbalance_check_interval_seconds: int = 300
    leader_imbalance_per_broker_percentage: int = 10
    controller_socket_timeout_ms: int = 30000
    request_timeout_ms: int = 30000
    odradek_election_wait_ms: int = 300_000
    odradek_replicas_share_machines: bool = False

    @property
    def control_listener(self) -> str:
        """The listener on which brokers take the controller's requests."""
        return self.control_plane_listener or self.inter_broker_listener
