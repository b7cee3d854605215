"""Where tests find files that are not code."""

from __future__ import annotations

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
"""The root of the repository."""

GOLDEN = ROOT / "tests" / "golden"
"""Captures of Apache Kafka 3.9.1, and data of earlier releases."""

LOCK = ROOT / "tests" / "constraints.txt"
"""The locked versions of the test environment."""


def makefile_text() -> str:
    """The Makefile, with the file that it includes."""
    return "".join((ROOT / each).read_text(encoding="utf-8") for each in ("Makefile", "docker/compose.mk"))
