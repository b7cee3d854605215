"""Three brokers whose only listener is SASL_SSL, with their users, ACLs and topics."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from confluent_kafka import admin

from odradek.network.client.connection import Connection
from odradek.network.client.security import client_security
from odradek.network.protocol.message import Request
from tests.campaign.production.plan import PREFIX, Topic
from tests.support.certificates import Authority, server_settings
from tests.support.cluster import CLOCK, KAFKA4, SYNCS, Broker, Cluster
from tests.support.ensemble import Ensemble
from tests.support.sasl import jaas

ADMIN, WRITER, READER = "admin", "writer", "reader"
_MECHANISMS = {ADMIN: "PLAIN", WRITER: "SCRAM-SHA-256", READER: "SCRAM-SHA-256"}
_GRANTS = (
    (WRITER, "WRITE", "TOPIC"),
    (WRITER, "WRITE", "TRANSACTIONAL_ID"),
    (READER, "READ", "TOPIC"),
    (READER, "READ", "GROUP"),
)
SESSION_TIMEOUT_S = 18
_SETUP_TIMEOUT_S = 280
_SETTINGS = {
    **KAFKA4,
    **SYNCS,
    "security.inter.broker.protocol": "SASL_SSL",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas(
        "PLAIN", username=ADMIN, password="admin-secret", user_admin="admin-secret"
    ),
    "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": jaas("SCRAM-SHA-256"),
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": f"User:{ADMIN}",
    "auto.create.topics.enable": "false",
    "min.insync.replicas": "2",
    "zookeeper.session.timeout.ms": str(SESSION_TIMEOUT_S * 1000),
    "leader.imbalance.check.interval.seconds": "60",
}


class Deployment:
    """Only the brokers and the campaign's own checks log in as the super user."""

    def __init__(self, directory: Path, ensemble: Ensemble) -> None:
        self.directory = directory
        self.ensemble = ensemble
        authority = Authority()
        tls = server_settings(authority.issue(), authority, directory / "keys")
        self._ca_file = tls["ssl.truststore.location"]
        self.cluster = Cluster(["odradek"] * 3, directory, f"{ensemble.connect}/kafka/production", _SETTINGS | tls)
        for broker in self.cluster.brokers:
            broker.settings["listeners"] = f"SASL_SSL://{broker.address}"

    def java_settings(self, user: str) -> dict[str, str]:
        """For the Java client, Spark and Odradek's own client."""
        return {
            "bootstrap.servers": self.cluster.bootstrap,
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": _MECHANISMS[user],
            "sasl.jaas.config": jaas(_MECHANISMS[user], username=user, password=f"{user}-secret"),
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self._ca_file,
        }

    def properties_file(self, user: str, more: Mapping[str, object] | None = None) -> Path:
        """`java_settings` as a file."""
        file = self.directory / f"{user}.properties"
        settings = {**self.java_settings(user), **(more or {})}
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return file

    def librdkafka_settings(self, user: str) -> dict[str, Any]:
        return {
            "bootstrap.servers": self.cluster.bootstrap,
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": _MECHANISMS[user],
            "sasl.username": user,
            "sasl.password": f"{user}-secret",
            "ssl.ca.location": self._ca_file,
            "log_level": 0,
        }

    def connect(self, broker: Broker, user: str = ADMIN) -> Connection:
        """Raises OSError."""
        wrap = client_security(self.java_settings(user), CLOCK)
        return Connection(broker.host, broker.port, "campaign", CLOCK, wrap=wrap)

    def call(self, broker: Broker, request: Request, version: int, user: str = ADMIN) -> Any:
        """One request to one broker, without retries. Raises OSError."""
        connection = self.connect(broker, user)
        try:
            return connection.call(request, version)
        finally:
            connection.close()

    def provision(self, topics: Sequence[Topic]) -> None:
        """Create the users, their ACLs and the topics."""
        client = admin.AdminClient(self.librdkafka_settings(ADMIN) | {"socket.timeout.ms": _SETUP_TIMEOUT_S * 1000})
        scram = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_256, 4096)
        users = [
            admin.UserScramCredentialUpsertion(user, scram, f"{user}-secret".encode()) for user in (WRITER, READER)
        ]
        _wait(client.alter_user_scram_credentials(users))
        acls = [
            admin.AclBinding(resource, PREFIX, "PREFIXED", f"User:{user}", "*", operation, "ALLOW")
            for user, operation, resource in _GRANTS
        ]
        _wait(client.create_acls(acls))
        new = [admin.NewTopic(topic.name, topic.partitions, 3, config=topic.config) for topic in topics]
        for first in range(0, len(new), 250):
            _wait(client.create_topics(new[first : first + 250], operation_timeout=_SETUP_TIMEOUT_S))


def _wait(futures: Mapping[Any, Future[Any]]) -> None:
    for future in futures.values():
        future.result()
