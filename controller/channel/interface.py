"""What the controller needs of the way to the brokers."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Protocol

from odradek.controller.zk.znodes.payloads import BrokerInfo
from odradek.network.protocol.message import Request, Response

ResponseCallback = Callable[[Any], None]


class BrokerConnection(Protocol):
    """A connection to one broker. Every method but `close` is called by one thread."""

    @property
    def closed(self) -> bool: ...

    def call(self, message: Request, version: int) -> Response:
        """Send and wait for the response; raises `OSError` or `ProtocolError`."""
        ...

    def close(self) -> None:
        """Close the connection. May be called from another thread, and then wakes `call`."""
        ...


# Opens a connection to a broker; raises OSError.
class BrokerChannels(Protocol):
    """Ordered, retried delivery of requests to each broker; nothing here blocks.

    A request is sent again until it is answered or its broker is removed, which drops what is queued.
    """

    def start(self, brokers: Iterable[BrokerInfo]) -> None:
        """Open a channel to each broker."""
        ...

    def add_broker(self, broker: BrokerInfo) -> None: ...

    def remove_broker(self, broker_id: int) -> None: ...

    def send(self, broker_id: int, request: Request, version: int, callback: ResponseCallback | None) -> None:
        """Queue a request. `callback` gets the response on the channel's thread and must only enqueue.

        Ignored for a broker without channel.
        """
        ...

    def shutdown(self) -> None:
        """Close all channels; `start` may follow."""
        ...
