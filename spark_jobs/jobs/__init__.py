"""Jobs, each a module with a ``main``: for ``odradek spark JOB`` and for spark-submit."""

JOBS = {
    "archive": "Archive topics to Parquet or Delta Lake, exactly once.",
    "mirror": "Copy topics to another cluster and translate consumer group offsets.",
    "reassignment-plan": "Plan a balanced, rack-aware partition assignment for odradek reassign.",
    "restore": "Restore an archive to topics, with keys, headers and timestamps.",
    "segment-audit": "Check a cluster's log directories and compare its replicas.",
    "table": "Write topics to a Delta Lake or Iceberg table with typed columns, exactly once.",
    "topic-report": "Report record counts, sizes, keys, skew and late records of topics as an HTML page.",
    "windowed-counts": "Count records by event-time window and key into an output topic.",
}
"""Name on the command line to one line of help; the module is the name with underscores."""

DEV_REGISTRY = "odradek.dev-registry"
"""In a click context's ``meta``: a function that finds the schema registry of a development cluster, and its login."""
