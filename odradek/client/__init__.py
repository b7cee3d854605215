"""The Kafka client that the command line, the console and Spark share.

`_producer`, `_fetcher`, `_offsets` and `_topics` each hold the one implementation of their request, on a
`ClusterClient`. The other modules administer groups, partitions and users.
"""
