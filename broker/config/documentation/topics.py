"""What the configs of topics and groups do."""

TOPIC: dict[str, str] = {
    "cleanup.policy": "Retention policy for old segments: delete removes them by age or size, and compact keeps the "
    "latest record for each key. Both can be listed. If the list is empty, nothing is removed.",
    "compression.gzip.level": "Compression level when the broker compresses with gzip: 1 to 9, or -1 for the codec's "
    "default.",
    "compression.lz4.level": "Compression level, 1 to 17, when the broker compresses with lz4. Level 9 selects the "
    "fast compressor; every other level selects the high-compression one.",
    "compression.type": "Compression codec for stored batches. producer keeps the codec that the client used, "
    "uncompressed stores batches without compression, and a codec name recompresses batches that arrive in another "
    "codec.",
    "compression.zstd.level": "Compression level, -131072 to 22, when the broker compresses with zstd.",
    "delete.retention.ms": "How long compaction retains a tombstone (a record with a key and no value), in ms. A "
    "consumer that reads from the beginning must finish within this time to see every deletion.",
    "errors.deadletterqueue.group.enable": "Whether share groups may use the topic as their dead-letter topic.",
    "file.delete.delay.ms": "How long a removed segment stays on disk, renamed, before its files are unlinked, in ms.",
    "flush.messages": "Number of records after which the log is flushed to disk (fsync). At the maximum value, the "
    "operating system decides when to flush. If it is not set, acks=all and consumers wait until every in-sync "
    "replica has synced.",
    "flush.ms": "Time after which appended records are flushed to disk (fsync), in ms. At the maximum value, the "
    "operating system decides when to flush.",
    "follower.replication.throttled.replicas": "Replicas whose fetching is limited by "
    "follower.replication.throttled.rate: * for all, or partition:broker pairs.",
    "index.interval.bytes": "Number of bytes of records between offset index entries. Smaller values give faster "
    "lookups and larger indexes.",
    "leader.replication.throttled.replicas": "Replicas whose replication is limited on the leader by "
    "leader.replication.throttled.rate: * for all, or partition:broker pairs.",
    "local.retention.bytes": "With tiered storage, maximum size of a partition's local segments, in bytes; -2 uses "
    "retention.bytes.",
    "local.retention.ms": "With tiered storage, how long segments are retained locally, in ms; -2 uses retention.ms.",
    "max.compaction.lag.ms": "Maximum time that a record remains ineligible for compaction, in ms. Segments are "
    "rolled early to meet it.",
    "max.message.bytes": "Maximum size of a record batch after compression, in bytes.",
    "message.downconversion.enable": "Whether batches are converted for consumers that only read older formats. When "
    "off, their fetches fail with UNSUPPORTED_VERSION.",
    "message.format.version": "Deprecated. Record format version in which Kafka brokers before 3.0 stored records.",
    "message.timestamp.after.max.ms": "How far a record's timestamp can be ahead of the broker's clock, in ms. "
    "Records beyond the limit are rejected. Applies only with CreateTime.",
    "message.timestamp.before.max.ms": "How far a record's timestamp can be behind the broker's clock, in ms. Records "
    "beyond the limit are rejected. Applies only with CreateTime.",
    "message.timestamp.difference.max.ms": "Deprecated: maximum difference between a record's timestamp and the "
    "broker's clock, in ms. Used if message.timestamp.before.max.ms or message.timestamp.after.max.ms is not set.",
    "message.timestamp.type": "Whether a record's timestamp is the one set by the producer (CreateTime) or the time "
    "when the broker appended it (LogAppendTime).",
    "min.cleanable.dirty.ratio": "Minimum fraction of a log's bytes that must be uncompacted before the log is "
    "compacted, from 0 to 1.",
    "min.compaction.lag.ms": "Minimum time that a record remains uncompacted, in ms.",
    "min.insync.replicas": "Minimum number of in-sync replicas for a write with acks=all. With fewer, the write is "
    "rejected. Unless it is set, a partition on three or more machines needs two.",
    "preallocate": "Whether a new segment file is preallocated at its full size.",
    "remote.log.copy.disable": "With tiered storage, whether copying segments to remote storage is disabled.",
    "remote.log.delete.on.disable": "With tiered storage, whether remote segments are deleted when "
    "tiered storage is disabled for the topic.",
    "remote.storage.enable": "Whether segments of the topic are moved to tiered storage.",
    "retention.bytes": "Maximum size of each partition before its oldest segments are deleted, in bytes; -1 means no "
    "limit. Applies to the delete policy.",
    "retention.ms": "How long a segment is retained after its latest record timestamp, in ms; -1 means no limit. "
    "Applies to the delete policy. If no retention time is set, it counts from the segment's last write if that is "
    "later.",
    "segment.bytes": "Size at which a new segment is rolled, in bytes. Only closed segments are deleted or compacted.",
    "segment.index.bytes": "Maximum size of a segment's offset or time index, in bytes. A new segment is rolled when "
    "an index is full.",
    "segment.jitter.ms": "Maximum random jitter subtracted from segment.ms, in ms, so that segments do not all roll "
    "at once.",
    "segment.ms": "Time after which a new segment is rolled even if the active one is not full, in ms.",
    "unclean.leader.election.enable": "Whether an out-of-sync replica can become leader when no in-sync replica is "
    "available. This restores availability but can lose records.",
}

