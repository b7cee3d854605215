"""``odradek server``: one broker, or one for each core, in the foreground."""

from __future__ import annotations

import contextlib
import gc
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import click

from odradek.platform import IS_WINDOWS, left_out

LOG_LEVELS = ("DEBUG", "INFO", "WARNING", "ERROR")


@click.command("server")
@click.option(
    "--config",
    "config_file",
    required=True,
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="server.properties with Kafka's keys.",
)
@click.option(
    "--override", multiple=True, metavar="KEY=VALUE", help="Override a key of the configuration file. Repeatable."
)
@click.option(
    "--log-level",
    type=click.Choice(LOG_LEVELS, case_sensitive=False),
    help="Level of the root logger. Default: the level in log4j.properties, or INFO.",
)
@click.option(
    "--processes",
    default="1",
    show_default=True,
    metavar="N|auto",
    envvar="ODRADEK_PROCESSES",
    help="Run this many brokers from the one configuration; auto runs one for each usable core. Each further broker "
    "adds odradek.processes.port.step to the ports.",
)
def command(config_file: Path, override: tuple[str, ...], log_level: str | None, processes: str = "1") -> None:
    """Run one broker. SIGTERM or Ctrl-C starts a controlled shutdown.

    Logs go to standard error, or to files in odradek.log.dir.
    """
    from odradek.broker.config.kafka_config import read_properties
    from odradek.broker.config.keys.definition import ConfigError
    from odradek.broker.server.command_line import parse_overrides, refuse, warn_of_unknown
    from odradek.processes.count import parse_count, supervised_config

    try:
        count = parse_count(processes)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--processes") from None
    level = None if log_level is None else log_level.upper()
    try:
        content = read_properties(config_file, parse_overrides(override))
    except (ConfigError, ValueError, OSError) as error:
        sys.exit(refuse(error, {}))
    if (config := supervised_config(content, count)) is not None:
        if IS_WINDOWS:
            sys.exit(f"odradek: {left_out('--processes')}")
        from odradek.processes.start import Launch, run_machine

        warn_of_unknown(override, config)
        sys.exit(run_machine(Launch(config, config_file, count, level)))
    with imports_for_a_broker():
        from odradek.broker.server.process import run_server
    sys.exit(run_server(config_file, list(override), level, content=content))


def run_for_supervisor(descriptor: str) -> int:
    """One of the brokers of `--processes`."""
    with imports_for_a_broker():
        from odradek.processes.child import run_child
    return run_child(int(descriptor))


def run_for_dev(config_file: str, log_level: str, cluster: str, control: str) -> int:
    """The broker of a development cluster. It is no command, so that nobody starts it by mistake."""
    with imports_for_a_broker():
        from odradek.broker.server.process import run_server
        from odradek.dev.faults.server import DevServer
    return run_server(Path(config_file), (), log_level, partial(DevServer, Path(cluster), control))


@contextlib.contextmanager
def imports_for_a_broker() -> Iterator[None]:
    """Import a broker's modules without garbage collection, and exempt them from later collections.

    Nothing that is imported is garbage, and collecting among it would take a twentieth of the start.
    """
    gc.disable()
    from odradek.broker.api import import_handlers

    yield
    import_handlers()
    gc.freeze()
    gc.enable()
