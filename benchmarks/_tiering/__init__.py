"""The parts of `benchmarks.tiering`."""
