"""The zip for executors. tests/installation uses it beside a user's modules."""

from __future__ import annotations

import subprocess
import sys
import zipfile
from pathlib import Path

from odradek.spark_jobs.workers import package
from odradek.spark_jobs.workers.package import build_zip


def test_the_zip_is_enough_to_read(tmp_path: Path) -> None:
    target = tmp_path / "odradek.zip"
    assert build_zip(target) > 50
    code = (
        f"import sys; sys.path.insert(0, {str(target)!r})\n"
        "import pyspark_odradek\n"
        "from odradek.spark_jobs import lag, schemas, segments\n"
        "from odradek.spark_jobs.connector.reading import stream\n"
        "from odradek.spark_jobs.connector.writing import sink\n"
        "from odradek.spark_jobs.jobs import archive\n"
        "from odradek.spark_jobs.connector.remote import reading\n"
        "for name, module in list(sys.modules.items()):\n"
        "    if name.startswith('odradek'): print(module.__file__)"
    )
    files = subprocess.check_output([sys.executable, "-P", "-c", code], cwd=tmp_path, text=True, timeout=120).split()
    assert len(files) > 50
    assert all(file.startswith(str(target)) for file in files)
    first = target.read_bytes()
    build_zip(target)
    assert target.read_bytes() == first


def test_the_zip_is_pure_python(tmp_path: Path, monkeypatch) -> None:
    records = ["odradek/log/records/scan/" + name for name in ("summary.py", "walk.c", "walk.abi3.so")]
    for name in ("odradek/__init__.py", "odradek/spark_jobs/__init__.py", *package.MODULES, *records):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    monkeypatch.setattr(package, "__file__", str(tmp_path / "odradek/spark_jobs/workers/package.py"))
    build_zip(tmp_path / "odradek.zip")
    with zipfile.ZipFile(tmp_path / "odradek.zip") as archive:
        assert [name for name in archive.namelist() if "records" in name] == records[:1]
