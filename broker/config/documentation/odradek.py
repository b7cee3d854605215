"""Keys that only this broker has."""

from __future__ import annotations

KEYS: dict[str, str] = {
    "odradek.acks.upgrade.enable": "Whether a write with acks=1 is served as one with acks=all, with the same wait and "
    "the same errors. If false, the leader acknowledges it at once, as in Apache Kafka, and a crash can lose it. The "
    "pytest fixtures, Cluster, KafkaContainer and odradek dev turn it off.",
    "odradek.client.telemetry.enable": "Whether clients can push their metrics to this broker (KIP-714), as "
    "configured by client-metrics subscriptions. The metrics appear in /metrics. Apache Kafka does not support this "
    "in ZooKeeper mode.",
    "odradek.client.telemetry.max.series": "Maximum number of client metric series in /metrics. Further series are "
    "dropped and counted. One client can use up to a tenth of the limit.",
    "odradek.console.access": "Who can use the console at /console/ on odradek.http.port: loopback allows only this "
    "machine, any allows everyone who can reach the port, and off disables the console.",
    "odradek.console.hosts": "Host names under which browsers may open the console, besides localhost and IP "
    "addresses.",
    "odradek.console.listener": "The listener through which the console connects to the cluster. Default: the first "
    "listener with password authentication or, without an authorizer, the first plaintext listener.",
    "odradek.console.peers": "Web console addresses of the other brokers, as a list of BROKER_ID=URL items. This "
    "broker's console links to them.",
    "odradek.console.schema.registry.ca.location": "PEM file with the CA certificates that verify the schema registry. "
    "Default: the system's.",
    "odradek.console.schema.registry.password": "Password for HTTP basic authentication at the schema registry.",
    "odradek.console.schema.registry.url": "URL of the schema registry with which the console decodes Avro, Protobuf "
    "and JSON Schema records; several are separated by commas. Requires the schemas extra.",
    "odradek.console.schema.registry.user": "User name or API key for HTTP basic authentication at the schema "
    "registry.",
    "odradek.console.write": "Whether the console can create and delete topics, alter topic configs, produce and "
    "delete records, and reset offsets.",
    "odradek.default.retention.enable": "Whether the default retention time deletes records. If false, records expire "
    "only where their topic sets retention.ms or retention.bytes, or the broker sets a log.retention.* key or "
    "log.initial.task.delay.ms. The pytest fixtures, KafkaContainer and a Cluster without data_dir turn it off.",
    "odradek.default.sync.enable": "Whether, without flush.messages, a replica counts as having a record only once it "
    "is synced to disk. If false, log directories have no journal. The pytest fixtures, Cluster and odradek dev turn "
    "it off.",
    "odradek.election.wait.ms": "How long the controller lets a partition wait for a replica that may have more "
    "records, once another replica could lead, in ms. It applies to a last leader that stopped cleanly with "
    "unreplicated acknowledged records, and with min.insync.replicas=1 to all replicas after a restore of ZooKeeper.",
    "odradek.group.disconnect.grace.ms": "How long a consumer may be silent after it has closed its connection before "
    "a rebalance stops waiting for it, in ms. It is extended for members with a long heartbeat interval. With 0, a "
    "rebalance waits for the member's session to expire, as in Apache Kafka.",
    "odradek.http.host": "Address of the HTTP server for metrics, health checks and the console. There is no TLS. With "
    "an address other than loopback, also set odradek.http.password.file.",
    "odradek.http.password.file": "File with the password that other machines must send, with HTTP Basic and any user "
    "name, to get /metrics and the reasons of the health checks. It is read at the start.",
    "odradek.zookeeper.password": "Password of an embedded ZooKeeper that was started with ODRADEK_ZOOKEEPER_PASSWORD.",
    "odradek.http.port": "HTTP port for /metrics, /health/live, /health/ready and /console/; 0 selects a free port. "
    "If not set, the HTTP server is disabled.",
    "odradek.log.cleaner.process": "Whether each cleaner thread compacts logs of 1 MB or more in a separate process, "
    "so that compaction does not delay requests. The process runs only while it has work, and uses about 25 MB plus "
    "the deduplication buffer. If it fails to start or dies, the cleaner thread does the work itself.",
    "odradek.log.scrub.bytes.per.second": "Rate at which the broker reads its logs in the background to find damage. "
    "With 0, it checks only what a read has found suspicious, and what odradek log scrub asks for, without a limit.",
    "odradek.log.dir": "Directory for the broker's application log files (not topic data). If not set, the broker "
    "logs to standard error.",
    "odradek.log.file.backups": "Number of rotated files to keep for each application log.",
    "odradek.log.file.max.bytes": "Size at which an application log file is rotated, in bytes.",
    "odradek.log.format": "Format of log lines: text, or json for one JSON object per line.",
    "odradek.log.log4j.file": "Path of a log4j.properties file that sets logger levels. Defaults to the file named in "
    "KAFKA_LOG4J_OPTS, or to the one next to server.properties if it exists.",
    "odradek.log.message.downconversion.process": "Whether records for clients older than Kafka 0.11 are converted in "
    "separate processes, one for consumers and one for producers, so that conversion does not delay other requests. "
    "Each starts on demand, exits after three idle minutes, and uses about 25 MB plus the data being converted. If "
    "one fails to start or dies, the broker converts the records itself. Requires in-memory files (Linux).",
    "odradek.metrics.format": "Output format of /metrics: odradek, or jmx-exporter to follow the Prometheus JMX "
    "exporter where the two differ, such as 0.50 for the median's quantile label.",
    "odradek.metrics.group.lag.limit": "Maximum number of series in each consumer group or share group lag metric in "
    "/metrics; 0 disables these metrics.",
    "odradek.metrics.partitions": "Whether /metrics includes per-partition series, about ten per partition.",
    "odradek.processes.port.step": "With odradek server --processes: what each further process adds to the ports in "
    "listeners, advertised.listeners and odradek.http.port.",
    "odradek.remote.delete.delay.ms": "Tiered storage: how long the objects of a segment stay in the store after it "
    "has left the manifest, so that running reads can finish, in ms.",
    "odradek.remote.fetch.cache.bytes": "Tiered storage: memory for records that were downloaded from the remote "
    "store for consumers, in bytes.",
    "odradek.remote.store": "Tiered storage: the remote store, as s3://BUCKET/PREFIX (requires the s3 extra) or "
    "file:///PATH (an existing folder that all brokers share). Must be the same on every broker.",
    "odradek.remote.store.access.key.id": "Tiered storage: access key id for an s3:// store.",
    "odradek.remote.store.endpoint": "Tiered storage: URL of an S3-compatible server. Default: Amazon S3 in "
    "odradek.remote.store.region.",
    "odradek.remote.store.instance.role": "Tiered storage: whether an s3:// store uses the credentials of the "
    "machine's or the container's role instead of keys.",
    "odradek.remote.store.region": "Tiered storage: region of an s3:// store. Required for Amazon S3; us-east-1 with "
    "an endpoint.",
    "odradek.remote.store.request.timeout.ms": "Tiered storage: time allowed for one call to the store, in ms.",
    "odradek.remote.store.secret.access.key": "Tiered storage: secret access key for an s3:// store.",
    "odradek.remote.store.session.token": "Tiered storage: session token that belongs to temporary keys.",
    "odradek.max.in.flight.writes.per.connection": "How many Produce or OffsetCommit requests of a connection may be "
    "appended and wait for their replicas together. With 1, the broker reads a request only after it has responded "
    "to the previous one, as Apache Kafka does.",
    "odradek.request.hold.max.ms": "How long a request may wait for work under way, such as a topic's creation, a "
    "transaction's markers or the copying of a nearly full follower, instead of getting a retriable error, in ms. "
    "With 0, the broker responds at once, as Apache Kafka does.",
    "odradek.replicas.share.machines": "Whether several processes of one odradek server --processes may hold replicas "
    "of the same partition if there are too few machines. Such replicas fail together. Must be the same on every "
    "broker.",
    "odradek.sasl.login.timeout.ms": "Time allowed for a connection to complete SASL authentication, in ms. The "
    "broker closes the connection within a second after the timeout. With -1 only connections.max.idle.ms applies, as "
    "in Apache Kafka.",
    "odradek.initial.features": "Features that a new cluster starts with: kafka4, tiered-storage, both or none. Has "
    "no effect on an existing cluster; use `odradek features enable` there.",
    "odradek.isolation.detection.enable": "Whether a leader steps back when neither an in-sync follower on another "
    "machine nor ZooKeeper responds: it holds writes to replicated partitions, and then closes the connections that "
    "need it. With false it goes on as in Apache Kafka, and may acknowledge records that it later discards. odradek "
    "dev and the pytest fixtures set false.",
    "odradek.disk.reserve.bytes": "Free space that is kept on the file system of each log directory. Below it, "
    "leadership moves to replicas with room, or producers get NOT_ENOUGH_REPLICAS. With -1 it is 5% of the file "
    "system, within 16 and 256 MiB, but at most 10%. With 0 there is none, and a full disk goes offline.",
    "odradek.disk.stall.timeout.ms": "How long a client or follower may wait for a system call on a log directory "
    "before that counts as stalled: its partitions move to other in-sync replicas, and /health/ready fails. With -1 "
    "the directories are not watched, and one that hangs stops the broker's other work too.",
    "odradek.disk.use.root.blocks": "Whether the blocks that ext4 reserves for root count as free space, if the "
    "broker may write them. odradek dev and the pytest fixtures set it. On a server, it would leave no room for a "
    "ZooKeeper that runs as another user.",
    "odradek.share.isolation.level": "The share.isolation.level of share groups that do not set it. With "
    "read_uncommitted, they receive aborted and open transactions, as in Apache Kafka.",
    "odradek.stuck.thread.timeout.ms": "How long a ZooKeeper, controller or network thread may make no progress "
    "before the broker logs all stacks and fails /health/live. Waiting for an unreachable ZooKeeper does not count.",
}
