"""What the keys of identity, ZooKeeper, controller and cluster do, and those of KRaft mode."""

KEYS: dict[str, str] = {
    "broker.id": "ID of this broker in the cluster. If not set, the broker uses the ID stored in its log directories, "
    "or generates one above reserved.broker.max.id through ZooKeeper.",
    "broker.id.generation.enable": "Whether a broker without a configured or stored ID generates one through "
    "ZooKeeper.",
    "broker.rack": "Rack or zone of this broker. Replicas are spread across racks, and consumers can fetch from a "
    "replica in their own rack.",
    "node.id": "Alias for broker.id. Setting either one sets both.",
    "reserved.broker.max.id": "Largest broker ID that can be configured while ID generation is enabled. Generated IDs "
    "start above it.",
    "zookeeper.connect": "ZooKeeper servers as host:port, separated by commas, with an optional chroot at the end: "
    "host1:2181,host2:2181/path. Required.",
    "zookeeper.connection.timeout.ms": "How long the broker waits for a ZooKeeper connection at startup, in ms. "
    "Defaults to zookeeper.session.timeout.ms.",
    "zookeeper.max.in.flight.requests": "Maximum number of unacknowledged requests to ZooKeeper.",
    "zookeeper.session.timeout.ms": "ZooKeeper session timeout, in ms. A broker that sends no heartbeat for this long "
    "is considered dead.",
    "zookeeper.set.acl": "Whether the broker sets ZooKeeper ACLs on the znodes it creates, so that only its own "
    "principal can change them.",
    "zookeeper.metadata.migration.enable": "Whether this broker takes part in the migration of the cluster to KRaft.",
    "zookeeper.metadata.migration.min.batch.size": "KRaft migration: minimum number of records that the controller "
    "writes in one batch.",
    "auto.leader.rebalance.enable": "Whether the controller periodically moves partition leadership back to the "
    "preferred replicas.",
    "leader.imbalance.check.interval.seconds": "How often the controller checks for leader imbalance, in seconds.",
    "leader.imbalance.per.broker.percentage": "Percentage of a broker's preferred partitions that other brokers may "
    "lead before the controller rebalances leadership.",
    "controlled.shutdown.enable": "Whether a broker moves its partition leadership to other brokers before it shuts "
    "down.",
    "controlled.shutdown.max.retries": "Number of controlled shutdown attempts before the broker shuts down anyway.",
    "controlled.shutdown.retry.backoff.ms": "Delay between controlled shutdown attempts, in ms.",
    "controller.socket.timeout.ms": "Socket timeout of the connections between controller and brokers, in ms.",
    "default.replication.factor": "Replication factor for topics that are created automatically or without an "
    "explicit replication factor. Unless it is set, such a topic gets a replica on each machine, up to three, "
    "including machines that start in its first hour while it is small.",
    "num.partitions": "Number of partitions for topics that are created automatically or without an explicit "
    "partition count.",
    "auto.create.topics.enable": "Whether a topic is created automatically when a client requests metadata for a "
    "topic that does not exist.",
    "delete.topic.enable": "Whether topics can be deleted.",
    "create.topic.policy.class.name": "Policy class that validates topic creation requests.",
    "alter.config.policy.class.name": "Policy class that validates configuration changes.",
    "inter.broker.protocol.version": "Protocol version used between brokers and in ZooKeeper data.",
    "process.roles": "Roles of a server in KRaft mode (broker, controller). Must be empty, because this broker runs "
    "only with ZooKeeper.",
    "controller.listener.names": "KRaft: names of the listeners that the controllers use.",
    "controller.quorum.append.linger.ms": "KRaft: how long a controller accumulates writes before flushing them, in "
    "ms.",
    "controller.quorum.bootstrap.servers": "KRaft: endpoints used to discover the controller quorum.",
    "controller.quorum.election.backoff.max.ms": "KRaft: maximum backoff before a new election, in ms.",
    "controller.quorum.election.timeout.ms": "KRaft: how long a candidate waits for votes, in ms.",
    "controller.quorum.fetch.timeout.ms": "KRaft: time without a successful fetch after which a voter starts an "
    "election, in ms.",
    "controller.quorum.request.timeout.ms": "KRaft: timeout for requests between controllers, in ms.",
    "controller.quorum.retry.backoff.ms": "KRaft: delay before a request between controllers is retried, in ms.",
    "controller.quorum.voters": "KRaft: the controllers as id@host:port.",
    "broker.heartbeat.interval.ms": "KRaft: interval between broker heartbeats to the controller, in ms.",
    "broker.session.timeout.ms": "KRaft: time without a heartbeat after which a broker is considered dead, in ms.",
    "early.start.listeners": "KRaft: listeners that start before the authorizer is ready.",
    "eligible.leader.replicas.enable": "KRaft: whether replicas that left the ISR but have all committed data are "
    "eligible to become leader.",
    "initial.broker.registration.timeout.ms": "KRaft: how long a starting broker tries to register with the "
    "controller, in ms.",
    "metadata.log.dir": "KRaft: directory of the metadata log.",
    "metadata.log.max.record.bytes.between.snapshots": "KRaft: maximum number of bytes in the metadata log between "
    "snapshots.",
    "metadata.log.max.snapshot.interval.ms": "KRaft: maximum time between snapshots, in ms.",
    "metadata.log.segment.bytes": "KRaft: size of a segment of the metadata log, in bytes.",
    "metadata.log.segment.min.bytes": "KRaft: minimum segment size of the metadata log, for testing.",
    "metadata.log.segment.ms": "KRaft: age at which a segment of the metadata log rolls, in ms.",
    "metadata.max.idle.interval.ms": "KRaft: time after which an idle controller writes a no-op record, in ms.",
    "metadata.max.retention.bytes": "KRaft: maximum combined size of the metadata log and snapshots, in bytes.",
    "metadata.max.retention.ms": "KRaft: how long the metadata log and snapshots are retained, in ms.",
    "server.max.startup.time.ms": "KRaft: maximum startup time before the process exits, in ms.",
    "unclean.leader.election.interval.ms": "KRaft: how often the controller checks for partitions that need an "
    "unclean leader election, in ms.",
    "unstable.api.versions.enable": "Whether unstable API versions are enabled.",
    "unstable.feature.versions.enable": "Whether unstable feature versions are enabled.",
    "max.request.partition.size.limit": "Maximum number of partitions in a DescribeTopicPartitions response.",
}
