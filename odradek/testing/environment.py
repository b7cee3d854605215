"""A container's variables: read from `.env` files, and turned into settings by the image's rules.

Security that cannot be applied is refused.
"""

from __future__ import annotations

import io
import os
import re
import warnings
from collections.abc import Collection, Mapping
from pathlib import Path, PurePosixPath

from odradek.container.configuration import names
from odradek.container.configuration.variables import joined_lines
from odradek.errors import ClusterError
from odradek.network.inputs.text_files import DOTENV, read_text

_OF_LISTENER = "listener.name."
# The cluster decides where its broker listens and keeps its data, and which mode it runs in.
_OF_THE_CLUSTER = re.compile(
    r"(advertised|controller|inter\.broker|log4j|process|zookeeper)\.|broker\.id|listener|log\.dirs|node\.id"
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


def read_env_file(path: str | os.PathLike[str]) -> dict[str, str]:
    """The variables that python-dotenv finds in a file, except names without a value. Raises OSError and TextError."""
    from dotenv import dotenv_values

    found = dotenv_values(stream=io.StringIO(read_text(path, DOTENV)))
    return {name: value for name, value in found.items() if value is not None}


def normalized(env: Mapping[str, object]) -> dict[str, str]:
    """Rename Bitnami's `KAFKA_CFG_X` to `KAFKA_X`, and put each value on one line, as a properties file needs it."""
    renamed = {re.sub(f"^{names.BITNAMI_PREFIX}", names.PREFIX, name): str(value) for name, value in env.items()}
    return {name: re.sub(r"\s*[\r\n]\s*", " ", joined_lines(name, value)).strip() for name, value in renamed.items()}


def broker_settings(env: Mapping[str, str], listeners: Collection[str], ignored: Collection[str]) -> dict[str, str]:
    """The settings in a `normalized` environment. `listeners` are the names of those that the broker will have, and
    `ignored` of those that have no counterpart. Raises ClusterError; its message holds no value."""
    settings = {}
    for name, value in env.items():
        if option := _SECURITY_OPTION.search(value):
            cure = _USE_STORES if option[1].startswith("javax") else _USE_JAAS
            raise ClusterError(f"{name}: -D{option[1]} cannot be applied; {cure}, {_USE_SECURITY}")
        if not name.startswith(names.PREFIX):
            continue
        key = names.key_of(name)
        if key.startswith(_OF_LISTENER):
            listener, key = _listener_setting(key, [*listeners, *ignored])
            if listener in ignored:
                continue
            if listener is None:
                have = ", ".join(listeners)
                raise ClusterError(
                    f"{name} does not match any of the listeners ({have}); add its listener to KAFKA_LISTENERS"
                )
        elif _OF_THE_CLUSTER.match(key):
            _check_droppable(name, value)
            continue
        _check_known(name, key, value)
        if names.is_key(name):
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


def _listener_setting(key: str, listeners: Collection[str]) -> tuple[str | None, str]:
    """Return the listener that a setting belongs to, or None, and the setting's correct key.

    An underscore in the listener's name may be written once or twice, and SCRAM's hyphens in any way.
    """
    for listener in sorted(listeners, key=len, reverse=True):
        spelled = "[._-]".join(map(re.escape, re.split("[_-]", listener.lower())))
        if found := re.fullmatch(rf"{spelled}\.(.*)", key.removeprefix(_OF_LISTENER)):
            rest = re.sub(r"^scram[._-]sha[._-]", "scram-sha-", found[1])
            return listener, f"{_OF_LISTENER}{listener.lower()}.{rest}"
    return None, key


def _is_key(key: str) -> bool:
    from odradek.broker.config.honoured import OF_THE_AUTHORIZER, plain_name
    from odradek.broker.config.keys.broker import BROKER_KEYS

    return plain_name(key) in BROKER_KEYS or plain_name(key) in OF_THE_AUTHORIZER


def _is_security(name: str, value: str) -> bool:
    return bool(_SECURITY_WORD.search(name)) and value.lower() not in ("", "false", "no")


def _check_known(name: str, key: str, value: str) -> None:
    """The broker reports an unknown key only in its log, which nobody reads in a passing test."""
    if not _is_security(name, value) or _is_key(key):
        return
    if _NEVER_OF_A_PLUGIN.match(name):
        cure = _USE_STORES if re.search("SSL|TLS|CERT", name) else _USE_JAAS
        raise ClusterError(f"{name} is not a broker setting and cannot be applied; {cure}, {_USE_SECURITY}")
    unless = f" unless a plug-in reads {key}" if names.is_key(name) else ""
    warnings.warn(f"{name} is not a broker setting: it has no effect{unless}", stacklevel=5)


def _check_droppable(name: str, value: str) -> None:
    if name.startswith(("KAFKA_ZOOKEEPER_", "KAFKA_INTER_BROKER_")) and _is_security(name, value):
        raise ClusterError(
            f"{name} cannot be applied: the broker and its embedded ZooKeeper do not authenticate to each "
            "other; remove it, or use odradek.Cluster(zookeeper=..., config=...)"
        )
