"""Runs the code of a Spark task in the test's own process."""

from pyspark import TaskContext


def imitate_task(monkeypatch, context):
    monkeypatch.setattr(TaskContext, "get", lambda: context)
