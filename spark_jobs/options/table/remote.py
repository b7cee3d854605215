"""The options for reading tiered topics from their store."""

from odradek.spark_jobs.options.table.rows import ours

_OF_THE_STORE = (
    ("endpoint", "Amazon S3", "URL of an S3-compatible server."),
    ("region", "none", "Region of the bucket. Required without an endpoint."),
    ("access.key.id", "none", "Access key ID. It needs permission to list and get objects."),
    ("secret.access.key", "none", "Secret access key."),
    ("session.token", "none", "Session token of temporary keys."),
    ("instance.role", "false", "Whether the driver and each executor use the role of their machine instead of keys."),
    ("request.timeout.ms", "30000", "Time limit for each request to the store, including retries, in ms."),
)

REMOTE = [
    ours(
        "odradek.remote.store",
        "RS",
        "none",
        "The brokers' store for tiered topics, `s3://bucket/prefix` or `file:///path`. Tasks then read uploaded "
        "records [from the store](../spark/tiered-storage.md).",
    ),
    *(ours(f"odradek.remote.store.{name}", "RS", default, text) for name, default, text in _OF_THE_STORE),
    ours(
        "odradek.remote.split.bytes",
        "RS",
        "67108864",
        "Approximate number of uploaded bytes that one task reads. With 0, partitions are not split by size.",
    ),
    ours(
        "odradek.remote.cluster.id",
        "R",
        "none",
        "Selects a cluster in a read without brokers, if the store holds several.",
    ),
    ours(
        "odradek.remote.topic.ids",
        "R",
        "none",
        "Comma-separated topic IDs. Selects a topic in a read without brokers, if the store holds several of one name.",
    ),
]
