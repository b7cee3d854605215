"""The page that Prometheus scrapes. It needs no login, so it names no subject."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from odradek.registry.comparisons import Comparisons
from odradek.registry.store import Store

if TYPE_CHECKING:
    from prometheus_client import Metric

METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"

_METHODS = ("GET", "POST", "PUT", "DELETE")


class Metrics:
    """Counts the registry's requests, and reports its metrics. It is used on the event loop."""

    def __init__(self, store: Store, comparisons: Comparisons) -> None:
        self._store = store
        self._comparisons = comparisons
        self._requests = Counter({(method, status): 0 for method in _METHODS for status in (200, 500)})
        """The failures start at 0, because Prometheus sees no increase in the first sample of a series."""
        self._seconds: defaultdict[str, float] = defaultdict(float)

    def count(self, method: str, status: int, seconds: float) -> None:
        method = method if method in _METHODS else "OTHER"
        self._requests[method, status] += 1
        self._seconds[method] += seconds

    def page(self) -> bytes:
        from prometheus_client import generate_latest

        return generate_latest(self)

    def collect(self) -> Iterator[Metric]:
        from prometheus_client import Metric

        store, state = self._store, self._store.state
        requests = [({"method": method, "status": str(status)}, n) for (method, status), n in self._requests.items()]
        seconds = [({"method": method}, each) for method, each in self._seconds.items()]
        families: list[tuple[str, str, Sequence[tuple[dict[str, str], float]]]] = [
            ("requests_total", "Responses.", requests),
            ("request_seconds_total", "Time until the responses.", seconds),
            ("subjects", "Subjects, including soft-deleted ones.", [({}, len(state.subjects))]),
            ("versions", "Versions, including soft-deleted ones.", [({}, sum(map(len, state.subjects.values())))]),
            ("writer", "1 if this instance is the writer.", [({}, store.is_writer)]),
            ("topic_healthy", "0 if the topic is lost, unreadable or not compacted.", [({}, store.is_healthy)]),
            ("skipped_records_total", "Malformed or void records in the topic.", [({}, state.skipped)]),
            ("uncompared_versions_total", "Unparsable versions left out.", [({}, self._comparisons.uncompared)]),
        ]
        for short, meaning, samples in families:
            name = f"odradek_registry_{short}"
            family = Metric(name.removesuffix("_total"), meaning, "counter" if name.endswith("_total") else "gauge")
            for labels, value in samples:
                family.add_sample(name, labels, value)
            yield family
