"""Turns the environment of a Kafka container into broker settings, and refuses security that it cannot apply."""

from __future__ import annotations

import re
import warnings
from collections.abc import Collection, Mapping
from pathlib import Path, PurePosixPath

from odradek.errors import ClusterError

_PREFIX = "KAFKA_"
_OF_LISTENER = "KAFKA_LISTENER_NAME_"
# Where a container's broker listens and keeps its data, which mode it runs in, and how its JVM does.
_NOT_SETTINGS = (
    "KAFKA_ADVERTISED_",
    "KAFKA_BROKER_ID",
    "KAFKA_CONTROLLER_",
    "KAFKA_HEAP_",
    "KAFKA_INTER_BROKER_",
    "KAFKA_JMX_",
    "KAFKA_JVM_",
    "KAFKA_LISTENER",
    "KAFKA_LOG4J_",
    "KAFKA_LOG_DIRS",
    "KAFKA_NODE_ID",
    "KAFKA_OPTS",
    "KAFKA_PROCESS_",
    "KAFKA_ZOOKEEPER_",
)
_SECURITY_WORD = re.compile(
    r"(?:^|_)(?:ACLS?|AUTH\w*|CREDENTIALS?|JAAS|PASSWORDS?|SASL|SECURITY|SSL|TLS|USERS?)(?:_|$)"
)
# The images' own variables, which their scripts turn into settings, and misspelled keys.
_NEVER_OF_A_PLUGIN = re.compile(r"KAFKA_(?:SSL|TLS|SASL|SECURITY|CLIENT|CERTIFICATE|LISTENER)_")
_SECURITY_OPTION = re.compile(r"-D(java\.security\.(?:auth\.|krb5\.)[\w.]+|javax\.net\.ssl\.[\w.]+)")
_USE_SECURITY = 'or use KafkaContainer(security="SASL_SSL")'
_USE_JAAS = "set KAFKA_LISTENER_NAME_<LISTENER>_<MECHANISM>_SASL_JAAS_CONFIG"
_USE_STORES = "set KAFKA_SSL_KEYSTORE_LOCATION, KAFKA_SSL_TRUSTSTORE_LOCATION and their _PASSWORD variables"
_SEPARATORS = {"_": ".", "__": "_", "___": "-"}


def normalized(env: Mapping[str, object]) -> dict[str, str]:
    """With Bitnami's `KAFKA_CFG_X` as `KAFKA_X`, and each value on one line, as a properties file needs it."""
    return {
        re.sub("^KAFKA_CFG_", _PREFIX, name): re.sub(r"\\?\s*[\r\n]\s*", " ", str(value)).strip()
        for name, value in env.items()
    }


def broker_settings(env: Mapping[str, str], listeners: Collection[str], ignored: Collection[str]) -> dict[str, str]:
    """The settings in a `normalized` environment. `listeners` are the names of those that the broker will have, and
    `ignored` of those that have no counterpart. Raises ClusterError; its message holds no value."""
    settings = {}
    for name, value in env.items():
        if option := _SECURITY_OPTION.search(value):
            cure = _USE_STORES if option[1].startswith("javax") else _USE_JAAS
            raise ClusterError(f"{name}: -D{option[1]} cannot be applied; {cure}, {_USE_SECURITY}")
        if name.startswith(_OF_LISTENER):
            listener, key = _listener_setting(name, [*listeners, *ignored])
            if listener is not None and listener in listeners:
                _check_known(name, key if _is_key(key) else key.partition(".")[2], value)
                settings[f"listener.name.{listener.lower()}.{key}"] = value
            elif listener not in ignored:
                have = ", ".join(listeners)
                raise ClusterError(
                    f"{name} does not match any of the listeners ({have}); add its listener to KAFKA_LISTENERS"
                )
        elif name.startswith(_NOT_SETTINGS):
            _check_droppable(name, value)
        elif name.startswith(_PREFIX):
            key = _key(name.removeprefix(_PREFIX))
            _check_known(name, key, value)
            settings[key] = value
    return settings


def with_host_paths(settings: Mapping[str, str], volumes: Mapping[str, str]) -> tuple[dict[str, str], list[str]]:
    """Replaces values that are paths inside a volume. `volumes` maps host paths to container paths.

    Returns the settings, and the host paths that no setting refers to.
    """
    deepest_first = sorted(volumes.items(), key=lambda volume: -len(volume[1]))
    replaced, used = dict(settings), set()
    for key, value in settings.items():
        path = PurePosixPath(value)
        for host, inside in deepest_first:
            if path.is_absolute() and path.is_relative_to(inside):
                replaced[key] = str(Path(host).absolute() / path.relative_to(inside))
                used.add(host)
                break
    return replaced, [host for host in volumes if host not in used]


def _key(name: str) -> str:
    return re.sub("_{1,3}", lambda found: _SEPARATORS[found[0]], name.lower())


def _listener_setting(name: str, listeners: Collection[str]) -> tuple[str | None, str]:
    """An underscore in the listener's name may be written once or twice, and SCRAM's hyphens in any way."""
    rest = name.removeprefix(_OF_LISTENER)
    for listener in sorted(listeners, key=len, reverse=True):
        spelled = "[_-]{1,3}".join(map(re.escape, re.split("[_-]", listener)))
        if found := re.match(f"{spelled}_", rest, re.IGNORECASE):
            return listener, re.sub(r"^scram[._-]sha[._-]", "scram-sha-", _key(rest[found.end() :]))
    return None, ""


def _is_key(key: str) -> bool:
    from odradek.broker.config.broker_keys import BROKER_KEYS
    from odradek.broker.config.honoured import OF_THE_AUTHORIZER

    return key in BROKER_KEYS or key in OF_THE_AUTHORIZER


def _is_security(name: str, value: str) -> bool:
    return bool(_SECURITY_WORD.search(name)) and value.lower() not in ("", "false", "no")


def _check_known(name: str, key: str, value: str) -> None:
    """The broker reports an unknown key only in its log, which nobody reads in a passing test."""
    if not _is_security(name, value) or _is_key(key):
        return
    if _NEVER_OF_A_PLUGIN.match(name):
        cure = _USE_STORES if re.search("SSL|TLS|CERT", name) else _USE_JAAS
        raise ClusterError(f"{name} is not a broker setting and cannot be applied; {cure}, {_USE_SECURITY}")
    warnings.warn(f"{name} is not a broker setting: it has no effect unless a plug-in reads {key}", stacklevel=5)


def _check_droppable(name: str, value: str) -> None:
    if name.startswith(("KAFKA_ZOOKEEPER_", "KAFKA_INTER_BROKER_")) and _is_security(name, value):
        raise ClusterError(
            f"{name} cannot be applied: the broker and its embedded ZooKeeper do not authenticate to each "
            "other; remove it, or use odradek.Cluster(zookeeper=..., config=...)"
        )
