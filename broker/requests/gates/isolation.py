"""What an isolated broker does with requests: see `broker/replication/leader/isolation.py`.

A client looks for another leader or coordinator when its connection closes. An error would not do, since the client
could then have a later write accepted on the same connection, or ask this broker again and again.

| request                                       | its connection is closed, after the responses before it |
|-----------------------------------------------|---------------------------------------------------------|
| Produce, unless `acks=0`                      | if it names a replicated partition that is led here     |
| of a group member or a transactional producer | if its coordinator's partition is one                   |
| of a share consumer                           | always                                                  |
| a consumer's Fetch of a replicated partition  | if it waits, and only after its own response            |

Three responses would make a client go back to an earlier offset, if the broker has been replaced. They need a recent
sign even before it is isolated: OffsetFetch and FindCoordinator for a coordinator on this broker
(`holds_for_coordinators`), and OFFSET_OUT_OF_RANGE beyond the end of a log (`fetch/responses.py`).

All others are served, so that the last broker of a cluster can still be read.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.fetch.readers import ClientReader
from odradek.broker.requests.gates.used_partitions import Named, of_transaction, of_writing_group, produced
from odradek.broker.requests.registry import Call
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.requests.request import Request

Picks = Callable[[Request], bool]


def _acknowledged(call: Call[Any]) -> Iterable[TopicPartition]:
    return produced(call) if call.request.acks else ()


_NAMED: Final[dict[int, Named]] = {
    ApiKey.PRODUCE: _acknowledged,
    **dict.fromkeys((ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP, ApiKey.HEARTBEAT, ApiKey.LEAVE_GROUP), of_writing_group),
    **dict.fromkeys((ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.SHARE_GROUP_HEARTBEAT), of_writing_group),
    **dict.fromkeys((ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT, ApiKey.OFFSET_DELETE), of_writing_group),
    **dict.fromkeys((ApiKey.INIT_PRODUCER_ID, ApiKey.ADD_PARTITIONS_TO_TXN), of_transaction),
    **dict.fromkeys((ApiKey.ADD_OFFSETS_TO_TXN, ApiKey.END_TXN), of_transaction),
}
_OF_SHARES: Final = ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE


def is_turned_away(broker: BrokerContext, request: Request) -> bool:
    """Whether the request has to close its connection."""
    manager, key = broker.replica_manager, request.header.api_key
    if not broker.isolation.is_isolated:
        return False
    if (named := _NAMED.get(key)) is None:
        return key in _OF_SHARES
    try:
        call = Call(request, request.message, broker)
    except ProtocolError:  # the dispatcher refuses it
        return False
    return any(broker.isolation.concerns(manager.partitions.get(tp)) for tp in named(call))


def holds_for_coordinators(call: Call[Any], coordinators: Iterable[TopicPartition]) -> bool:
    """Whether the request is held, because this broker leads one of these partitions and may have been replaced."""
    isolation, partitions = call.broker.isolation, map(call.broker.replica_manager.partitions.get, coordinators)
    if is_held := any(map(isolation.doubts_offsets, filter(isolation.concerns, partitions))):
        isolation.hold_read(call.raw)
    return is_held


def end_waits(broker: BrokerContext, close_unanswered: Callable[[Picks], None]) -> None:
    """For a broker that is unconfirmed or isolated. A follower's fetch ends too, since only its next is a sign."""
    manager = broker.replica_manager
    is_isolated = broker.isolation.is_isolated
    for reader in list(manager.delayed.fetch.waiting):
        if not isinstance(reader, ClientReader) or reader.is_downloading:
            continue
        if reader.is_broker:
            reader.force_complete()
        elif is_isolated and _waits_in_vain(broker, reader):
            for request, _, _ in reader.members:
                request.close_later(0)
            reader.force_complete()
    if is_isolated:
        close_unanswered(partial(is_turned_away, broker))


def _waits_in_vain(broker: BrokerContext, reader: ClientReader) -> bool:
    manager = broker.replica_manager
    entries = filter(None, (each.entry for each in reader.all_wanted()))
    return any(broker.isolation.is_replicated(manager.partitions.get(tp)) for tp, _ in entries)
