"""Who is writing and reading, for users who have `Describe` on the cluster."""

from __future__ import annotations

from http import HTTPStatus
from typing import Any

from odradek.broker.console.access import Problem
from odradek.broker.console.question import Question
from odradek.broker.console.reading import BROKER_TIMEOUT_MS
from odradek.client.admin.clients import NEEDS_DESCRIBE, list_clients
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode


def clients(client: ClusterClient, question: Question) -> Any:
    """A row for each client, or each user: its names, brokers, open and closed connections, bytes in and out."""
    with_brokers, by_user = (bool(question.number(name, 0, high=1)) for name in ("brokers", "users"))
    try:
        found, silent = list_clients(client, BROKER_TIMEOUT_MS, with_brokers=with_brokers, by_user=by_user)
    except ApiError as error:
        if error.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise
        raise Problem(HTTPStatus.FORBIDDEN, error.code.name, NEEDS_DESCRIBE) from None
    rows = [[it.names, sorted(it.brokers), it.connections, it.closed, it.bytes_in, it.bytes_out] for it in found]
    return {"clients": rows, "silent": silent}
