"""``odradek server``: one broker in the foreground."""

from __future__ import annotations

import contextlib
import gc
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import click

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
def command(config_file: Path, override: tuple[str, ...], log_level: str | None) -> None:
    """Run one broker. SIGTERM or Ctrl-C starts a controlled shutdown.

    Logs go to standard error, or to files in odradek.log.dir.
    """
    with _imports_for_a_broker():
        from odradek.broker.server_process import run_server
    sys.exit(run_server(config_file, list(override), None if log_level is None else log_level.upper()))


def _run_for_dev(config_file: str, log_level: str, cluster: str, control_fd: str) -> int:
    """The broker of a development cluster. It is no command, so that nobody starts it by mistake."""
    with _imports_for_a_broker():
        from odradek.broker.server_process import run_server
        from odradek.dev._faults.server import DevServer
    return run_server(Path(config_file), (), log_level, partial(DevServer, Path(cluster), int(control_fd)))


@contextlib.contextmanager
def _imports_for_a_broker() -> Iterator[None]:
    """Nothing that is imported is garbage: collecting among it is a twentieth of the start, and later ones skip it."""
    gc.disable()
    from odradek.broker.assembly.handlers import import_handlers

    yield
    import_handlers()
    gc.freeze()
    gc.enable()
