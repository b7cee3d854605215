"""Finds the transactions that a coordinator has open, and tells a reader that one is in its way."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_transactions import ListTransactionsRequest

ONGOING = "Ongoing"
LASTING_MS = 5_000
"""A reader that follows a topic mentions only a transaction that has held it for this long."""
_NAMED_PARTITIONS = 5

_Partition = TypeVar("_Partition", bound=tuple[str, int])


def open_transactions(client: ClusterClient, broker_id: int, prefix: str, timeout_ms: int | None = None) -> list[str]:
    """The sorted transactional ids with this prefix that the client may describe. Raises ApiError and OSError."""
    response = client.call_broker(broker_id, ListTransactionsRequest(state_filters=[ONGOING]), timeout_ms)
    if response.error_code:
        raise ApiError(ErrorCode.of(response.error_code), f"broker {broker_id} cannot list its transactions")
    names = (each.transactional_id for each in response.transaction_states)
    return sorted(name for name in names if name.startswith(prefix))


def stop_notice(offsets: Mapping[_Partition, int], option: str) -> str:
    """Says that a read goes no further than these offsets. `option` is the reader's way to read uncommitted records."""
    places = [f"{topic}-{number} at offset {offset}" for (topic, number), offset in sorted(offsets.items())]
    more = f" and {len(places) - _NAMED_PARTITIONS} more" if len(places) > _NAMED_PARTITIONS else ""
    return (
        f"the read stops at an open transaction in {', '.join(places[:_NAMED_PARTITIONS])}{more}; later records "
        f"can be read once it ends, or with {option}"
    )
