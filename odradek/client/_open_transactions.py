"""Finds the transactions that a coordinator has open."""

from __future__ import annotations

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_transactions import ListTransactionsRequest

ONGOING = "Ongoing"


def open_transactions(client: ClusterClient, broker_id: int, prefix: str, timeout_ms: int | None = None) -> list[str]:
    """The sorted transactional ids with this prefix that the client may describe. Raises ApiError and OSError."""
    response = client.call_broker(broker_id, ListTransactionsRequest(state_filters=[ONGOING]), timeout_ms)
    if response.error_code:
        raise ApiError(ErrorCode.of(response.error_code), f"broker {broker_id} cannot list its transactions")
    names = (each.transactional_id for each in response.transaction_states)
    return sorted(name for name in names if name.startswith(prefix))
