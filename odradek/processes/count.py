"""How many processes are asked for, and whether a start needs the supervisor."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.server.command_line import require_log_dirs
from odradek.log.directory.processes import process_directories
from odradek.platform.limits import usable_cores

MAX_PROCESSES = 256


def parse_count(text: str) -> int:
    """Parses a number or `auto`. Raises ValueError."""
    text = text.strip()
    if text.lower() == "auto":
        return min(usable_cores(), MAX_PROCESSES)
    if not text.isdecimal() or not 1 <= int(text) <= MAX_PROCESSES:
        raise ValueError(f"{text!r} is neither auto nor a number from 1 to {MAX_PROCESSES}")
    return int(text)


def numbers_on_disk(log_dirs: Iterable[str]) -> set[int]:
    """The further processes that have a directory in one of the readable log directories."""
    found: set[int] = set()
    for log_dir in log_dirs:
        with suppress(OSError):
            found.update(process_directories(log_dir))
    return found


def supervised_config(properties: Mapping[str, str], count: int) -> KafkaConfig | None:
    """The configuration, if several processes are asked for or have run on these log directories.

    None leaves the start to a plain broker, which also reports a configuration that is wrong.
    """
    try:
        log_dirs = _log_dirs(properties)
        return KafkaConfig(properties) if count > 1 or numbers_on_disk(log_dirs) else None
    except (ConfigError, ValueError, OSError):
        return None


def _log_dirs(properties: Mapping[str, str]) -> list[str]:
    """Resolves no other placeholder, because a secret may come from a pipe, which can be read once."""
    prefixes = ("log.dir", "odradek.log.dir", "config.providers")
    needed = {key: value for key, value in properties.items() if key.startswith(prefixes)}
    config = KafkaConfig({"zookeeper.connect": "unused", **needed})
    require_log_dirs(config)
    return config.log_dirs
