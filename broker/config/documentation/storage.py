"""What the keys of log directories, flushing, cleaning and replication do. Those that supply the default of a topic
config are described there."""

KEYS: dict[str, str] = {
    "log.dir": "Directory for partition data, used if log.dirs is not set. A broker does not start without one "
    "of the two, so the default is never used.",
    "log.dirs": "Comma-separated directories for partition data. A new replica is placed in the directory with the "
    "fewest replicas.",
    "log.dir.failure.timeout.ms": "KRaft: time after which a broker shuts down if it cannot report a failed log "
    "directory to the controller, in ms.",
    "log.flush.scheduler.interval.ms": "How often the broker checks for logs that need to be flushed to disk, in ms.",
    "log.flush.offset.checkpoint.interval.ms": "How often the recovery points (the offsets up to which logs are "
    "flushed) are checkpointed, in ms.",
    "log.flush.start.offset.checkpoint.interval.ms": "How often log start offsets are checkpointed, in ms.",
    "log.initial.task.delay.ms": "Delay after startup before background log tasks first run, in ms.",
    "log.retention.check.interval.ms": "How often the broker checks for segments that are eligible for deletion, in "
    "ms.",
    "log.retention.hours": "Log retention time in hours, used if neither log.retention.ms nor log.retention.minutes "
    "is set. A negative value means no limit.",
    "log.retention.minutes": "Log retention time in minutes, used if log.retention.ms is not set. A negative value "
    "means no limit.",
    "log.roll.hours": "Maximum time before a new segment is rolled, in hours, used if log.roll.ms is not set.",
    "log.roll.jitter.hours": "Maximum random jitter subtracted from the segment roll time, in hours, used if "
    "log.roll.jitter.ms is not set.",
    "log.cleaner.enable": "Whether logs with the compact policy are compacted.",
    "log.cleaner.threads": "Number of log cleaner threads, which compact logs.",
    "log.cleaner.dedupe.buffer.size": "Total memory for key deduplication across all cleaner threads, in bytes. Each "
    "thread needs at least 1 MB. A pass maps one key for each 24 bytes. Keys that do not fit "
    "go to a temporary file of at most 4 GiB and a tenth of the free space. If this is not set, the buffer takes at "
    "most a sixteenth of the memory limit of the broker's container or cgroup.",
    "log.cleaner.io.buffer.size": "Total memory for I/O buffers across all cleaner threads, in bytes.",
    "log.cleaner.io.buffer.load.factor": "Maximum load factor of the cleaner's deduplication buffer, from 0 to 1.",
    "log.cleaner.io.max.bytes.per.second": "Limit on the combined read and write rate of all cleaner threads, in "
    "bytes per second.",
    "log.cleaner.backoff.ms": "How long a cleaner thread sleeps when there is no log to compact, in ms.",
    "num.recovery.threads.per.data.dir": "Number of threads per log directory that load logs at startup and flush "
    "them at shutdown. Unless it is set, a shutdown with many unflushed logs uses up to 8.",
    "num.replica.alter.log.dirs.threads": "Number of threads that move replicas between log directories. Defaults to "
    "one per directory.",
    "replica.alter.log.dirs.io.max.bytes.per.second": "Rate limit for moving replicas between log directories, in "
    "bytes per second.",
    "alter.log.dirs.replication.quota.window.num": "Number of sample windows used to measure the rate of moves "
    "between log directories.",
    "alter.log.dirs.replication.quota.window.size.seconds": "Length of each sample window for moves between log "
    "directories, in seconds.",
    "producer.id.expiration.ms": "Time without a write after which a producer ID expires, in ms.",
    "producer.id.expiration.check.interval.ms": "How often expired producer IDs are removed, in ms.",
    "num.replica.fetchers": "Number of fetcher threads that replicate from each source broker into each log directory.",
    "replica.fetch.backoff.ms": "How long a replica fetcher waits after an error, in ms.",
    "replica.fetch.max.bytes": "Maximum number of bytes that a follower fetches per partition. The first batch is "
    "returned even if it is larger.",
    "replica.fetch.min.bytes": "Minimum number of bytes that a leader waits for before it responds to a follower's "
    "fetch.",
    "replica.fetch.response.max.bytes": "Maximum number of bytes that a follower requests in one fetch response.",
    "replica.fetch.wait.max.ms": "Maximum time that a follower's fetch waits on the leader, in ms.",
    "replica.high.watermark.checkpoint.interval.ms": "How often high watermarks are checkpointed to disk, in ms.",
    "replica.lag.time.max.ms": "Time after which a follower that has not caught up is removed from the in-sync "
    "replicas, in ms.",
    "replica.selector.class": "Class that selects the replica a consumer fetches from. "
    "org.apache.kafka.common.replica.RackAwareReplicaSelector prefers a replica in the consumer's rack. By default "
    "consumers fetch from the leader.",
    "replica.socket.receive.buffer.bytes": "Socket receive buffer size for replica fetchers, in bytes.",
    "replica.socket.timeout.ms": "Socket timeout for replica fetchers, in ms. Must be at least "
    "replica.fetch.wait.max.ms.",
    "leader.replication.throttled.rate": "Rate limit for sending data to throttled replicas as leader, in bytes per "
    "second.",
    "follower.replication.throttled.rate": "Rate limit for fetching throttled replicas as follower, in bytes per "
    "second.",
    "replication.quota.window.num": "Number of sample windows used to measure rates for replication quotas.",
    "replication.quota.window.size.seconds": "Length of each sample window for replication quotas, in seconds.",
    "remote.log.storage.system.enable": "Whether closed segments can be moved to tiered storage. Requires "
    "odradek.remote.store; topics also require the tiered-storage feature.",
    "remote.log.storage.manager.class.name": "Tiered storage: class that stores segments.",
    "remote.log.storage.manager.class.path": "Tiered storage: class path of the remote storage manager.",
    "remote.log.storage.manager.impl.prefix": "Tiered storage: prefix of the properties passed to the remote storage "
    "manager.",
    "remote.log.metadata.manager.class.name": "Tiered storage: class that manages the metadata of remote segments.",
    "remote.log.metadata.manager.class.path": "Tiered storage: class path of the remote log metadata manager.",
    "remote.log.metadata.manager.impl.prefix": "Tiered storage: prefix of the properties passed to the remote log "
    "metadata manager.",
    "remote.log.metadata.manager.listener.name": "Tiered storage: listener that the remote log metadata manager "
    "connects to.",
    "remote.log.metadata.custom.metadata.max.bytes": "Tiered storage: maximum size of custom metadata per segment, in "
    "bytes.",
    "remote.log.index.file.cache.total.size.bytes": "Tiered storage: size of the in-memory cache of remote indexes, "
    "in bytes. DescribeConfigs reports Kafka's default of 1 GiB, which is meant for files and is not used.",
    "remote.log.manager.thread.pool.size": "Tiered storage: number of threads for background tasks.",
    "remote.log.manager.copier.thread.pool.size": "Tiered storage: number of threads that copy segments; -1 uses "
    "remote.log.manager.thread.pool.size.",
    "remote.log.manager.expiration.thread.pool.size": "Tiered storage: number of threads that expire segments; -1 "
    "uses remote.log.manager.thread.pool.size.",
    "remote.log.manager.task.interval.ms": "Tiered storage: interval between runs of background tasks, in ms.",
    "remote.log.manager.task.retry.backoff.ms": "Tiered storage: initial delay before a failed task is retried, in ms.",
    "remote.log.manager.task.retry.backoff.max.ms": "Tiered storage: maximum delay before a failed task is retried, "
    "in ms.",
    "remote.log.manager.task.retry.jitter": "Tiered storage: random jitter applied to the retry delay, as a fraction.",
    "remote.log.manager.copy.max.bytes.per.second": "Tiered storage: rate limit for copying to remote storage, in "
    "bytes per second.",
    "remote.log.manager.copy.quota.window.num": "Tiered storage: number of sample windows for the copy quota.",
    "remote.log.manager.copy.quota.window.size.seconds": "Tiered storage: length of each sample window for the copy "
    "quota, in seconds.",
    "remote.log.manager.fetch.max.bytes.per.second": "Tiered storage: rate limit for fetching from remote storage, in "
    "bytes per second. It covers fetches and searches by time, and not what the broker reads for itself.",
    "remote.log.manager.fetch.quota.window.num": "Tiered storage: number of sample windows for the fetch quota.",
    "remote.log.manager.fetch.quota.window.size.seconds": "Tiered storage: length of each sample window for the fetch "
    "quota, in seconds.",
    "remote.log.reader.threads": "Tiered storage: number of threads that read remote segments.",
    "remote.log.reader.max.pending.tasks": "Tiered storage: maximum number of reads queued for the reader threads.",
    "remote.list.offsets.request.timeout.ms": "Tiered storage: maximum time that a search by timestamp waits for the "
    "remote store, in ms, unless the request has a timeout.",
    "remote.fetch.max.wait.ms": "Tiered storage: maximum time that a fetch waits for remote data, in ms.",
}
