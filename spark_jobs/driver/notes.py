"""A JSON document that a job replaces again and again, on file systems whose rename does not overwrite."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from odradek.spark_jobs.driver.session import Files


class Notes:
    """The versions of a document, as numbered files in a directory below the base of ``files``. The last one counts."""

    def __init__(self, files: Files, directory: str) -> None:
        self._files = files
        self._directory = directory

    def read(self) -> dict[str, Any]:
        """Return the latest version, or an empty document if none was written."""
        numbers = self._numbers()
        return dict(json.loads(self._files.read(self._name(numbers[-1])))) if numbers else {}

    def write(self, document: Mapping[str, Any]) -> None:
        """Store a new version, and delete all older ones but the previous, which a reader may just have listed."""
        numbers = self._numbers()
        self._files.write(self._name(max(numbers, default=-1) + 1), json.dumps(document))
        self._files.change([], [self._name(each) for each in numbers[:-1]])

    def _numbers(self) -> list[int]:
        stems = (name.removesuffix(".json") for name in self._files.children(self._directory))
        return sorted(int(stem) for stem in stems if stem.isdigit())

    def _name(self, number: int) -> str:
        return f"{self._directory}/{number:012d}.json"
