"""Runs the workload matrix."""

from benchmarks.matrix.command import main

main()
