"""Runs all benchmarks that compare."""

from benchmarks.suite import main

main()
