"""Jobs, each a module with a ``main``: for ``odradek spark JOB`` and for spark-submit."""

import click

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

# In a click context's ``meta``: a function that names the brokers of the development cluster that runs, and the file
# that says how to log in there, None for a cluster without security.
RUNNING_CLUSTER = "odradek.running-cluster"
DEV_REGISTRY = "odradek.dev-registry"
"""Also in ``meta``: a function that finds the schema registry of a development cluster, and its login."""


def require_spark() -> None:
    """Raise click.ClickException unless a supported release of PySpark is installed."""
    try:
        import odradek.spark_jobs.compat  # noqa: F401
    except ModuleNotFoundError:
        raise click.ClickException("PySpark is not installed: in the checkout, run pip install '.[spark]'") from None
    except ImportError as error:
        raise click.ClickException(str(error)) from None
