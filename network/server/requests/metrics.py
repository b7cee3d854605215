"""Times, sizes, errors and rates of requests, by API (`kafka.network:type=RequestMetrics`).

A finished request costs the processor one append; the histograms are fed in batches. Times are whole milliseconds, so
most values of a batch are equal.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable
from functools import cache, partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.network.server.requests.request import Request
    from odradek.timer.metrics import Histogram, Metrics


RequestLog = Callable[[], "Callable[[Request, int], None] | None"]
"""Who is to be told of finished requests, with the time at which the answer was out; asked at every flush."""

GROUP = "kafka.network"
TYPE = "RequestMetrics"
_MS = 1_000_000
_PENDING_BOUND = 1024
_GROUPED_BOUND = 8192
_VERSION, _SIZE, _CONVERSION = attrgetter("header.api_version"), attrgetter("size"), attrgetter("conversion")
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
_NO_CONVERSION = (0, 0)


def no_request_log() -> None:
    """Nobody wants to know of finished requests."""


class RequestMetrics:
    """Collects finished requests of one processor; used from that processor's thread only.

    At most `_PENDING_BOUND` requests wait to be counted; then `record` counts them itself.
    """

    def __init__(self, metrics: Metrics, request_log: RequestLog = no_request_log) -> None:
        self._request_log = request_log
        self._log = request_log()
        self.is_logging = self._log is not None
        """Whether a request log wants each request with its own times, so that `record_group` will not do."""
        self._groups: dict[tuple[Any, ...], list[int]] = {}  # the versions of requests that are alike
        # By the names that requests count as. Nearly all differ in these, so they are counted apart from the rest.
        self._sizes: defaultdict[tuple[str, ...], list[int]] = defaultdict(list)
        self._converted: defaultdict[tuple[str, ...], list[tuple[int, int] | None]] = defaultdict(list)
        self._grouped = 0
        self._pending: list[tuple[Any, ...]] = []
        # Kept, because the registry builds a name and takes a lock for each look-up.
        self._histograms = cache(partial(_histograms_of, metrics))
        self._meter = cache(partial(metrics.meter, GROUP, TYPE))
        self._deprecated = DeprecatedRequests(metrics, GROUP, TYPE)
        self.requests = 0
        """Requests counted since the start; like `request_bytes` up to date with the last flush."""
        self.request_bytes = 0

    def record(self, request: Request, done_ns: int) -> None:
        if self._log is not None:
            self._log(request, done_ns)
        header = request.header
        self._sizes[request.metric_names].append(request.size)
        self._converted[request.metric_names].append(request.conversion)
        pending = self._pending
        pending.append(
            (
                request.metric_names,
                header.api_version,
                request.received_ns,
                request.dequeued_ns,
                request.local_done_ns,
                request.response_ready_ns,
                request.response_dequeued_ns,
                done_ns,
                request.throttle_time_ms,
                header.api_key,
                request.error_codes,
                request.connection,
            )
        )
        if len(pending) >= _PENDING_BOUND:
            self.flush()

    def record_group(self, requests: list[Request], error_codes: tuple[int, ...], ready_ns: int, done_ns: int) -> None:
        """Requests of one API, none of a deprecated version, that were read, handled and answered together."""
        first = requests[0]
        received = first.received_ns
        handled = first.local_done_ns or ready_ns
        alike = (
            first.metric_names, first.header.api_key, error_codes, (handled - received) // _MS,
            max(0, ready_ns - handled) // _MS, (done_ns - ready_ns) // _MS, (done_ns - received) // _MS,
        )  # fmt: skip
        self._groups.setdefault(alike, []).extend(map(_VERSION, requests))
        self._sizes[first.metric_names].extend(map(_SIZE, requests))
        self._converted[first.metric_names].extend(map(_CONVERSION, requests))
        self._grouped += len(requests)
        if self._grouped >= _GROUPED_BOUND:
            self.flush()

    def flush(self) -> None:
        """Feed what has been recorded to the registry, and see whether the request log is on."""
        self._log = self._request_log()
        self.is_logging = self._log is not None
        pending, self._pending = self._pending, []
        groups, self._groups, self._grouped = self._groups, {}, 0
        counts: Counter[tuple[Any, ...]] = Counter()
        for (names, key, codes, local, remote, sending, total), versions in groups.items():
            for version, count in Counter(versions).items():
                counts[names, version, key, codes, None, 0, local, remote, 0, 0, sending, total] += count
        short: dict[tuple[Any, ...], int] = {}
        for names, version, received, dequeued, local, ready, taken, done, throttle, key, codes, connection in pending:
            if 0 <= taken - received < _MS and version > LAST_DEPRECATED.get(key, -1):
                # As most are: answered within a millisecond, so that what came before the sending took none.
                alike = names, version, key, codes, throttle, (done - taken) // _MS, (done - received) // _MS
                short[alike] = short.get(alike, 0) + 1
                continue
            # A handler that answered before it returned did all its work locally.
            local_end = local if received < local < ready else ready
            values = (
                names,
                version,
                key,
                codes,
                (connection.software_name, connection.software_version)
                if version <= LAST_DEPRECATED.get(key, -1)
                else None,
                (dequeued - received) // _MS if dequeued > received else 0,
                (local_end - dequeued) // _MS if local_end > dequeued > 0 else 0,
                (ready - local_end) // _MS if ready > local_end > 0 else 0,
                throttle,
                (taken - ready) // _MS if taken > ready else 0,
                (done - taken) // _MS if done > taken > 0 else 0,
                (done - received) // _MS if done > received else 0,
            )
            counts[values] += 1
        for (names, version, key, codes, throttle, sending, total), count in short.items():
            counts[names, version, key, codes, None, 0, 0, 0, throttle, 0, sending, total] += count
        self._feed(counts)
        self._feed_sizes()

    def _feed_sizes(self) -> None:
        for names, sizes in self._sizes.items():
            self.request_bytes += sum(sizes)
            for name in names:
                _update_all(self._histograms(name, _HISTOGRAMS)[0], sizes)
                if name in _WITH_RECORDS:
                    conversions = [conversion or _NO_CONVERSION for conversion in self._converted[names]]
                    times, memory = self._histograms(name, _CONVERSION_HISTOGRAMS)
                    _update_all(times, [time_ns and round(time_ns / _MS) for time_ns, _ in conversions])
                    _update_all(memory, [size for _, size in conversions])
        self._sizes.clear()
        self._converted.clear()

    def _feed(self, counts: Counter[tuple[Any, ...]]) -> None:
        """Requests that have waited differ in one or two of their times, so each histogram gets its own sums."""
        alike: dict[tuple[Any, ...], list[tuple[int, ...]]] = {}
        for values, count in counts.items():
            alike.setdefault(values[:5], []).append((count, *values[5:]))
        errors: Counter[tuple[int, int]] = Counter()
        for (names, version, key, codes, client), rows in alike.items():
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
                if client is not None:
                    self._deprecated.mark(name, version, client, count)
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


def parts_ns(request: Request, done_ns: int) -> tuple[int, int, int, int, int, int]:
    """The parts of a request's time: in the queue, local, remote, throttled, in the queue of answers, being sent.

    The throttle's is the time that a quota has held the answer back, which the parts before it do not include.
    `RequestMetrics.flush` has the same rules, for many at a time and in whole milliseconds.
    """
    received, dequeued, ready = request.received_ns, request.dequeued_ns, request.response_ready_ns
    local, taken = request.local_done_ns, request.response_dequeued_ns
    # A handler that answered before it returned did all its work locally.
    local_end = local if received < local < ready else ready
    return (
        _between(received, dequeued),
        _between(dequeued, local_end),
        _between(local_end, ready),
        request.throttle_time_ms * _MS,
        _between(ready, taken),
        _between(taken, done_ns),
    )


def _between(start_ns: int, end_ns: int) -> int:
    return end_ns - start_ns if end_ns > start_ns > 0 else 0
