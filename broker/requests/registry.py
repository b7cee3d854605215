"""The table of APIs that this broker serves, and the `Call` a handler gets.

A handler module declares itself with `@api(ApiKey.FETCH, versions=(0, 17), audit=None)`; importing the module is what
registers it. ApiVersions advertises exactly the rows of this table, so an API that nobody has built is never offered.

A handler either returns its response, or returns `None`, keeps the `Call` and answers later, from any thread, with
exactly one of `call.respond(...)`, `call.close_connection()`. Errors are raised: `ApiError`, or a log error that
names a Kafka error code. The dispatcher turns them into the API's own error form (`error_form`). For the few requests
that Kafka closes the connection on instead, a handler raises `RefusedError`.

Every API declares its `audit`: None if it changes nothing that an operator would ask about, an `Audit` that describes
its changes, or `BY_HANDLER` if they are side effects that the response does not show.

The handler of an API that `is_grouped` takes a list of requests instead: see `contract.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, NamedTuple, TypeVar

from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.broker.requests.context import BrokerContext
    from odradek.broker.requests.contract import GroupHandler
    from odradek.network.protocol.header import RequestHeader
    from odradek.network.server.connections.connection_info import ConnectionInfo
    from odradek.network.server.requests.request import Request
    from odradek.reporting.audit import Change

RequestT = TypeVar("RequestT")
HandlerT = TypeVar("HandlerT", bound="Handler | GroupHandler")

MAX_INT = 2**31 - 1

Handler = Callable[["Call[Any]"], Any]
ErrorForm = Callable[["Call[Any]", ErrorCode, "str | None"], Any]
Quick = Callable[["BrokerContext", "Request"], bool]
VersionLimit = Callable[["KafkaConfig"], int]
"""The highest version that a broker with these settings serves."""
Condition = Callable[["KafkaConfig"], bool]
"""Whether a broker with these settings serves an API at all."""


class Audit(NamedTuple):
    """What the audit log says about the requests of an API."""

    describe: Callable[[Call[Any], Any], Iterable[Change]]
    """The changes of a call, given its response, which may be the error form. It leaves out what had no effect."""
    applies: Callable[[Call[Any]], bool] = lambda call: True


BY_HANDLER: Final = "by handler"
Audited = Audit | Literal["by handler"] | None


class RefusedError(Exception):
    """The request gets no answer: the connection is closed, and the log says why in these words."""


class Call(Generic[RequestT]):
    """One request being answered: the decoded message, who sent it, and the broker it was sent to."""

    __slots__ = (
        "_answered", "_raw", "broker", "connection", "found", "header", "on_end", "request", "throttle_time_ms",
        "unchanged",
    )  # fmt: skip

    def __init__(self, raw: Request, request: RequestT, broker: BrokerContext) -> None:
        self._raw = raw
        self._answered = False
        self.request: RequestT = request
        self.header: RequestHeader = raw.header
        self.connection: ConnectionInfo = raw.connection
        self.broker: BrokerContext = broker
        self.throttle_time_ms = 0
        self.on_end: Callable[[Any | None], None] | None = None
        """Gets the response before it is sent, or None if there is none."""
        self.unchanged: set[Hashable] = set()
        """For the audit: the objects that the handler has found to be as the request wants them."""
        self.found: dict[Any, Any] = {}
        """For the audit: what else the handler has found that the response does not tell."""

    # What a call has to do with quotas; `QuotaCall` is what this is not.
    has_quotas = False

    def exempt(self) -> None:
        """Exempt the call from quotas, because it comes from a broker."""

    def most_bytes(self) -> int:
        """The largest answer to a consumer that may be given at all."""
        return MAX_INT

    def withholds(self, size: int) -> bool:
        """Whether an answer of so many bytes to a consumer has to be held back."""
        return False

    def charge_fetch(self, size: int) -> None:
        """Count a response of so many bytes to a consumer that is sent whatever the quota."""

    def charge_mutations(self, count: int, *, strict: bool) -> None:
        """Count so many partitions made or deleted; `strict`: raises THROTTLING_QUOTA_EXCEEDED."""

    @property
    def version(self) -> int:
        return self.header.api_version

    @property
    def size(self) -> int:
        """Bytes of the request body."""
        return self._raw.size

    @property
    def raw(self) -> Request:
        """The request as the network layer knows it."""
        return self._raw

    @property
    def answered(self) -> bool:
        return self._answered

    @property
    def is_gone(self) -> bool:
        """Whether the client has gone meanwhile. The call has to be answered all the same: `close_connection` is the
        cheapest answer."""
        return self._raw.is_gone

    def respond(self, response: Any | None) -> None:
        """Answer; `None` means that nothing goes on the wire (Produce with acks=0)."""
        if self._answered:
            raise AssertionError(f"{self.header} already has a response")
        self._answered = True
        if self.on_end is not None:
            self.on_end(response)
        self._raw.respond(response)

    def close_connection(self, unsent: Any | None = None) -> None:
        """End the connection instead of answering; the errors in `unsent`, the answer that is not sent, count."""
        if self._answered:
            raise AssertionError(f"{self.header} already has a response")
        self._answered = True
        if self.on_end is not None:
            self.on_end(unsent)
        self._raw.close_connection(unsent)

    def pause(self, pause_ms: int) -> None:
        """Read no more from the connection for so long after the answer, for the broker's own sake; must precede it."""
        self.start_throttle(pause_ms)

    def start_throttle(self, throttle_time_ms: int) -> None:
        """Stop reading from the connection for a while; must precede the answer."""
        if throttle_time_ms > 0:
            self.throttle_time_ms = throttle_time_ms
            self._raw.start_throttle(throttle_time_ms)


