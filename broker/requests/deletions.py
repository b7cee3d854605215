"""The topics that have left the metadata. They tell a deleted topic from one that is yet to be announced."""

from __future__ import annotations

from collections import OrderedDict
from typing import Final

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.network.server.requests.request import Request
from odradek.timer.clock import Clock

MAX_ENTRIES: Final = 10_000
"""Beyond this many names and ids the oldest are forgotten, and count as topics that were never known."""
MAX_AGE_NS: Final = 300 * 10**9
"""By then clients have refreshed their metadata, so one that uses the name has heard that it is back."""
RECONNECT_NS: Final = 2 * 10**9
"""A client's connection that opens this soon after a refusal counts as the successor of the refused one."""


class Deletions:
    """Lock-free: the metadata cache serializes `note`, and every other access is one step."""

    def __init__(self) -> None:
        self._times_ns: OrderedDict[str | bytes, int] = OrderedDict()
        self._refusals_ns: dict[int, int] = {}
        """By the hash of a deletion and a client, the time at which `refuse_if_unaware` last refused it."""

    def note(self, clock: Clock, old: MetadataSnapshot, new: MetadataSnapshot) -> None:
        """Call this before any request can see `new`."""
        times = self._times_ns
        for topic in _only_in(new, old):
            times.pop(topic, None)
        times.update(dict.fromkeys(_only_in(old, new), clock.monotonic_ns()))
        while len(times) > MAX_ENTRIES:
            times.popitem(last=False)

    def time_ns(self, topic: str | bytes, now_ns: int) -> int | None:
        """When the topic with this name or id was deleted, by the monotonic clock; None if it may have returned."""
        deleted_ns = self._times_ns.get(topic)
        is_outdated = deleted_ns is not None and isinstance(topic, str) and now_ns - deleted_ns > MAX_AGE_NS
        return None if is_outdated else deleted_ns

    def refuse_if_unaware(self, request: Request, name: str, deleted_ns: int) -> bool:
        """Whether the request gets no hold, because its sender was connected during the deletion and means that topic.

        The refusal is noted for its next connection: while the deletion lasts, librdkafka keeps its old metadata.
        """
        connection, refusals = request.connection, self._refusals_ns
        key = hash((name, deleted_ns, connection.client_host, request.header.client_id))
        refused_ns = refusals.get(key)
        if connection.opened_ns > (deleted_ns if refused_ns is None else refused_ns + RECONNECT_NS):
            return False
        if len(refusals) >= MAX_ENTRIES:
            refusals.clear()
        refusals[key] = request.received_ns
        return True


def _only_in(one: MetadataSnapshot, other: MetadataSnapshot) -> list[str | bytes]:
    return [*(one.topics.keys() - other.topics.keys()), *(one.topic_names.keys() - other.topic_names.keys())]
