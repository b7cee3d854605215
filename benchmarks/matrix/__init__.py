"""The workload matrix: `python -m benchmarks.matrix --help`."""

from benchmarks.matrix.command import main

__all__ = ["main"]
