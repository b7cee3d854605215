"""Runs the workload matrix."""

from benchmarks.matrix import main

main()
