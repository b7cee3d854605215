"""Runs the code of a Spark task in the test's own process."""

from pyspark import TaskContext

from odradek.spark_jobs.records.loops.warmup import allowance


def imitate_task(monkeypatch, context):
    """A process's first task gives it a worker's allowance, with which later tests would run no compiled loop."""
    monkeypatch.setattr(TaskContext, "get", lambda: context)
    monkeypatch.setattr(allowance, "rows", allowance.rows)
