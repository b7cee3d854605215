"""Clusters of Odradek, a Kafka-compatible broker, for a Python program or a test suite.

    from odradek import Cluster

    with Cluster(brokers=3) as cluster:
        print(cluster.bootstrap_servers)

`read_topic` gives a topic of any Kafka cluster as a table for pandas, Polars or DuckDB, and `write_topic` stores one.

Brokers run in child processes. `odradek.broker`, `odradek.spark_jobs` and the other top-level folders of the
repository are subpackages; in a checkout they are symbolic links.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from odradek.platform.compiled import FINDER

if TYPE_CHECKING:
    from odradek.cluster import Cluster, ClusterError
    from odradek.topic_io.reading import consume_topic as consume_topic
    from odradek.topic_io.reading import read_topic as read_topic
    from odradek.topic_io.reading import scan_topic as scan_topic
    from odradek.topic_io.writing import write_topic as write_topic

__all__ = ["Cluster", "ClusterError"]  # `import *` must work without the extra `frames`

_MODULES = {
    **dict.fromkeys(__all__, "odradek.cluster"),
    **dict.fromkeys(("consume_topic", "read_topic", "scan_topic"), "odradek.topic_io.reading"),
    "write_topic": "odradek.topic_io.writing",
}

sys.meta_path.insert(0, FINDER)


def __getattr__(name: str) -> object:
    """Import a public name only on first use, since pytest imports this package at every start."""
    if name in _MODULES:
        from importlib import import_module

        return getattr(import_module(_MODULES[name]), name)
    raise AttributeError(f"module 'odradek' has no attribute {name!r}")
