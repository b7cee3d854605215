"""The workload matrix: `python -m benchmarks.matrix --help`."""
