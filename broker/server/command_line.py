"""What `odradek server` does before it has a log: it parses `--override`, and reports a wrong configuration."""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from odradek.broker.config.honoured import unknown_keys
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.server.exit_codes import WRONG_CONFIGURATION, exit_code
from odradek.broker.server.start_failures import config_explained
from odradek.log.directory.processes import PROCESSES
from odradek.log.files.meta_properties import META_PROPERTIES
from odradek.network.inputs.directories import check_setting

_OF_PROCESS = re.compile(rf"/(?:{PROCESSES}/|process-)\d+$")
"""What `--processes` appends to a configured directory."""
_FREE_TEXTS = ("broker.rack", "super.users", "zookeeper.connect")
"""Keys in whose values quotes or a comment would go unnoticed. Passwords stay as written."""
_QUOTES_OR_COMMENT = re.compile(r"""^["'\u201c]|\s#""")


def parse_overrides(overrides: Sequence[str]) -> dict[str, str]:
    """`key=value` items of `--override`. Raises `ConfigError`."""
    parsed: dict[str, str] = {}
    for item in overrides:
        key, equals, value = item.partition("=")
        if not equals or not key.strip():
            raise ConfigError(f"--override must be key=value, not {item!r}")
        parsed[key.strip()] = value.strip()
    return parsed


def require_log_dirs(config: KafkaConfig) -> None:
    """Raises `ConfigError` unless the operator has said where the records go: a reboot can erase Kafka's default.

    Each directory to write to must also be spelled as it is meant.
    """
    if config.originals.keys().isdisjoint(("log.dirs", "log.dir")):
        former = config["log.dir"]
        raise ConfigError(
            "log.dirs is not set; add log.dirs=DIRECTORY to the file, or pass --override log.dirs=DIRECTORY, with a "
            f"directory that outlasts a reboot. If this broker has data in the former default, first run `mv {former} "
            f"DIRECTORY` with a directory that does not exist yet, or stay there with log.dirs={former}"
        )
    key = "log.dir" if config["log.dirs"] is None else "log.dirs"
    written = [*((key, each) for each in config.log_dirs), ("odradek.log.dir", config["odradek.log.dir"] or "")]
    try:
        for name, path in written:
            check_setting(name, _OF_PROCESS.sub("", path))
    except ValueError as error:
        raise ConfigError(str(error)) from None


def refuse_stray_text(config: KafkaConfig) -> None:
    """Raises `ConfigError` at a broker's first start if quotes or a comment would become part of a name."""
    for key in _FREE_TEXTS:
        if _QUOTES_OR_COMMENT.search(config.originals.get(key, "")) and not any(
            Path(_OF_PROCESS.sub("", each), META_PROPERTIES).exists() for each in config.log_dirs
        ):
            raise ConfigError(
                f"{key} has quotes or a comment, which would be part of its value; remove the quotes, and move a "
                "comment to its own line"
            )


def warn_of_unknown(overrides: Sequence[str], config: KafkaConfig) -> None:
    """Prints a line for each override of an unknown key."""
    # The log has these too, but it may go to files, or its level may hide them. A JSON log gets no plain lines.
    if config["odradek.log.format"] != "json" or config["odradek.log.dir"] is not None:
        for line in unknown_keys(parse_overrides(overrides)):
            print(f"odradek server: warning: --override {line}", file=sys.stderr)


def refuse(error: Exception, properties: Mapping[str, str]) -> int:
    """Prints why the configuration cannot be used, and returns the exit status."""
    why = error if isinstance(error, OSError) else config_explained(str(error), properties)
    print(f"odradek server: {why}", file=sys.stderr)
    return exit_code(error) if isinstance(error, ConfigError) else WRONG_CONFIGURATION
