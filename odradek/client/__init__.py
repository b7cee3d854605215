"""The Kafka client that the command line, the console and Spark share.

`producer`, `fetcher`, `offsets` and `admin.topics` each hold the one implementation of their request, on a
`ClusterClient`. `admin`, `groups` and `placement` administer a cluster.
"""
