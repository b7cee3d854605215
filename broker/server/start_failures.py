"""Why a broker did not start, in one line for an operator: the cause, and what to do about it.

Only what is wrong around the broker is explained. For anything else there is no explanation, and the log shows where
it happened.

Under a service manager, the exit code is 2 if an operator has to act. A setting is invalid, names a file that cannot
be read, or conflicts with the cluster's features, or a port is privileged or set twice. Or the log directories
belong to another broker, machine or cluster, are in KRaft format, overlap, are files, or have foreign content.
Everything else gives 1, including a failed login to ZooKeeper, which an election can cause.
"""

from __future__ import annotations

import errno
import os
import re
import socket
from collections.abc import Iterable, Mapping
from pathlib import Path

from odradek.broker.cluster.feature_listener import IncompatibleFeaturesError
from odradek.broker.config.dynamic.stored_refusal import StoredConfigError
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.broker import BROKER_KEYS, synonyms_of
from odradek.broker.config.keys.definition import ConfigError, ConfigType
from odradek.controller.zk.kazoo.session import split_connect_string
from odradek.controller.zk.session import AuthenticationFailedError, ConnectTimeoutError, SessionExpiredError
from odradek.controller.zk.znodes.brokers import BrokerIdInUseError
from odradek.log.directory.files import LogDirLockedError
from odradek.log.directory.identity import LogDirLayoutError
from odradek.log.errors import InconsistentMetadataError, LogError, StorageError
from odradek.network.addresses import ForbiddenPortError
from odradek.platform import ALTERNATIVE, IS_WINDOWS
from odradek.platform.files import fs

_DISK = {errno.ENOSPC, errno.EROFS, errno.EACCES, errno.EPERM, errno.ENOTDIR, errno.EEXIST, errno.EDQUOT, errno.EIO}
_CONNECT = "zookeeper.connect"
_CONFIG_CURES = {
    "already registered by broker": "set listeners and advertised.listeners to an address that no other broker uses",
    "process.roles": "set zookeeper.connect and remove the KRaft settings (process.roles, node.id, controller.*)",
    "required configuration `zookeeper.connect`": "set it, for example zookeeper.connect=127.0.0.1:2181",
    "0.0.0.0": "specify the address that clients connect to",
    "Unable to parse": "use the form PLAINTEXT://127.0.0.1:9092",
    "--override": "for example --override broker.id=1",
}


def explain(error: BaseException, config: KafkaConfig, zookeeper_directory: Path | None = None) -> str | None:
    """The line, or None for an error that nobody expects. `zookeeper_directory` is that of a container's ZooKeeper."""
    match error:
        case ConnectTimeoutError():
            return _zookeeper(config)
        case SessionExpiredError():
            return f"{error} during startup; start the broker again"
        case AuthenticationFailedError():
            return f"{error}; check this broker's ZooKeeper credentials"
        case BrokerIdInUseError():
            return f"{str(error).removesuffix('.')}; stop the other broker, or set a unique broker.id"
        case StoredConfigError():
            return f"{error}; {error.remedy(config.get_str(_CONNECT), zookeeper_directory)}"
        case ConfigError():
            return config_explained(str(error), config.unresolved)
        case LogDirLayoutError() | IncompatibleFeaturesError():
            return str(error)
        case LogDirLockedError():
            return f"{error}; stop the other broker, or set log.dirs to a different directory"
        case InconsistentMetadataError():
            return _inconsistent(str(error))
        case StorageError():
            found = list(_disk_problems(config.log_dirs))
            return "; ".join(found) if found else f"{error}; see the preceding log lines for the cause"
        case LogError():
            return f"{error}; move anything that does not belong to this broker out of log.dirs"
        case OSError():
            return _os_error(error, config)
    return None


def config_explained(text: str, properties: Mapping[str, str]) -> str:
    """Why a configuration was refused, with the values of the keys that the text names and what to do about it."""
    named = "".join(f" ({name}={value})" for name, value in _named(text, properties).items())
    if text.startswith("log.dirs is not set"):
        return text
    for part, cure in _CONFIG_CURES.items():
        if part in text:
            return f"{text}{named}; {cure}"
    cure = "" if "cannot be honoured" in text or ALTERNATIVE in text else "; correct the broker configuration"
    return f"{text}{named}{cure}"


