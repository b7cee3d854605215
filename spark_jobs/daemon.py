"""PySpark's daemon, which first imports what the ``odradek`` format needs, so that the workers it forks need not.

Set ``spark.python.daemon.module`` to ``odradek.spark_jobs.daemon``. Odradek must be installed on the executors.
"""

if __name__ == "__main__":
    import importlib

    from pyspark import daemon

    from odradek.spark_jobs.workers.garbage import freeze_imports

    for name in ("worker", "sql.worker.plan_data_source_read", "sql.worker.write_into_data_source"):
        importlib.import_module(f"pyspark.{name}")
    for name in (
        "odradek.spark_jobs.source",
        "odradek.spark_jobs.connector.reading.stream",
        "odradek.spark_jobs.connector.reading.batch",
        "odradek.spark_jobs.connector.fetcher",
        "odradek.frames.records.decoder",
        "odradek.spark_jobs.connector.writing.sink",
        "odradek.spark_jobs.schemas.decoding",
    ):
        importlib.import_module(name)
    importlib.import_module("pandas")  # Arrow imports it for the first array that is built from Python values
    freeze_imports()  # a collection in a worker would copy every page
    daemon.manager()
