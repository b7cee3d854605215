"""The cluster that several workers of pytest-xdist use at the same time."""

from __future__ import annotations

from odradek.errors import ClusterError
from odradek.shared import SharedCluster


class WorkersCluster(SharedCluster):
    def reset(self) -> None:
        """Refused, because it would remove the topics of tests that are running in other workers."""
        raise ClusterError(
            "nothing was reset: pytest-xdist's workers share this cluster; run pytest with --kafka-workers=separate"
        )