CLIENT_METRICS: dict[str, str] = {
    "interval.ms": "How often clients push metrics, in ms, from 100 to 3600000. If several subscriptions match, the "
    "shortest interval applies.",
    "match": "Clients that the subscription applies to: a comma-separated list of attribute=regex (RE2 syntax), all "
    "of which must match. The attributes are client_instance_id, client_id, client_software_name, "
    "client_software_version, client_source_address and client_source_port. An empty list matches all clients.",
    "metrics": "Comma-separated name prefixes of the metrics that clients push; * selects all.",
}

GROUP: dict[str, str] = {
    "consumer.session.timeout.ms": "Time without a heartbeat after which a member of the group is removed, in ms.",
    "consumer.heartbeat.interval.ms": "Heartbeat interval for members of the group, in ms.",
    "errors.deadletterqueue.copy.record.enable": "Whether a record in the dead-letter topic has the key and value of "
    "the original record. If not, it has only headers that identify the original.",
    "errors.deadletterqueue.topic.name": "Topic that receives the records that the share group rejects or that reach "
    "the delivery limit; empty for none. It must start with the broker's errors.deadletterqueue.topic.name.prefix and "
    "have errors.deadletterqueue.group.enable.",
    "share.auto.offset.reset": "Where a share group starts reading a partition that it has not read before: earliest, "
    "latest, or by_duration: followed by an ISO 8601 duration. For example, by_duration:PT1H starts one hour back.",
    "share.delivery.count.limit": "Maximum number of times that the share group attempts to deliver a record.",
    "share.heartbeat.interval.ms": "Heartbeat interval for members of the share group, in ms.",
    "share.isolation.level": "Which transactional records the share group receives: read_committed delivers only "
    "committed ones, and read_uncommitted delivers all.",
    "share.partition.max.record.locks": "Maximum number of records per partition that the share group can have in "
    "flight (delivered but not yet acknowledged).",
    "share.record.lock.duration.ms": "How long a member of the share group holds the lock on a record before the "
    "record can be delivered again, in ms.",
    "share.renew.acknowledge.enable": "Whether members of the share group can renew the lock on a record to get more "
    "time to process it.",
    "share.session.timeout.ms": "Time without a heartbeat after which a member of the share group is removed, in ms.",
    "consumer.assignment.interval.ms": "Minimum time between two computations of a consumer group's partition "
    "assignment, in ms.",
    "consumer.assignor.offload.enable": "Whether assignments of a consumer group are computed on a background thread.",
    "share.assignment.interval.ms": "Minimum time between two computations of a share group's partition assignment, "
    "in ms.",
    "share.assignor.offload.enable": "Whether assignments of a share group are computed on a background thread.",
}
