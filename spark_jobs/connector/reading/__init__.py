"""Batch and streaming reads: the readers that plan them, their filters, and their tasks."""
