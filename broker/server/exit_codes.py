"""Chooses the exit code of a start that has failed.

By default, 2 means a `ConfigError`, and scripts rely on that. A service manager needs to know something else: whether
another start can succeed without an operator. With `ODRADEK_EXIT_CODES=service`, 2 means that it cannot.
"""

from __future__ import annotations

import errno
import os
from pathlib import Path

from odradek.broker.cluster.feature_listener import IncompatibleFeaturesError
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError, UnavailableError
from odradek.log.directory.identity import BrokenLinkError, LogDirLayoutError
from odradek.log.errors import InconsistentMetadataError, LogError, StorageError
from odradek.network.addresses import ForbiddenPortError

WRONG_CONFIGURATION = 2
_VARIABLE = "ODRADEK_EXIT_CODES"
_SERVICE = "service"


def check_exit_codes() -> None:
    """Raises `ConfigError` if the variable has an unknown value."""
    if _chosen() not in ("", _SERVICE):
        raise ConfigError(f"{_VARIABLE} must be {_SERVICE} or empty, not {_chosen()!r}")


def exit_code(error: Exception, config: KafkaConfig | None = None) -> int:
    is_final = _needs_operator(error, config) if _chosen() == _SERVICE else isinstance(error, ConfigError)
    return WRONG_CONFIGURATION if is_final else 1


def _chosen() -> str:
    return os.environ.get(_VARIABLE, "").strip()


def _needs_operator(error: Exception, config: KafkaConfig | None) -> bool:
    """Whether a failed start needs an operator, so that a restart would not help.

    In doubt the answer is no, because a needless restart costs less than a broker that stays down.
    """
    match error:
        case UnavailableError() | BrokenLinkError():
            return False
        case ConfigError() | InconsistentMetadataError() | IncompatibleFeaturesError():
            return True
        case LogDirLayoutError() | ForbiddenPortError():
            return True
        case StorageError() if config is not None:
            return all(any(map(os.path.isfile, (each, *each.parents))) for each in map(Path, config.log_dirs))
        case OSError(errno=errno.EADDRINUSE) if config is not None:
            return _has_a_port_twice(config)
    return type(error) is LogError  # a log directory has foreign content, or a partition has two logs


def _has_a_port_twice(config: KafkaConfig) -> bool:
    host, port = config["odradek.http.host"], config["odradek.http.port"]
    pairs = ({host, each.host} for each in config.listeners if port and each.port == port)
    return any(len(hosts) == 1 or hosts & {None, "", "0.0.0.0", "::"} for hosts in pairs)
