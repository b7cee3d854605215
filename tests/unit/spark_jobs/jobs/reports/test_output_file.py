"""Output files that need no Spark session: local paths, file: URIs and locations that are refused."""

from __future__ import annotations

from pathlib import Path

import click
import pytest

from odradek.spark_jobs.jobs.reports.output_file import OutputFile


def no_session() -> None:
    pytest.fail("Spark was started")


def test_local_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    target = tmp_path / "at 12:30.html"
    for location in (target.name, str(target), target.as_uri(), f"file:{target}"):
        OutputFile("--html", location, no_session).write(f"é {location}")
        assert target.read_text(encoding="utf-8") == f"é {location}"
    assert list(tmp_path.iterdir()) == [target]


@pytest.mark.parametrize(
    ("location", "message"),
    [
        ("s3a://bucket", "must end with a file name"),
        ("s3a://bucket/reports/", "must end with a file name"),
        ("absent/page.html", "the directory absent does not exist"),
    ],
)
def test_locations_that_are_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, location: str, message: str
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(click.ClickException, match=f"--html {location}: .*{message}"):
        OutputFile("--html", location, no_session)
    assert list(tmp_path.iterdir()) == []
