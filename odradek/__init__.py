"""Clusters of Odradek, a Kafka-compatible broker, for a Python program or a test suite.

    from odradek import Cluster

    with Cluster(brokers=3) as cluster:
        print(cluster.bootstrap_servers)

Brokers run in child processes. `odradek.broker`, `odradek.spark_jobs` and the other top-level folders of the
repository are subpackages; in a checkout they are symbolic links.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from odradek.platform.compiled import FINDER

if TYPE_CHECKING:
    from odradek.cluster import Cluster, ClusterError

__all__ = ["Cluster", "ClusterError"]

sys.meta_path.insert(0, FINDER)


def __getattr__(name: str) -> object:
    """Import `Cluster` and `ClusterError` only on first use, since pytest imports this package at every start."""
    if name in __all__:
        from odradek import cluster

        return getattr(cluster, name)
    raise AttributeError(f"module 'odradek' has no attribute {name!r}")
