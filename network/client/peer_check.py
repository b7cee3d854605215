"""Checks that a broker's new connection has reached the broker that it was meant for.

A name can lead to another broker, as when containers swap their IP addresses while DNS still has the old ones. Requests
between brokers do not name their receiver, so that broker would obey them.

The question is a tag in ApiVersions. Version 5 has a field for it (KIP-1242), but a cluster serves that version only
with the `kafka4` feature, so it is used only for earlier releases that offer it.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.network.protocol.replica_tags import MARK, Identity, carried
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.network.version import SOFTWARE_NAME, VERSION
from odradek.timer.news import News

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.client.peer_check")

_WITH_TAGS: Final = 3
_WITH_DESTINATION: Final = 5

Ask = Callable[[ApiVersionsRequest, int], ApiVersionsResponse]


class PeerCheck:
    """Checks all connections of one broker, and logs each wrong peer once. Any thread may use it."""

    def __init__(self, cluster_id: str, clock: Clock) -> None:
        self._cluster_id = cluster_id
        self._news = News(clock)
        self.misses: Counter[int] = Counter()
        """How often each broker was missed, so that the next connection begins with another of its name's addresses."""

    def proves(self, ask: Ask, broker_id: int, address: str) -> bool:
        """Whether the peer is this broker; False if it cannot tell. Raises `ConnectionFailed` if it is another."""
        request = ApiVersionsRequest(
            client_software_name=SOFTWARE_NAME,
            client_software_version=VERSION,
            cluster_id=self._cluster_id,
            node_id=broker_id,
            unknown_tags=MARK,
        )
        response = ask(request, _WITH_TAGS)
        if (peer := carried(response, Identity)) is not None:
            if (peer.cluster_id, peer.broker_id) == (self._cluster_id, broker_id):
                return True
            cluster = "" if peer.cluster_id == self._cluster_id else f" of cluster {peer.cluster_id}"
            reached = f"broker {peer.broker_id}{cluster}"
        elif any(it.api_key == ApiKey.API_VERSIONS and it.max_version >= _WITH_DESTINATION for it in response.api_keys):
            if (code := ask(request, _WITH_DESTINATION).error_code) != ErrorCode.REBOOTSTRAP_REQUIRED:
                return not code
            reached = "another broker"
        else:
            return False
        self.misses[broker_id] += 1
        cause = f"the address {address} of broker {broker_id} leads to {reached}"
        if self._news.is_new((broker_id, reached)):
            logger.warning("%s, so it gets no requests; check DNS and advertised.listeners if this lasts", cause)
        raise ConnectionFailed(cause)
