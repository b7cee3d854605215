"""Which interpreter Spark's Python processes get, and which archives they reread."""

import functools
import importlib
import sys
import zipfile
import zipimport
from unittest import mock

import pytest
from pyspark.sql import udf

from odradek.spark_jobs.connector.patches.interpreter import use_drivers_python
from odradek.spark_jobs.source import OdradekDataSource
from odradek.spark_jobs.workers import garbage


@pytest.mark.parametrize(
    ("function", "master", "of_spark", "variable", "expected"),
    [
        (OdradekDataSource, "local", "python3", "", sys.executable),
        (functools.partial(OdradekDataSource), "local[*]", "python3", "", sys.executable),
        (lambda: None, "local[*]", "python3", "", "python3"),
        (OdradekDataSource, "local[*]", "python3", "python3", "python3"),
        (OdradekDataSource, "local[*]", "python3", "/bin/sh", sys.executable),
        (OdradekDataSource, "local[*]", "/opt/python", "", "/opt/python"),
        (OdradekDataSource, "yarn", "python3", "", "python3"),
        (OdradekDataSource, "local-cluster[1,1,1024]", "python3", "", "python3"),
    ],
    ids=["format", "partial", "the user's", "variable", "set too late", "configured", "remote", "local cluster"],
)
def test_the_interpreter_of_a_function(monkeypatch, function, master, of_spark, variable, expected):
    """PySpark ignores a builder's property and a late variable, so working programs may have any value there."""
    monkeypatch.setenv("PYSPARK_PYTHON", variable)
    monkeypatch.setattr(udf, "_wrap_function", lambda context, _: context.pythonExec)
    use_drivers_python.__wrapped__()
    context = mock.Mock(master=master, pythonExec=of_spark, getConf=lambda: {"spark.pyspark.python": "/bin/sh"})
    assert (udf._wrap_function(context, function), context.pythonExec) == (expected, of_spark)


@pytest.mark.parametrize(
    ("name", "is_reread"),
    [
        ("pyspark.zip", False),
        ("py4j-0.10.9.9-src.zip", False),
        ("spark-core_2.13-4.1.4.jar", False),
        ("my-pyspark.zip", True),
    ],
)
def test_only_a_users_archive_is_reread(tmp_path, monkeypatch, name, is_reread):
    def add(module):
        with zipfile.ZipFile(tmp_path / name, "a") as archive:
            archive.writestr(f"package/{module}.py", "")

    add("first")
    path = str(tmp_path / name / "package")
    monkeypatch.setitem(sys.path_importer_cache, path, importer := zipimport.zipimporter(path))
    monkeypatch.setitem(garbage._frozen, "modules", 0)
    OdradekDataSource({})
    add("second")
    importlib.invalidate_caches()
    assert (bool(importer.find_spec("first")), bool(importer.find_spec("second"))) == (True, is_reread)