def _named(text: str, properties: Mapping[str, str]) -> dict[str, str]:
    """The given keys that a text names, by their own names or others of their family (log.retention.hours for
    log.retention.ms), with values that it does not name; no passwords and no addresses, which may hold some."""
    return {
        name: properties[name]
        for word in dict.fromkeys(re.findall(r"[A-Za-z][\w.-]*\w", text))
        for name in (("broker.id", "node.id") if word == "broker.id" else synonyms_of(word))
        if name in properties
        and _may_be_told(name)
        and not re.search(rf"(?<!\w){re.escape(properties[name])}(?!\w)", text)
    }


def _may_be_told(name: str) -> bool:
    key = BROKER_KEYS.get(name)
    is_address = name.endswith((".url", ".store", ".endpoint"))
    return key is not None and key.type is not ConfigType.PASSWORD and not is_address


def _zookeeper(config: KafkaConfig) -> str:
    servers, _ = split_connect_string(config.get_str(_CONNECT))
    unknown = [host for host in map(_host, servers.split(",")) if not _resolves(host)]
    if unknown:
        return f"cannot resolve ZooKeeper host {', '.join(unknown)}; correct {_CONNECT}"
    timeout = config["zookeeper.connection.timeout.ms"] or config["zookeeper.session.timeout.ms"]
    return f"no ZooKeeper server responded at {servers} within {timeout} ms; start ZooKeeper, or correct {_CONNECT}"


def _host(server: str) -> str:
    return server.strip().rpartition(":")[0].strip("[]") or server.strip()


def _resolves(host: str) -> bool:
    try:
        socket.getaddrinfo(host, None)
    except (OSError, UnicodeError):
        return False
    return True


def _inconsistent(text: str) -> str:
    if "belongs to cluster" in text:
        return f"{text}; correct {_CONNECT} (including its chroot), or set log.dirs to a different directory"
    if "version 1" in text:
        return (
            f"{text}; the directory was formatted for KRaft, which is not supported: set log.dirs to a different "
            "directory"
        )
    if "broker" in text:
        return f"{text}; correct broker.id or log.dirs"
    return f"{text}; correct the file, or set log.dirs to a different directory"


def _os_error(error: OSError, config: KafkaConfig) -> str | None:
    if isinstance(error, socket.gaierror):
        return f"{error.strerror}: cannot resolve a host in listeners; correct listeners"
    if error.errno == errno.EADDRINUSE:
        return f"{error.strerror or error}; stop the process that uses the port, or change the port in listeners"
    if error.errno == errno.EADDRNOTAVAIL:
        return (
            f"{error.strerror or error}; use a local address in listeners, and put the address that clients use in "
            "advertised.listeners"
        )
    if isinstance(error, ForbiddenPortError) and IS_WINDOWS:
        return f"{error.strerror or error}; Hyper-V or WSL may have reserved this port, so choose another"
    if isinstance(error, ForbiddenPortError):
        return f"{error.strerror or error}; use a port of 1024 or higher in listeners"
    if error.errno in _DISK:
        found = list(_disk_problems(config.log_dirs))
        return "; ".join(found) if found else f"{error}; correct log.dirs or the directory's permissions"
    return None


def _disk_problems(directories: Iterable[str]) -> Iterable[str]:
    """What is the matter with the log directories, as far as looking at them shows."""
    for name in directories:
        path = Path(name)
        there = next(each for each in (path, *path.absolute().parents) if each.exists())
        if not there.is_dir():
            yield f"log directory {name}: {there} is a file; correct log.dirs"
            continue
        state = fs.statvfs(there)
        if state.f_flag & fs.ST_RDONLY:
            yield f"log directory {name} is on a read-only file system; mount it writable, or correct log.dirs"
        elif (state.f_blocks and state.f_bavail == 0) or (state.f_files and state.f_favail == 0):
            yield f"the disk of log directory {name} is full; free some space and start the broker again"
        elif not os.access(there, os.W_OK | os.X_OK):
            yield f"log directory {name} is not writable by user {os.geteuid()}; change its owner or permissions"
