"""Runs the comparison of what applications wait for."""

from benchmarks.latency.waits import main

main()
