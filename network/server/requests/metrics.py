"""Times, sizes, errors and rates of requests, by API (`kafka.network:type=RequestMetrics`).

Requests that were read and answered together are counted together, and the histograms are fed in batches. Times are
whole milliseconds, so most values of a batch are equal.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable
from functools import cache, partial
from typing import TYPE_CHECKING, Any

from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.network.server.requests.request import Request
    from odradek.reporting.metrics import Histogram, Metrics


RequestLog = Callable[[], "Callable[[Request, int], None] | None"]
"""Who is to be told of finished requests, with the time at which the answer was out; asked at every flush."""

GROUP = "kafka.network"
TYPE = "RequestMetrics"
_MS = 1_000_000
_PENDING_BOUND = 4096
_HISTOGRAMS = (
    "RequestBytes",
    "RequestQueueTimeMs",
    "LocalTimeMs",
    "RemoteTimeMs",
    "ThrottleTimeMs",
    "ResponseQueueTimeMs",
    "ResponseSendTimeMs",
    "TotalTimeMs",
)
_WITH_RECORDS = frozenset({"Produce", "Fetch"})
_CONVERSION_HISTOGRAMS = ("MessageConversionsTimeMs", "TemporaryMemoryBytes")


def no_request_log() -> None:
    """Return no request log, so that finished requests are not logged."""


class RequestMetrics:
    """Collects finished requests of one processor; used from that processor's thread only.

    At most `_PENDING_BOUND` requests wait to be counted; then `record` counts them itself.
    """

    def __init__(self, metrics: Metrics, request_log: RequestLog = no_request_log) -> None:
        self._request_log = request_log
        self._log = request_log()
        # The sizes of the requests that are alike in all else, and the conversions by the names that they count as.
        self._sizes: defaultdict[tuple[Any, ...], list[int]] = defaultdict(list)
        self._converted: defaultdict[tuple[str, ...], list[tuple[int, int]]] = defaultdict(list)
        self._pending = 0
        # Kept, because the registry builds a name and takes a lock for each look-up.
        self._histograms = cache(partial(_histograms_of, metrics))
        self._meter = cache(partial(metrics.meter, GROUP, TYPE))
        self._deprecated = DeprecatedRequests(metrics, GROUP, TYPE)
        self.requests = 0
        """Requests counted since the start; like `request_bytes` up to date with the last flush."""
        self.request_bytes = 0

    def record(self, requests: list[Request], done_ns: int) -> None:
        """Count requests whose responses were sent or dropped, and pass them to the request log if it is on."""
        first = None
        for request in requests:
            if self._log is not None:
                self._log(request, done_ns)
            if (
                first is None
                or request.response_ready_ns != first.response_ready_ns
                or request.received_ns != first.received_ns
                or request.throttle_time_ms != first.throttle_time_ms
                or request.metric_names != first.metric_names
                or request.error_codes != first.error_codes
                or request.header.api_version != first.header.api_version
            ):
                first, names = request, request.metric_names
                key, version = request.header.api_key, request.header.api_version
                total = (done_ns - request.received_ns) // _MS
                times = parts_ns(request, done_ns, _MS) if total else (0, 0, 0, request.throttle_time_ms, 0, 0)
                sizes = self._sizes[(names, version, key, request.error_codes), times, total]
                is_deprecated = version <= LAST_DEPRECATED.get(key, -1)
            sizes.append(request.size)
            if request.conversion is not None:
                self._converted[names].append(request.conversion)
            if is_deprecated:
                client = request.connection.software_name, request.connection.software_version
                for name in names:
                    self._deprecated.mark(name, version, client, 1)
        self._pending += len(requests)
        if self._pending >= _PENDING_BOUND:
            self.flush()

    def flush(self) -> None:
        """Feed what has been recorded to the registry, and see whether the request log is on."""
        self._log = self._request_log()
        recorded, self._sizes, self._pending = self._sizes, defaultdict(list), 0
        alike: defaultdict[tuple[Any, ...], list[tuple[int, ...]]] = defaultdict(list)
        by_names: defaultdict[tuple[str, ...], list[int]] = defaultdict(list)
        for (kind, times, total), sizes in recorded.items():
            alike[kind].append((len(sizes), *times, total))
            by_names[kind[0]] += sizes
        self._feed(alike)
        for names, sizes in by_names.items():
            self._feed_sizes(names, sizes, self._converted.pop(names, []))

    def _feed_sizes(self, names: tuple[str, ...], sizes: list[int], conversions: list[tuple[int, int]]) -> None:
        self.request_bytes += sum(sizes)
        for name in names:
            _update_all(self._histograms(name, _HISTOGRAMS)[0], sizes)
            if name in _WITH_RECORDS:
                times, memory = self._histograms(name, _CONVERSION_HISTOGRAMS)
                _update_all(times, [round(time_ns / _MS) for time_ns, _ in conversions])
                _update_all(memory, [size for _, size in conversions])
                if unconverted := len(sizes) - len(conversions):
                    times.update(0, unconverted)
                    memory.update(0, unconverted)

    def _feed(self, alike: dict[tuple[Any, ...], list[tuple[int, ...]]]) -> None:
        """Add sets of similar requests to the registry's histograms and meters.

        Requests that have waited differ in one or two of their times, so each histogram gets its own sums.
        """
        errors: Counter[tuple[int, int]] = Counter()
        for (names, version, key, codes), rows in alike.items():
            weights, *times = zip(*rows, strict=True)
            count, sums = sum(weights), [_weights_by_value(column, weights) for column in times]
            for code in set(codes):  # a response may have one for each of thousands of partitions
                errors[key, code] += count * codes.count(code)
            self.requests += count
            for name in names:
                for histogram, by_value in zip(self._histograms(name, _HISTOGRAMS)[1:], sums, strict=True):
                    for value, weight in by_value.items():
                        histogram.update(value, weight)
                self._meter("RequestsPerSec", request=name, version=str(version)).mark(count)
        for (key, code), count in errors.items():
            self._meter("ErrorsPerSec", request=API[key].name, error=ErrorCode.of(code).name).mark(count)


# The versions that Kafka 3.9 serves and Kafka 4 does not (KIP-896) run from 0 to these.
LAST_DEPRECATED: dict[int, int] = {
    ApiKey.PRODUCE: 2,
    ApiKey.FETCH: 3,
    ApiKey.LIST_OFFSETS: 0,
    ApiKey.OFFSET_COMMIT: 1,
    ApiKey.OFFSET_FETCH: 0,
    ApiKey.JOIN_GROUP: 1,
    ApiKey.CREATE_TOPICS: 1,
    ApiKey.DELETE_TOPICS: 0,
    ApiKey.OFFSET_FOR_LEADER_EPOCH: 1,
    ApiKey.DESCRIBE_ACLS: 0,
    ApiKey.CREATE_ACLS: 0,
    ApiKey.DELETE_ACLS: 0,
    ApiKey.DESCRIBE_CONFIGS: 0,
    ApiKey.ALTER_REPLICA_LOG_DIRS: 0,
    ApiKey.DESCRIBE_LOG_DIRS: 0,
    ApiKey.CREATE_DELEGATION_TOKEN: 0,
    ApiKey.RENEW_DELEGATION_TOKEN: 0,
    ApiKey.EXPIRE_DELEGATION_TOKEN: 0,
    ApiKey.DESCRIBE_DELEGATION_TOKEN: 0,
}


MAX_CLIENTS = 100
OTHER = ("other", "other")

Client = tuple[str, str]
"""The names of the software and of its version."""


class DeprecatedRequests:
    """Counts requests in deprecated versions by the software that sends them (`DeprecatedRequestsPerSec`).

    A client names its software itself, so only the first `MAX_CLIENTS` get series of their own, and the others count as
    `OTHER`. The meters are the registry's, so several processors count together.
    """

    def __init__(self, metrics: Metrics, group: str, type_: str) -> None:
        self._meter = cache(partial(metrics.meter, group, type_, "DeprecatedRequestsPerSec"))
        self._clients: set[Client] = set()

    def mark(self, request: str, version: int, client: Client, count: int) -> None:
        if client not in self._clients:
            if len(self._clients) < MAX_CLIENTS:
                self._clients.add(client)
            else:
                client = OTHER
        software, software_version = client
        meter = self._meter(
            request=request, version=str(version), clientSoftwareName=software, clientSoftwareVersion=software_version
        )
        meter.mark(count)


def _histograms_of(metrics: Metrics, request: str, names: tuple[str, ...]) -> tuple[Histogram, ...]:
    return tuple(metrics.histogram(GROUP, TYPE, name, request=request) for name in names)


def _weights_by_value(values: tuple[int, ...], weights: tuple[int, ...]) -> dict[int, int]:
    sums = dict.fromkeys(values, 0)
    for value, weight in zip(values, weights, strict=True):
        sums[value] += weight
    return sums


def _update_all(histogram: Histogram, values: list[int]) -> None:
    for value, count in Counter(values).items():
        histogram.update(value, count)


def parts_ns(request: Request, done_ns: int, unit_ns: int = 1) -> tuple[int, int, int, int, int, int]:
    """The parts of a request's time: in the queue, local, remote, throttled, in the queue of answers, being sent.

    The throttle's is the time that a quota has held the answer back, which the parts before it do not include.
    """
    received, ready = request.received_ns, request.response_ready_ns
    dequeued = request.dequeued_ns or received  # a group is served in the turn that reads it
    local, taken = request.local_done_ns, request.response_dequeued_ns
    # A handler that answered before it returned did all its work locally.
    local_end = local if received < local < ready else ready
    return (
        (dequeued - received) // unit_ns if dequeued > received else 0,
        (local_end - dequeued) // unit_ns if local_end > dequeued else 0,
        (ready - local_end) // unit_ns,
        request.throttle_time_ms * _MS // unit_ns,
        (taken - ready) // unit_ns if taken > ready > 0 else 0,
        (done_ns - taken) // unit_ns if done_ns > taken > 0 else 0,
    )
