"""The variables of the Kafka images: which of them are configuration keys, and which keys."""

from __future__ import annotations

import re

PREFIX = "KAFKA_"
BITNAMI_PREFIX = "KAFKA_CFG_"


def _variables(names: str) -> frozenset[str]:
    return frozenset(PREFIX + name for name in names.split())


BITNAMI = _variables("""
    BROKER_PASSWORD BROKER_USER CERTIFICATE_PASSWORD CLIENT_LISTENER CLIENT_LISTENER_NAME CLIENT_PASSWORDS
    CLIENT_SASL_MECHANISM CLIENT_USERS CONTROLLER_PASSWORD CONTROLLER_USER ENABLE_KRAFT INITIAL_CONTROLLERS
    INTER_BROKER_PASSWORD INTER_BROKER_USER KRAFT_CLUSTER_ID MOUNTED_CONF_DIR SKIP_KRAFT_STORAGE_INIT TLS_CLIENT_AUTH
    TLS_TRUSTSTORE_FILE TLS_TYPE ZOOKEEPER_PASSWORD ZOOKEEPER_PROTOCOL ZOOKEEPER_TLS_KEYSTORE_PASSWORD
    ZOOKEEPER_TLS_TRUSTSTORE_FILE ZOOKEEPER_TLS_TRUSTSTORE_PASSWORD ZOOKEEPER_TLS_TYPE ZOOKEEPER_TLS_VERIFY_HOSTNAME
    ZOOKEEPER_USER""")
"""Variables that only Bitnami's image has."""

LISTENER_CLIENT_AUTH = re.compile(r"KAFKA_TLS_(.+)_CLIENT_AUTH")

BITNAMI_ALIASES = _variables("""
    ADVERTISED_LISTENERS AUTO_CREATE_TOPICS_ENABLE BROKER_ID CONTROLLER_QUORUM_VOTERS DEFAULT_REPLICATION_FACTOR
    DELETE_TOPIC_ENABLE INTER_BROKER_LISTENER_NAME LISTENERS LISTENER_SECURITY_PROTOCOL_MAP LOGS_DIRS LOG_DIRS
    LOG_FLUSH_INTERVAL_MESSAGES LOG_FLUSH_INTERVAL_MS LOG_MESSAGE_FORMAT_VERSION LOG_RETENTION_BYTES
    LOG_RETENTION_CHECK_INTERVALS_MS LOG_RETENTION_HOURS LOG_SEGMENT_BYTES MAX_MESSAGE_BYTES MESSAGE_MAX_BYTES NODE_ID
    NUM_IO_THREADS NUM_NETWORK_THREADS NUM_PARTITIONS NUM_RECOVERY_THREADS_PER_DATA_DIR
    OFFSETS_TOPIC_REPLICATION_FACTOR PORT_NUMBER PROCESS_ROLES SEGMENT_BYTES SOCKET_RECEIVE_BUFFER_BYTES
    SOCKET_REQUEST_MAX_BYTES SOCKET_SEND_BUFFER_BYTES SSL_ENDPOINT_IDENTIFICATION_ALGORITHM
    TRANSACTION_STATE_LOG_MIN_ISR TRANSACTION_STATE_LOG_REPLICATION_FACTOR ZOOKEEPER_CONNECT
    ZOOKEEPER_CONNECTION_TIMEOUT_MS ZOOKEEPER_CONNECT_TIMEOUT_MS""")
"""The only keys that Bitnami's image takes without `CFG_`. They win over the form with it."""

BITNAMI_RENAMED = {
    "KAFKA_LOGS_DIRS": "log.dirs",
    "KAFKA_MAX_MESSAGE_BYTES": "message.max.bytes",
    "KAFKA_PORT_NUMBER": "port",
    "KAFKA_SEGMENT_BYTES": "log.segment.bytes",
    "KAFKA_ZOOKEEPER_CONNECT_TIMEOUT_MS": "zookeeper.connection.timeout.ms",
}

SECRET_FILES = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
}
"""Apache's and Confluent's names of files in /etc/kafka/secrets, and the keys that they set."""

NO_EFFECT = {
    **dict.fromkeys(
        _variables("DEBUG GC_LOG_OPTS HEAP_OPTS JVM_PERFORMANCE_OPTS TOOLS_LOG4J_LOGLEVEL"), "there is no JVM"
    ),
    **dict.fromkeys(
        _variables("JMX_HOSTNAME JMX_OPTS JMX_PORT") | {"JMX_PORT"},
        "there is no JMX; set KAFKA_ODRADEK_HTTP_PORT for Prometheus metrics",
    ),
    **dict.fromkeys(
        _variables("CLIENT_LISTENER CLIENT_LISTENER_NAME CLIENT_SASL_MECHANISM"),
        "no producer.properties or consumer.properties is generated",
    ),
    **dict.fromkeys(
        _variables("CONTROLLER_PASSWORD CONTROLLER_USER SKIP_KRAFT_STORAGE_INIT"), "there is no KRaft controller"
    ),
    **dict.fromkeys(
        (
            "CONFLUENT_METRICS_ENABLE",
            "CONFLUENT_METRICS_REPORTER_BOOTSTRAP_SERVERS",
            "CONFLUENT_SUPPORT_METRICS_ENABLE",
        ),
        "Confluent's metrics reporters are not included",
    ),
    "KAFKA_DATA_DIRS": "set KAFKA_LOG_DIRS to choose the log directories",
}
"""Variables that are harmless to ignore, and why they are."""

_OF_THE_ENTRY_POINT = _variables("""
    BROKER_ID_COMMAND CLUSTER_ID CONTROLLER_QUORUM_VOTERS_COMMAND CREATE_TOPICS CREATE_TOPICS_SEPARATOR CUB_ZK_TIMEOUT
    HOME IMAGE LOG4J_LOGGERS LOG4J_OPTS LOG4J_ROOT_LOGLEVEL NODE_ID_COMMAND OPTS VERSION""")
_NOT_KEYS = frozenset({*BITNAMI, *SECRET_FILES, *NO_EFFECT, *_OF_THE_ENTRY_POINT})

_MIXED_CASE = dict.fromkeys(
    ("zookeeper.client.cnxn.socket", "zookeeper.clientcnxnsocket"), "zookeeper.clientCnxnSocket"
)
_SERVICE_LINK = re.compile(r".+_(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT_\d+_(TCP|UDP|SCTP)(_.+)?)")


def key_of(variable: str) -> str:
    """The configuration key of a variable: `___` is a dash, `__` an underscore, `_` a dot."""
    is_bitnami = variable.startswith(BITNAMI_PREFIX)
    name = variable.removeprefix(BITNAMI_PREFIX if is_bitnami else PREFIX).lower()
    key = "_".join(part.replace("_", ".") for part in name.replace("___", "-").split("__"))
    if is_bitnami:
        key = re.sub(r"^(listener\.name\.(?:.+\.)??sasl)\.(ssl|plaintext)\.", r"\1_\2.", key)
    return _MIXED_CASE.get(key, key)


def is_key(variable: str) -> bool:
    """Whether the variable sets a configuration key directly."""
    return variable.startswith(PREFIX) and variable not in _NOT_KEYS and not LISTENER_CLIENT_AUTH.fullmatch(variable)


def is_service_link(variable: str, value: str) -> bool:
    """Whether Kubernetes or a Docker link set the variable, for a service of any name."""
    if variable.endswith("_PORT") and value.startswith(("tcp://", "udp://", "sctp://")):
        return True
    return _SERVICE_LINK.fullmatch(variable) is not None
