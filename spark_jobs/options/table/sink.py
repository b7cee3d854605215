"""The options of writes, and those that Spark adds by itself."""

from odradek.spark_jobs.options.table.rows import differs, needless, ours, same

_PASSED_BY_SPARK = (
    "path",  # save(path) or load(path)
    "paths",  # load([path, ...])
    "queryName",  # queryName(name)
    "__partition_columns",  # partitionBy
    "__clustering_columns",  # clusterBy
    "__v1_save_as_table_overwrite",  # saveAsTable
    "asyncProgressTrackingCheckpointIntervalMs",
    "_asyncProgressTrackingOverrideSinkSupportCheck",
)

SINK = [
    same(
        "topic",
        "W",
        "`topic` column",
        "Topic to which all rows are written. If not set, each row's `topic` column names its topic.",
    ),
    ours(
        "includeTimestamp", "W", "false", "Whether record timestamps are taken from the DataFrame's `timestamp` column."
    ),
    ours(
        "odradek.delivery",
        "W",
        "at-least-once",
        "Delivery guarantee of a write. With `at-least-once`, retries can duplicate records. `effectively-once` "
        "writes in transactions, so that `read_committed` consumers see a replayed batch only once.",
    ),
    ours(
        "odradek.write.id",
        "W",
        "none",
        "Name by which an effectively-once write recognizes its earlier attempts: a batch job that is rerun "
        "with the same name writes only what is missing. In `foreachBatch`, give each write its own name.",
    ),
    ours(
        "odradek.batch.id",
        "W",
        "none",
        "Micro-batch number by which an effectively-once write recognizes a replay. Under Spark Connect, or in "
        "another thread, set it to the batch ID that `foreachBatch` passes to your function.",
    ),
    ours(
        "odradek.replay.check",
        "W",
        "content",
        "How an effectively-once write verifies that a replayed batch matches the first attempt: `content` "
        "compares row counts and checksums; `count` compares only row counts and the `topic` option, for queries "
        "that use `rand()` or `uuid()`. With `count`, each write needs its own name.",
    ),
    differs(
        "kafka.transaction.timeout.ms",
        "W",
        "900000",
        "Time after which brokers abort an unfinished transaction of an effectively-once write, in ms. It must "
        "be longer than a batch takes.",
        connector="60000",
    ),
    same(
        "checkpointLocation",
        "SW",
        "Spark's default",
        "Directory in which Spark stores a streaming query's progress, so that the query can resume after a restart.",
    ),
    needless(
        "asyncProgressTrackingEnabled",
        "RSW",
        "false",
        "the source does not use it, and Spark refuses `true` for a query with a Python sink, such as Odradek's",
    ),
    *[needless(name, "RSW", "unused", "Spark itself passes them to every format") for name in _PASSED_BY_SPARK],
    differs(
        "kafka.acks",
        "W",
        "all",
        "Acknowledgements required for a write: `all` (all in-sync replicas) or `1` (the leader). Odradek "
        "rejects `0`, because lost records would go unnoticed.",
    ),
    same(
        "kafka.enable.idempotence",
        "W",
        "true",
        "Whether batches carry sequence numbers, so that brokers discard duplicates of a retried request. "
        "Requires `kafka.acks=all`, and is off by default with `kafka.acks=1`.",
    ),
    same(
        "kafka.compression.type", "W", "none", "Compression codec for written batches: none, gzip, snappy, lz4 or zstd."
    ),
    differs(
        "kafka.batch.size",
        "W",
        "524288",
        "Target size of a record batch, in bytes. Odradek's default is larger because the rows are already in "
        "memory, so large batches add no delay.",
        connector="16384",
    ),
    needless(
        "kafka.linger.ms",
        "W",
        "none",
        "batches are built from rows that are already in memory, without waiting for more",
        connector="0",
    ),
    same(
        "kafka.buffer.memory",
        "W",
        "33554432",
        "Number of bytes of unacknowledged batches that a task buffers before it waits for the brokers.",
    ),
    differs(
        "kafka.max.request.size",
        "W",
        "1048576",
        "Maximum size of a produce request, in bytes. Odradek sends a larger record in a separate request "
        "instead of rejecting it.",
    ),
    needless(
        "kafka.max.in.flight.requests.per.connection",
        "W",
        "1",
        "a task always sends one request at a time to each broker",
        connector="5",
    ),
    same(
        "kafka.delivery.timeout.ms",
        "W",
        "120000",
        "Time limit for delivering a batch, including retries, in ms. After that the task fails.",
    ),
    differs(
        "kafka.max.block.ms",
        "W",
        "60000",
        "How long a write waits for its topic, a producer ID or the transaction coordinator, in ms. A cluster that "
        "has been reached may be away for `kafka.delivery.timeout.ms` if that is longer, and by default so may the "
        "coordinator.",
    ),
]
