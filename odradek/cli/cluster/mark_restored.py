"""``odradek cluster mark-restored``: an operator's word that ZooKeeper has gone back to a backup."""

from __future__ import annotations

from pathlib import Path

import click

from odradek.broker.cluster.registration import MARGIN_MS, RETRY_MS
from odradek.cli.connection.zookeeper_session import FAILURES, connected
from odradek.cli.terminal.output import document
from odradek.cli.terminal.table import escaped
from odradek.client.errors import CommandError
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes.restore_mark import try_mark
from odradek.timer.clock import SystemClock
from odradek.timer.polling import wait_until


def mark_restored(connect: str | None, directory: Path | None, config_file: Path | None, wait_ms: int | None) -> None:
    """Mark ZooKeeper as restored once no broker is registered, and print the result. Raises `CommandError`."""
    if (connect and directory) or not (connect or directory or config_file):
        raise CommandError("specify --zookeeper-config, or one of --zookeeper and --zookeeper-dir", exit_code=2)
    try:
        with connected(connect, directory, config_file) as (zk, config):
            if (cluster_id := zk.cluster_id()) is None or zk.controller_epoch() is None:
                where = directory or config.get_str("zookeeper.connect")
                raise CommandError(f"ZooKeeper has no cluster at {where}; check the restored files and the chroot")
            _mark(zk, config.get_int("zookeeper.session.timeout.ms") + MARGIN_MS if wait_ms is None else wait_ms)
    except FAILURES as error:
        raise CommandError(f"cannot mark ZooKeeper as restored: {error}") from None
    text = f"Marked the ZooKeeper of cluster {cluster_id} as restored. Start the brokers, in any order."
    document({"cluster_id": cluster_id, "marked": True}, lambda: click.echo(escaped(text)))


def _mark(zk: ZkClient, wait_ms: int) -> None:
    """A registration from the backup differs from that of a running broker only in that it expires."""
    if try_mark(zk):
        return
    click.echo(f"Waiting up to {wait_ms / 1000:.0f} s for the brokers' registrations to expire.", err=True)
    if not wait_until(lambda: try_mark(zk), SystemClock(), wait_ms, RETRY_MS):
        brokers = ", ".join(map(str, zk.broker_ids())) or "the controller"
        raise CommandError(
            f"nothing was changed, because brokers are still registered ({brokers}). Stop all brokers first. If none "
            "runs, repeat the command, or give --wait-ms more than their zookeeper.session.timeout.ms"
        )