@dataclass(frozen=True, slots=True)
class ApiHandler:
    """A row of the table."""

    key: int
    name: str
    min_version: int
    max_version: int
    handle: Callable[..., Any]
    """A `GroupHandler` if the API `is_grouped`, and otherwise a `Handler`."""
    error_form: ErrorForm
    audit: Audited
    limit: VersionLimit | None = None
    enabled: Condition | None = None
    needs_brokers: bool = False
    """Answers from what the broker knows of the live brokers, so not before it has been told (`gates/start.py`)."""
    kafka4_from: int | None = None
    """The first version that is served only with the `kafka4` feature."""
    enabled_by_kafka4: bool = False
    """With the `kafka4` feature the API is served whatever `enabled` says."""
    is_grouped: bool = False
    is_quick: Quick | None = None
    """Whether the event loop may run this request: it is short, and waits for no sync, cold read or ZooKeeper."""


HANDLERS: dict[int, ApiHandler] = {}


def api(
    key: ApiKey,
    versions: tuple[int, int],
    *,
    audit: Audited,
    error_form: ErrorForm | None = None,
    limit: VersionLimit | None = None,
    enabled: Condition | None = None,
    needs_brokers: bool = False,
    kafka4_from: int | None = None,
    enabled_by_kafka4: bool = False,
    is_grouped: bool = False,
    is_quick: Quick | None = None,
) -> Callable[[HandlerT], HandlerT]:
    """Register the decorated function as the handler of `key` for the inclusive range `versions`.

    `error_form(call, code, message)` builds the answer for a request that failed as a whole; without it a response
    with only its top-level error fields set is sent, or, where the API has none, the connection is closed. `limit`
    may lower the highest version by the broker's settings; an API that is not `enabled` by them is not served.
    `ApiHandler` explains the others.
    """

    def register(handle: HandlerT) -> HandlerT:
        if int(key) in HANDLERS and HANDLERS[int(key)].handle.__module__ != handle.__module__:
            raise ValueError(f"{key.name} is registered twice")
        spec = API[int(key)]
        if not spec.min_version <= versions[0] <= versions[1] <= spec.max_version:
            raise ValueError(
                f"cannot register the handler: {key.name} has no versions {versions}; the protocol defines "
                f"{spec.min_version} to {spec.max_version}"
            )
        form = error_form or _top_level_error
        HANDLERS[int(key)] = ApiHandler(
            int(key), spec.name, versions[0], versions[1], handle, form, audit, limit, enabled, needs_brokers,
            kafka4_from, enabled_by_kafka4, is_grouped, is_quick,
        )  # fmt: skip
        return handle

    return register


def at_most(size: int) -> Quick:
    """An `is_quick` test that accepts requests of at most `size` bytes, for an API whose cost follows from the size."""
    return lambda broker, request: request.size <= size


def handlers_for(config: KafkaConfig, *, has_kafka4: bool = False) -> dict[int, ApiHandler]:
    """The table of a broker with these settings, in a cluster with or without the `kafka4` feature."""
    table = {}
    for key, row in HANDLERS.items():
        highest = row.max_version if row.limit is None else min(row.max_version, row.limit(config))
        if row.kafka4_from is not None and not has_kafka4:
            highest = min(highest, row.kafka4_from - 1)
        is_enabled = row.enabled is None or row.enabled(config) or (has_kafka4 and row.enabled_by_kafka4)
        if highest >= row.min_version and is_enabled:
            table[key] = replace(row, max_version=highest)
    return table


def _top_level_error(call: Call[Any], code: ErrorCode, message: str | None) -> Any | None:
    response_class = API[call.header.api_key].response
    fields = getattr(response_class, "__slots__", ())
    if "error_code" not in fields:
        return None
    response = response_class()
    response.error_code = int(code)  # type: ignore[attr-defined]
    if "error_message" in fields:
        response.error_message = message  # type: ignore[attr-defined]
    return response
