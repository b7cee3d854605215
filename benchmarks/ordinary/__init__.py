"""Ordinary clients at a fixed rate: `python -m benchmarks.ordinary --help`."""
