"""What the driver does about a write that has failed or was stopped, and about an earlier run that was killed."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from odradek.client.transaction import TransactionError
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError
from odradek.spark_jobs.connector.writing import effectively_once as once
from odradek.spark_jobs.connector.writing.claims import abort_claimed, fence_surplus
from odradek.spark_jobs.connector.writing.outages import ABORT_MS, can_abort, warn_of_open_transactions
from odradek.spark_jobs.connector.writing.replays import Prepared
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.write import WriteOptions
from odradek.timer.clock import SystemClock


def abort_write(options: WriteOptions, tokens: Collection[str], reported: Sequence[Prepared] = ()) -> None:
    """Abort the transactions that tasks have reported or claimed. Warns if some may stay open."""
    clock = SystemClock()
    names = [each.place.transactional_id for each in reported if each.sent]
    try:
        with options.client.open(options.bootstrap_servers, options.client_id, options.security, clock) as client:
            if not can_abort(client, names):
                return
            once.abort(client, clock, options, reported)
            if tokens:
                abort_claimed(client, clock, tokens, ABORT_MS, options.write_id)
    except (TransactionError, ApiError, UnsupportedVersion, OptionError, OSError) as error:
        warn_of_open_transactions([], error)


def abort_earlier_run(client: ClusterClient, write: str, tasks: int) -> None:
    """Abort what a run with more tasks has left open. Warns if it cannot look, since this run's rows are committed."""
    try:
        fence_surplus(client, SystemClock(), write, tasks)
    except (TransactionError, ApiError, UnsupportedVersion, OSError) as error:
        warn_of_open_transactions([f"an earlier run of {write}, if it left any"], error)
