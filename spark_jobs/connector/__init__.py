"""What the ``odradek`` format does for Spark: it plans offsets, reads records and writes them."""
