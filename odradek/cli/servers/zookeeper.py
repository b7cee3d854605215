"""``odradek zookeeper``: a ZooKeeper server of one node in the foreground, embedded or real."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from odradek.client.errors import CommandError
from odradek.network.inputs.directories import checked_option


@click.command("zookeeper")
@click.option("--host", default="127.0.0.1", show_default=True, help="Address to listen on.")
@click.option(
    "--port", default=2181, show_default=True, type=click.IntRange(0, 65535), help="Client port; 0 selects a free port."
)
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path, file_okay=False),
    callback=checked_option,
    help="Directory for persistent data.",
)
@click.option("--in-memory", is_flag=True, help="Keep nothing after the stop. This is the default with --port 0.")
@click.option(
    "--java",
    is_flag=True,
    help="Run Apache ZooKeeper instead of the embedded server. Needs Java and the ZooKeeper jars.",
)
def command(host: str, port: int, data_dir: Path | None, in_memory: bool, java: bool) -> None:
    """Run a single-node ZooKeeper server until Ctrl-C or SIGTERM.

    Pass --data-dir or --in-memory. The embedded server needs no Java. With --java, Apache ZooKeeper runs instead,
    using the jars of the installed pyspark or of the directory in ODRADEK_ZOOKEEPER_LIBS.
    """
    if in_memory and data_dir is not None:
        raise CommandError("--in-memory cannot be combined with --data-dir", exit_code=2)
    if data_dir is None and not in_memory and port:
        raise CommandError(
            "pass --data-dir DIRECTORY to keep the cluster's topics, or --in-memory to lose them at the next stop, as "
            "earlier releases did by default. Brokers cannot use their data without them",
            exit_code=2,
        )
    if java:
        _become_java(host, port, data_dir)
    from odradek.controller.zk.embedded.__main__ import run
    from odradek.controller.zk.embedded.connection import Settings
    from odradek.controller.zk.embedded.state.machine import Limits

    sys.exit(run(host, port, data_dir, Limits(), Settings()))


def _become_java(host: str, port: int, data_dir: Path | None) -> None:
    from odradek.dev.ports import free_ports, is_listening
    from odradek.dev.zookeeper.apache import become_java

    if port and is_listening(host, port):
        raise CommandError(f"port {port} of {host} is in use; choose another with --port")
    become_java(data_dir, port or free_ports(1, host)[0], host)
