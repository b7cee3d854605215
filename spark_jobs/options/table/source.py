"""The options of reads, and the connection options that writes share with them."""

from odradek.spark_jobs.options.table.rows import differs, needless, ours, same

_NO_GROUP = "reads do not join a consumer group; to commit offsets to one, set `odradek.group.id`"

SOURCE = [
    same(
        "kafka.bootstrap.servers",
        "RSW",
        "required",
        "Brokers to contact first, as comma-separated host:port pairs. Optional in a batch read with "
        "`odradek.remote.store`.",
    ),
    same(
        "subscribe",
        "RS",
        "none",
        "Comma-separated topics to read. Set exactly one of `subscribe`, `subscribePattern` and `assign`.",
    ),
    differs(
        "subscribePattern",
        "RS",
        "none",
        "Reads the topics whose whole name matches this Java regular expression. Unlike in the connector, `\\G`, "
        "`\\N`, `\\R`, `\\X` and the flags `d`, `u` and `U` are refused.",
    ),
    same("assign", "RS", "none", 'Partitions to read, as JSON such as `{"orders":[0,1]}`.'),
    differs(
        "startingOffsets",
        "RS",
        "earliest; streams latest",
        "Where reading starts: `earliest`, `latest` (streams only), or offsets as JSON such as "
        '`{"orders":{"0":23}}`. Odradek adds `group`, which starts at the committed offsets of '
        "`odradek.group.id`.",
    ),
    same(
        "startingTimestamp",
        "RS",
        "none",
        "Starts each partition at its first record at or after this time, in epoch ms or ISO 8601. Overrides "
        "`startingOffsetsByTimestamp` and `startingOffsets`.",
    ),
    same(
        "startingOffsetsByTimestamp",
        "RS",
        "none",
        "Start time for each partition, in ms since the epoch, as JSON such as "
        '`{"orders":{"0":1700000000000}}`. Overrides `startingOffsets`.',
    ),
    same(
        "startingOffsetsByTimestampStrategy",
        "RS",
        "error",
        "Action when a partition has no record at or after the start time: `error` fails the query, and "
        "`latest` starts at the end of the partition.",
    ),
    differs(
        "endingOffsets",
        "R",
        "latest",
        'Where a batch read stops (exclusive): `latest`, or offsets as JSON such as `{"orders":{"0":50}}`. An '
        "offset past the log end is detected when the query is planned; the connector first waits for "
        "`kafkaConsumer.pollTimeoutMs`.",
    ),
    same(
        "endingTimestamp",
        "R",
        "latest",
        "Stops each partition before its first record at or after this time, in epoch ms or ISO 8601. Overrides "
        "`endingOffsetsByTimestamp` and `endingOffsets`.",
    ),
    same(
        "endingOffsetsByTimestamp",
        "R",
        "latest",
        'End time for each partition, in ms since the epoch, as JSON such as `{"orders":{"0":1700000000000}}`. '
        "Overrides `endingOffsets`.",
    ),
    same(
        "failOnDataLoss",
        "RS",
        "true",
        "Whether the query fails when records that it needs are gone, for example after retention or topic "
        "deletion. With `false` it logs a warning and continues.",
    ),
    same("includeHeaders", "RS", "false", "Whether the DataFrame has a `headers` column with the record headers."),
    differs(
        "minPartitions",
        "RS",
        "none",
        "Minimum number of Spark partitions that a read is split into. The connector treats it as a hint; "
        "Odradek always reaches it if there are enough offsets.",
    ),
    differs(
        "maxRecordsPerPartition",
        "RS",
        "none",
        "Maximum number of records in one Spark partition; larger offset ranges are split. Unlike the "
        "connector, Odradek also splits batch reads that end at `latest`.",
    ),
    ours(
        "odradek.records.per.task",
        "RS",
        "none",
        "Packs small partitions into tasks of up to this many records. The driver itself reads a micro-batch of one "
        "such task, up to 10,000 records and 8 MiB. Cannot be combined with `minPartitions`.",
    ),
    same(
        "maxOffsetsPerTrigger",
        "S",
        "none",
        "Maximum number of offsets in a micro-batch, across all partitions. Before Spark 4.2, it needs "
        "`register` and a repeating trigger.",
    ),
    ours(
        "maxBytesPerTrigger",
        "S",
        "none",
        "Maximum size of the uncompressed records in a micro-batch, such as `64m`. It becomes a number of offsets, "
        "at least one for each partition. Before Spark 4.2, it needs `register` and a repeating trigger.",
    ),
    ours(
        "odradek.min.bytes.per.partition",
        "S",
        "one record",
        "The least share of `maxBytesPerTrigger` that a partition gets, such as `4m`. Partitions then take turns, so a "
        "watermark can drop the records of those that wait. The jobs `archive`, `mirror` and `table` set `4m`.",
    ),
    ours(
        "odradek.wake.interval.ms",
        "S",
        "0",
        "With the default trigger, the stream wakes at this interval and works off its backlog in limited batches.",
    ),
    same(
        "minOffsetsPerTrigger",
        "S",
        "none",
        "Delays a micro-batch until this many new offsets are available or `maxTriggerDelay` has passed. "
        "Requires Spark 4.2.",
    ),
    same(
        "maxTriggerDelay",
        "S",
        "15m",
        "Maximum time that a micro-batch waits for `minOffsetsPerTrigger`, such as `30s` or `15m`.",
    ),
    differs(
        "kafkaConsumer.pollTimeoutMs",
        "RS",
        "120000",
        "How long a task waits for records or for a partition leader before it fails, in ms.",
    ),
    differs(
        "fetchOffset.numRetries",
        "RS",
        "3",
        "Number of times that a metadata or offset lookup gets `kafka.default.api.timeout.ms`, and of retries after an "
        "error that is not retriable.",
    ),
    differs(
        "fetchOffset.retryIntervalMs",
        "RS",
        "10",
        "Delay between retries of an offset lookup, in ms. Odradek waits at least 100 ms.",
    ),
    needless(
        "partition.metadata.cache.ttl.ms",
        "RS",
        "-1",
        "the source looks up its partitions for each batch, in one request",
    ),
    needless(
        "groupIdPrefix",
        "RS",
        "no group",
        _NO_GROUP,
        connector="spark-kafka-source",
    ),
    needless(
        "kafka.group.id",
        "RS",
        "no group",
        _NO_GROUP,
        connector="generated",
    ),
    ours(
        "odradek.group.id",
        "RS",
        "none",
        "Consumer group to which a stream commits its offsets, for lag monitoring. With "
        "`startingOffsets=group`, reading starts at this group's offsets.",
    ),
    ours(
        "odradek.group.reset",
        "RS",
        "earliest",
        "Where `startingOffsets=group` starts in a partition without a committed offset: `earliest`, `latest`, "
        "or `none` to fail the query.",
    ),
    ours(
        "columns",
        "RS",
        "all",
        "Comma-separated columns to read, such as `key,value`. Use it to skip unneeded columns, because Spark "
        "does not prune columns for Python data sources.",
    ),
    ours(
        "odradek.single.query",
        "R",
        "false",
        "Set to `true` to enable filter pushdown. Use the DataFrame for only one query: Spark keeps the pushed "
        "filter, so a second query can miss rows.",
    ),
    ours(
        "odradek.track.topic.ids",
        "S",
        "true",
        "Whether a stream compares topic IDs, so that a deleted and recreated topic is reported as data loss. "
        "Set to `false` to continue a checkpoint on another cluster with the same offsets.",
    ),
    ours(
        "odradek.ahead.of.copy",
        "S",
        "fail",
        "Action when the checkpoint is beyond the records that a restored or migrated topic has of its origin: `fail`, "
        "`rewind` to the first new record, or `keep` the offsets of a checkpoint without topic IDs.",
    ),
    ours(
        "odradek.fail.on.deleted.topics",
        "S",
        "true",
        "Whether the deletion of a topic that `subscribePattern` matched is data loss, although no record is known to "
        "be unread. With `false`, the default of the jobs `archive`, `mirror` and `table`, it causes a warning.",
    ),
    same("kafka.check.crcs", "RS", "true", "Whether the checksum of each fetched record batch is verified."),
    same("kafka.request.timeout.ms", "RSW", "30000", "How long to wait for a broker's response to a request, in ms."),
    differs(
        "kafka.default.api.timeout.ms",
        "RS",
        "60000",
        "Time limit for a metadata or offset lookup, in ms, which `fetchOffset.numRetries` multiplies. Until the query "
        "has reached the cluster, a lookup has at most `kafka.request.timeout.ms`.",
    ),
    same(
        "kafka.socket.connection.setup.timeout.ms",
        "RSW",
        "10000",
        "Timeout for establishing a connection to a broker, in ms.",
    ),
    same(
        "kafka.socket.connection.setup.timeout.max.ms",
        "RSW",
        "30000",
        "Upper limit of the connection timeout, which doubles after each failure, in ms.",
    ),
    same("kafka.reconnect.backoff.ms", "RSW", "50", "Initial delay after a failure to connect to a broker, in ms."),
    same(
        "kafka.reconnect.backoff.max.ms",
        "RSW",
        "1000",
        "Upper limit of the reconnection delay, which doubles after each failure, in ms.",
    ),
    same(
        "kafka.connections.max.idle.ms",
        "RSW",
        "540000",
        "Idle time after which a connection is replaced instead of used, in ms, or -1 for no limit.",
    ),
    same("kafka.retry.backoff.ms", "RSW", "100", "Initial delay before a failed request is retried, in ms."),
    same(
        "kafka.retry.backoff.max.ms",
        "RSW",
        "1000",
        "Upper limit of the retry delay, which grows after each failure, in ms.",
    ),
    same("kafka.metadata.max.age.ms", "RSW", "300000", "Age at which cached cluster metadata is refreshed, in ms."),
    differs(
        "kafka.receive.buffer.bytes",
        "RS",
        "-1",
        "Socket receive buffer size for fetches, in bytes. With -1, the operating system chooses the size.",
        connector="65536",
    ),
    differs(
        "kafka.isolation.level",
        "RS",
        "read_committed",
        "Selects which transactional records are read: `read_committed` omits aborted transactions and stops at the "
        "first open one, and `read_uncommitted` reads all.",
        connector="read_uncommitted",
    ),
    same(
        "kafka.client.rack",
        "RS",
        "none",
        "Rack of the Spark tasks, which lets brokers direct fetches to a replica in the same rack.",
    ),
    same(
        "kafka.client.id",
        "RSW",
        "odradek-spark",
        "Client ID sent with each request. Brokers use it in logs and quotas.",
        connector="generated",
    ),
    same(
        "kafka.fetch.max.bytes",
        "RS",
        "52428800",
        "Maximum size of a fetch response, in bytes. The first batch is returned even if it is larger.",
    ),
    differs(
        "kafka.max.partition.fetch.bytes",
        "RS",
        "8388608",
        "Maximum number of bytes fetched from one partition per request. A task asks only for what it expects "
        "to need, and uses a few times that much memory. Large responses decode faster.",
        connector="1048576",
    ),
    same(
        "kafka.fetch.min.bytes",
        "RS",
        "1",
        "Minimum number of bytes that a broker waits for before it responds to a fetch.",
    ),
    same(
        "kafka.fetch.max.wait.ms",
        "RS",
        "500",
        "Maximum time that a broker waits for `kafka.fetch.min.bytes` of data, in ms.",
    ),
]
