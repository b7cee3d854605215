"""The page that Prometheus scrapes. It needs no login, so it names no subject."""

from __future__ import annotations

from collections import Counter, defaultdict

from odradek.registry.comparisons import Comparisons
from odradek.registry.store import Store

METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"

_METHODS = ("GET", "POST", "PUT", "DELETE")


class Metrics:
    """Used on the event loop."""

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

    def page(self) -> str:
        store, state = self._store, self._store.state
        requests = {f'{{method="{method}",status="{status}"}}': n for (method, status), n in self._requests.items()}
        seconds = {f'{{method="{method}"}}': each for method, each in self._seconds.items()}
        families: list[tuple[str, str, dict[str, float] | dict[str, int]]] = [
            ("requests_total", "Responses.", requests),
            ("request_seconds_total", "Time until the responses.", seconds),
            ("subjects", "Subjects, including soft-deleted ones.", {"": len(state.subjects)}),
            ("versions", "Versions, including soft-deleted ones.", {"": sum(map(len, state.subjects.values()))}),
            ("writer", "1 if this instance is the writer.", {"": int(store.is_writer)}),
            ("topic_healthy", "0 if the topic is lost, unreadable or not compacted.", {"": int(store.is_healthy)}),
            ("skipped_records_total", "Malformed or void records in the topic.", {"": state.skipped}),
            ("uncompared_versions_total", "Unparsable versions left out.", {"": self._comparisons.uncompared}),
        ]
        lines = []
        for short, meaning, samples in families:
            name, kind = f"odradek_registry_{short}", "counter" if short.endswith("_total") else "gauge"
            lines += [f"# HELP {name} {meaning}", f"# TYPE {name} {kind}"]
            lines += [f"{name}{labels} {value}" for labels, value in samples.items()]
        return "\n".join(lines) + "\n"
