"""A request whose use counts: what its answer goes through once there are quotas.

The answer is sent at once and says for how long the connection is not read afterwards (KIP-219). Requests of brokers
are exempt; those of clients that may not act as brokers count.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.quotas.rates import UNLIMITED
from odradek.broker.requests.registry import MAX_INT, Call
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from odradek.broker.quotas.client_quota import ClientQuota
    from odradek.broker.quotas.manager import Quotas
    from odradek.broker.requests.context import BrokerContext
    from odradek.network.server.requests.request import Request

_PERCENT_OF_A_NANOSECOND: Final = 100 / 1e9
_PRODUCE: Final = int(ApiKey.PRODUCE)

sanitized = lru_cache(maxsize=4096)(paths.sanitize)


def _names_of(raw: Request) -> tuple[str, str]:
    """The user and the client id, as quotas name them."""
    return sanitized(raw.connection.principal.partition(":")[2]), sanitized(raw.header.client_id or "")


def is_limited(raw: Request, quota: ClientQuota) -> bool:
    """Whether the quota applies to the sender. It is charged with the response, so it allows no reading ahead."""
    return quota.is_active and quota.largest(*_names_of(raw)) != UNLIMITED


class QuotaCall(Call[Any]):
    """A call of a client that may have quotas."""

    __slots__ = ("_charged", "_client", "_quotas", "_user")

    has_quotas = True

    def __init__(self, raw: Request, request: Any, broker: BrokerContext) -> None:
        super().__init__(raw, request, broker)
        connection = raw.connection
        connection.api_key = raw.header.api_key
        self._quotas: Quotas = broker.quotas
        self._user, self._client = _names_of(raw)
        self._charged = False

    def exempt(self) -> None:
        self._charged = True

    def respond(self, response: Any | None) -> None:
        if not self._charged:
            self.charge(has_response=response is not None)
        delay = self.throttle_time_ms
        if delay > 0 and not self.answered:
            if response is not None and hasattr(response, "throttle_time_ms"):
                response.throttle_time_ms = delay
            self.start_throttle(delay)
        super().respond(response)

    def pause(self, pause_ms: int) -> None:
        """Pause the connection after the response. If a quota throttles it too, the longer time counts."""
        self.throttle_time_ms = max(self.throttle_time_ms, pause_ms)

    def charge(self, *, has_response: bool) -> int:
        """Count the request, which `respond` otherwise does; returns the throttle time in milliseconds."""
        self._charged = True
        quotas = self._quotas
        is_produce = self.header.api_key == _PRODUCE
        bytes_delay = quotas.produce.record(self._user, self._client, self.raw.size) if is_produce else 0
        time_delay = self._request_time() if has_response else 0
        if self.throttle_time_ms or bytes_delay or time_delay:
            self._wait_for(
                [(self.throttle_time_ms, quotas.mutation), (bytes_delay, quotas.produce), (time_delay, quotas.request)]
            )
        return self.throttle_time_ms

    def _request_time(self) -> int:
        if not self._quotas.request.is_active:
            return 0
        return self._quotas.request.record(self._user, self._client, self.raw.local_ns() * _PERCENT_OF_A_NANOSECOND)

    def _wait_for(self, waits: list[tuple[int, ClientQuota]]) -> None:
        delay, quota = max(waits, key=lambda wait: wait[0])
        self.throttle_time_ms = delay
        if delay > 0:
            quota.note_throttled(self._user, self._client, delay)

    # ------------------------------------------------------------------ Fetch

    def most_bytes(self) -> int:
        """The largest answer that is not certain to be withheld."""
        largest = self._quotas.fetch.largest(self._user, self._client)
        return MAX_INT if largest == UNLIMITED else min(int(largest), MAX_INT)

    def charge_fetch(self, size: int) -> None:
        self._charged = True
        bytes_delay = self._quotas.fetch.record(self._user, self._client, size)
        self._wait_for([(bytes_delay, self._quotas.fetch), (self._request_time(), self._quotas.request)])

    def withholds(self, size: int) -> bool:
        """Whether an answer of so many bytes is held back, because a consumer has had enough for now."""
        self.charge_fetch(size)
        if self.throttle_time_ms <= 0:
            return False
        self._quotas.fetch.take_back(self._user, self._client, size)
        return True

    # ------------------------------------------------------------------ changes of topics

    def charge_mutations(self, count: int, *, strict: bool) -> None:
        """Count so many partitions made or deleted. `strict`: raises THROTTLING_QUOTA_EXCEEDED, uncounted, if the
        client has overdrawn its quota before (KIP-599)."""
        mutation = self._quotas.mutation
        if strict:
            delay = mutation.delay_ms(self._user, self._client)
            if delay > 0:
                self.throttle_time_ms = max(self.throttle_time_ms, delay)
                raise ApiError(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
            mutation.record(self._user, self._client, count)
        else:
            self.throttle_time_ms = max(self.throttle_time_ms, mutation.record(self._user, self._client, count))
