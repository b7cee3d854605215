"""Ordinary clients at a fixed rate: `python -m benchmarks.latency.ordinary --help`."""
