"""The faults of `odradek.pytest_plugin.inject`, which reach the same clusters as chaos."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from odradek.cluster import Cluster
from odradek.cluster.fault import RULES, Rule
from odradek.cluster.started import Ask
from odradek.errors import ClusterError
from odradek.pytest_plugin.chaos.clusters import visiting


class Injection:
    """An injection adds one fault to each cluster that runs before `end` is called."""

    def __init__(self, api: str, arguments: dict[str, Any]) -> None:
        self._api, self._arguments = api, arguments
        self._ended: list[Rule] = []
        self._stack = contextlib.ExitStack()
        self._stack.enter_context(visiting(self._visit))

    @contextlib.contextmanager
    def _visit(self, cluster: Cluster, ask: Ask) -> Iterator[None]:
        rule = RULES[cluster.inject(self._api, **self._arguments)]
        try:
            yield
        finally:
            with contextlib.suppress(ClusterError):  # a cluster that has failed says so to the test
                rule.end()
                self._ended.append(rule)

    def end(self) -> str | None:
        """Remove the faults, and return a complaint if none of them has fired."""
        self._stack.close()
        if not self._ended:
            return f"inject({self._api!r}) never fired: no cluster was running in pytest's process."
        return None if any(each.hits for each in self._ended) else self._ended[0].never_fired()
