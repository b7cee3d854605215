"""The way of a request to its handler, what handlers are given, and the steps of Produce, Fetch and OffsetCommit."""
