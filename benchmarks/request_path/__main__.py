"""Measures what a broker spends on one request."""

from benchmarks.request_path import main

main()
