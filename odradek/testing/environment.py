"""A container's variables: read from `.env` files, and turned into settings by the image's rules.

Security that cannot be applied is refused.
"""

from __future__ import annotations

import io
import os
import re
import warnings
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path, PurePosixPath

from odradek.container.configuration import names
from odradek.container.configuration.variables import joined_lines
from odradek.errors import ClusterError
from odradek.network.inputs.text_files import DOTENV, MAX_BYTES, read_text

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
_MAX_BLANKS = 1000
"""python-dotenv takes quadratic time for a run of them: 0.3 s for 20,000."""
_MARK = "\ud800"
_LENIENT = re.compile(
    r"""\\(?=[abfv]) | ['"](?=\#) | ^[^=\n]*+=[ \t]++(?=\#) | (?<=[^\S \t\n]) | (?=[^\S \t\n])""", re.X | re.M
)
"""A `_MARK` after each of these keeps python-dotenv from changing a value. It would put a backspace into "C:\\bin",
cut `A="a"#b` and `A= #b` short, and strip a no-break space."""
_VARIABLE = re.compile(r"\$\{([^}:$]*+)(?::-([^}]*+))?\}")


def read_env_file(path: str | os.PathLike[str]) -> dict[str, str]:
    """`NAME=value` lines, with comments, quotes, `export`, `${NAME}` and `${NAME:-default}`.

    Raises OSError, and ValueError with the number of a line that has another form.
    """
    text = read_text(path, DOTENV)
    found: dict[str, str] = {}
    expanded = 0

    def value_of(used: re.Match[str]) -> str:
        nonlocal expanded
        value = found.get(used[1], os.environ.get(used[1], used[2] or ""))
        if (expanded := expanded + len(value)) > MAX_BYTES:
            raise ValueError(f"{os.fspath(path)}: its variables expand to more than {MAX_BYTES >> 20} MiB")
        return value

    for name, value in _entries(text, os.fspath(path)):
        head, brace, tail = value.rpartition("}")  # an unclosed `${` would be searched to the end
        found[name] = _VARIABLE.sub(value_of, head + brace) + tail
    return found


def _entries(text: str, path: str) -> Iterator[tuple[str, str]]:
    """`dotenv_values` would only log a bad line, and has no limit on what variables expand to."""
    from dotenv.parser import parse_stream

    if " " * (_MAX_BLANKS + 1) in text.replace("\t", " "):
        raise ValueError(f"{path}: it has more than {_MAX_BLANKS} blanks in a row")
    for name, value, (entry, line), is_bad in parse_stream(io.StringIO(_LENIENT.sub(rf"\g<0>{_MARK}", text))):
        if name is not None and value is not None:
            yield name.replace(_MARK, ""), value.replace(_MARK, "")
        elif is_bad or name is not None:
            line += entry.removesuffix(entry.lstrip()).count("\n")  # the entry begins with the empty lines before it
            raise ValueError(f"{path}, line {line}: expected NAME=value")


def normalized(env: Mapping[str, object]) -> dict[str, str]:
    """With Bitnami's `KAFKA_CFG_X` as `KAFKA_X`, and each value on one line, as a properties file needs it."""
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
    """An underscore in the listener's name may be written once or twice, and SCRAM's hyphens in any way."""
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
