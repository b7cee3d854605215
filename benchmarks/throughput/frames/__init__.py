"""A topic as a Polars frame and back, beside loops over confluent-kafka that are tuned by hand."""
