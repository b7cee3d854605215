"""Measures tiered storage."""

from benchmarks.throughput.tiering import main

main()
