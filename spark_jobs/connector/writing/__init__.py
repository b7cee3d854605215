"""Batch and streaming writes: the sink, its producer, and writes that may be repeated."""
