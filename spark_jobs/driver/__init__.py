"""What jobs and tables share on the driver: the session, files, checkpoints and the query of micro-batches."""

import click

from odradek.platform import needs_extra

# In a click context's ``meta``: a function that names the brokers of the development cluster that runs, and the file
# that says how to log in there, None for a cluster without security.
RUNNING_CLUSTER = "odradek.running-cluster"


def require_spark() -> None:
    """Raise click.ClickException unless a supported release of PySpark is installed."""
    try:
        import odradek.spark_jobs.spark_versions  # noqa: F401
    except ModuleNotFoundError:
        raise click.ClickException(needs_extra("PySpark is not installed. This command", "spark")) from None
    except ImportError as error:
        raise click.ClickException(str(error)) from None
