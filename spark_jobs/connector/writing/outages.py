"""Decides how long a write waits for a cluster that does not respond."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterable

from pyspark import TaskContext

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ProtocolError
from odradek.spark_jobs.connector.writing.effectively_once import BATCH_ID
from odradek.spark_jobs.options.write import WriteOptions
from odradek.spark_jobs.workers.contact import Contact

logger = logging.getLogger("spark_jobs.connector.writing.outages")

_GREETING_MS = 3_000
ABORT_MS = 15_000
"""Open transactions hold up readers, but `query.stop()` waits for their abort."""
_greeted: set[tuple[str, str | None]] = set()


def look_up(options: WriteOptions, client: ClusterClient) -> None:
    """Send a task's first request, which also makes a kept client forget the brokers that have left."""
    if Contact(options.bootstrap_servers).is_set():
        timeout_ms = None
    elif options.has_max_block and _task_property(BATCH_ID) not in (None, "0"):  # perhaps on a new executor
        timeout_ms = options.max_block_ms
    else:
        timeout_ms = min(options.max_block_ms, options.request_timeout_ms)
    client.metadata([options.topic] if options.topic else [], timeout_ms)


def greet(options: WriteOptions, client: ClusterClient) -> None:
    """Try once to reach the cluster for a stream that has no rows yet, since its first may come during an outage."""
    run = options.bootstrap_servers, _task_property("spark.jobGroup.id")
    if _task_property(BATCH_ID) is None or run in _greeted or Contact(options.bootstrap_servers).is_set():
        return
    _greeted.add(run)
    with contextlib.suppress(OSError, ProtocolError):  # the first row reports it
        client.metadata([], _GREETING_MS)


def can_abort(client: ClusterClient, transactional_ids: Iterable[str]) -> bool:
    """Wait briefly for any broker, and warn if none responds."""
    try:
        client.metadata([], ABORT_MS)
    except OSError as error:
        warn_of_open_transactions(transactional_ids, error)
        return False
    return True


def warn_of_open_transactions(transactional_ids: Iterable[str], reason: object) -> None:
    logger.warning(
        "cannot abort the transactions of %s (%s); read_committed consumers may wait until the write is run again, "
        "until `odradek transactions fence` ends them, or for kafka.transaction.timeout.ms",
        ", ".join(transactional_ids) or "this write",
        reason,
    )


def _task_property(name: str) -> str | None:
    task = TaskContext.get()
    return None if task is None else task.getLocalProperty(name)
