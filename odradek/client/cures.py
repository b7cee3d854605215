"""What a person can do about an error of the protocol or of a connection, in a few words behind the error itself."""

from __future__ import annotations

import re
import socket
import ssl
from collections.abc import Iterator

from odradek.network.client.cluster_client import parse_bootstrap
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.socket_wrappers import AuthenticationFailed

_ACL = "ask for an ACL that allows it, or connect as another user"
_REPLICAS = "start the offline brokers, or lower min.insync.replicas; `odradek cluster health` shows them"
_HEALTH = "`odradek cluster health` shows what is wrong"

# Errors that the client, too, gives the name alone of.
_NAMED = (
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
)

CURES = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "`odradek topics list` shows the topics",
    ErrorCode.TOPIC_ALREADY_EXISTS: "choose another name, or use --if-not-exists to keep the existing topic",
    ErrorCode.INVALID_TOPIC_EXCEPTION: "use only letters, digits, '.', '_' and '-'",
    ErrorCode.INVALID_REPLICATION_FACTOR: "start more brokers, or use a smaller --replication-factor",
    ErrorCode.INVALID_PARTITIONS: "the number of partitions can only be increased",
    ErrorCode.INVALID_CONFIG: "`odradek configs describe --all` shows the keys and their values",
    ErrorCode.TOPIC_DELETION_DISABLED: "set delete.topic.enable=true on the brokers",
    ErrorCode.NON_EMPTY_GROUP: "stop its members first; `odradek groups describe --members` shows them",
    ErrorCode.GROUP_ID_NOT_FOUND: "`odradek groups list` shows the groups",
    ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC: "stop the members that consume the topic first",
    ErrorCode.NOT_ENOUGH_REPLICAS: _REPLICAS,
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND: _REPLICAS,
    ErrorCode.MESSAGE_TOO_LARGE: "send smaller records, compress them (`odradek produce --compression zstd`), or raise "
    "max.message.bytes of the topic",
    ErrorCode.RECORD_LIST_TOO_LARGE: "send smaller batches, or raise segment.bytes of the topic",
    ErrorCode.OFFSET_OUT_OF_RANGE: "`odradek get-offsets` shows the end offsets, or with --time earliest the start",
    ErrorCode.BROKER_NOT_AVAILABLE: "`odradek brokers list` shows the brokers",
    ErrorCode.LEADER_NOT_AVAILABLE: _HEALTH,
    ErrorCode.COORDINATOR_NOT_AVAILABLE: f"{_HEALTH}; fewer than three brokers need offsets.topic.replication.factor=1 "
    "and transaction.state.log.replication.factor=1",
    ErrorCode.REQUEST_TIMED_OUT: _HEALTH,
    ErrorCode.KAFKA_STORAGE_ERROR: "`odradek log-dirs` shows the directory that has failed",
    ErrorCode.UNSUPPORTED_VERSION: "`odradek api-versions` shows the versions that the brokers support",
    ErrorCode.REASSIGNMENT_IN_PROGRESS: "`odradek reassign list` shows it; wait, or cancel it",
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: _ACL,
    ErrorCode.GROUP_AUTHORIZATION_FAILED: _ACL,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: _ACL,
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: _ACL,
    ErrorCode.SECURITY_DISABLED: "set authorizer.class.name on the brokers",
    ErrorCode.SASL_AUTHENTICATION_FAILED: "check the user name and password",
    ErrorCode.RESOURCE_NOT_FOUND: "`odradek users list` shows the users",
}

_NOT_KAFKA = (
    "the listener requires SASL or TLS (use --command-config), or the port is not a Kafka listener "
    "(for example, it is ZooKeeper's or a web server's)"
)


def unreachable(servers: str, error: BaseException) -> str:
    """One line about brokers that could not be reached."""
    causes = list(_causes(error))
    text = f"{servers}: " + str(error).removeprefix(f"{servers}: ")
    trusted = "CERTIFICATE_VERIFY_FAILED" not in text
    if trusted and any(isinstance(each, AuthenticationFailed) for each in causes):
        return f"{text}; check the user name and password in the --command-config file"
    where = next((found for each in causes if (found := re.search(r"cannot connect to (\S+):(\d+)", str(each)))), None)
    if any(isinstance(each, socket.gaierror) for each in causes):
        cure = "the host name cannot be resolved: check the name and DNS"
    elif "CERTIFICATE_REQUIRED" in text:
        cure = "the broker requires a client certificate: set ssl.keystore.location in the --command-config file"
    elif not trusted:
        cure = (
            "the broker's certificate is untrusted or is for another host: check the address, and "
            "ssl.truststore.location in the --command-config file"
        )
    elif any(isinstance(each, ssl.SSLError) for each in causes):
        cure = "the TLS handshake failed: check the port, and security.protocol and ssl.* in the --command-config file"
    elif any(isinstance(each, ConnectionRefusedError) for each in causes):
        cure = "nothing is listening at that address: start the broker, or correct the address"
    elif any(isinstance(each, ProtocolError) for each in causes) or "closed by the peer" in text:
        cure = _NOT_KAFKA
    else:
        cure = "check that the broker is running and that no firewall blocks the connection"
    if where is not None and not _is_named(servers, where[1], int(where[2])):
        cure = (
            f"the cluster advertises {where[1]}:{where[2]}, which is not reachable from this machine: correct "
            "advertised.listeners"
        )
    return f"{text}; {cure}"


def _is_named(servers: str, host: str, port: int) -> bool:
    return any((each.host, each.port) == (host, port) for each in parse_bootstrap(servers))


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__


def out_of_range(offset: int, start: int, end: int) -> str:
    """OFFSET_OUT_OF_RANGE for a caller that knows the partition's start and end offsets."""
    return (
        f"offset {offset} is out of range ({ErrorCode.OFFSET_OUT_OF_RANGE.name}); use an offset from {start} to {end}"
    )


def describe(code: int, message: str | None) -> str:
    """An error code, its text, and what can be done about it."""
    error = ErrorCode.of(code)
    if error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        # Brokers give a text that names nothing, the client the name alone.
        if not message or message == error.message:
            message = "there is no such topic or partition"
        elif " " not in message:
            message = f"there is no topic or partition {message}"
    if error in _NAMED and message and " " not in message:
        message = f"{error.message} {message}"
    cure = f"; {CURES[error]}" if error in CURES else ""
    if error is ErrorCode.INVALID_TOPIC_EXCEPTION and message and "collides" in message:
        cure = "; " + ("" if "letter case" in message else "'.' and '_' count as the same: ") + "choose another name"
    if error is ErrorCode.INVALID_PARTITIONS and message and "too large" in message:
        cure = ""  # the broker's message has the remedy
    if error is ErrorCode.NOT_ENOUGH_REPLICAS and message and "The disk of" in message:
        cure = "; make room on it; `odradek log-dirs --replicas` shows the size of each replica"
    return f"{message or error.message} ({error.name}){cure}"
