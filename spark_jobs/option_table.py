"""Every option of the ``odradek`` format and of Spark's Kafka connector: what the connector does with it, what is done
here, and why where that differs.

The checks of names and ``docs/spark/options.md`` are made from this table, by running this module.
Columns: the name; where it is meant (R: batch reads, S: streaming reads, W: writes); the connector's default, ``-`` for
an option that it does not have; the default here, or what is done; and the description or reason.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterable
from enum import Enum
from typing import NamedTuple


class OptionError(ValueError):
    """An option is missing, unknown in its place, or has a value it can't have."""


class Taken(Enum):
    """What happens to an option."""

    HONOURED = "same"
    DIFFERENT = "differs"
    OURS = "Odradek only"
    NEEDLESS = "accepted, no effect"
    IGNORED = "ignored with a warning"
    REFUSED = "refused"


class Option(NamedTuple):
    """A row of the table."""

    name: str
    where: str
    connector: str
    ours: str
    taken: Taken
    why: str = ""


_H, _D, _O, _N, _R = Taken.HONOURED, Taken.DIFFERENT, Taken.OURS, Taken.NEEDLESS, Taken.REFUSED

_TLS = [
    (
        "ssl.truststore.location",
        "system CAs",
        "Path of the trust store with the CA certificates that verify brokers. The file must exist on the "
        "driver and the executors.",
    ),
    ("ssl.truststore.type", "JKS", "Format of the trust store: JKS, PKCS12 or PEM."),
    ("ssl.truststore.password", "none", "Password of the trust store."),
    (
        "ssl.truststore.certificates",
        "none",
        "Trusted CA certificates as PEM text, as an alternative to a trust store file.",
    ),
    (
        "ssl.keystore.location",
        "none",
        "Path of the key store with the client's certificate and private key. The file must exist on the driver "
        "and the executors.",
    ),
    ("ssl.keystore.type", "JKS", "Format of the key store: JKS, PKCS12 or PEM."),
    ("ssl.keystore.password", "none", "Password of the key store."),
    ("ssl.keystore.key", "none", "The client's private key as PEM text, as an alternative to a key store file."),
    (
        "ssl.keystore.certificate.chain",
        "none",
        "The client's certificate chain as PEM text, used with `kafka.ssl.keystore.key`.",
    ),
    ("ssl.key.password", "none", "Password of the client's private key for TLS."),
    (
        "ssl.endpoint.identification.algorithm",
        "https",
        "With `https`, a broker's host name is verified against its certificate. An empty value disables the check.",
    ),
    ("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", "Comma-separated TLS versions that connections may use."),
    (
        "ssl.cipher.suites",
        "any",
        "Comma-separated TLS cipher suites that connections may use. TLS 1.3 suites cannot be selected individually.",
    ),
]

_TOKENS = [
    (
        "sasl.login.callback.handler.class",
        "unsecured tokens",
        "Class that supplies OAUTHBEARER tokens: Kafka's OAuthBearerLoginCallbackHandler, or a Python class. If "
        "not set, the client creates unsecured (unsigned) tokens.",
    ),
    (
        "sasl.oauthbearer.token.endpoint.url",
        "none",
        "URL of the identity provider's endpoint from which OAUTHBEARER tokens are requested.",
    ),
    (
        "sasl.oauthbearer.header.urlencode",
        "false",
        "Whether the OAuth client ID and secret are URL-encoded in the Authorization header of a token request.",
    ),
    ("sasl.oauthbearer.sub.claim.name", "sub", "Name of the claim that holds an OAUTHBEARER token's subject."),
    (
        "sasl.login.retry.backoff.ms",
        "100",
        "Initial delay before a failed OAUTHBEARER token request is retried, in ms.",
    ),
    (
        "sasl.login.retry.backoff.max.ms",
        "10000",
        "Maximum time spent retrying a failed OAUTHBEARER token request, in ms.",
    ),
    (
        "sasl.login.refresh.window.factor",
        "0.8",
        "Fraction of an OAUTHBEARER token's lifetime after which it is refreshed.",
    ),
    (
        "sasl.login.refresh.window.jitter",
        "0.05",
        "Maximum random jitter added to an OAUTHBEARER token's refresh time, as a fraction of its lifetime.",
    ),
    (
        "sasl.login.refresh.min.period.seconds",
        "60",
        "Minimum time to wait before refreshing an OAUTHBEARER token, in seconds.",
    ),
    (
        "sasl.login.refresh.buffer.seconds",
        "300",
        "Minimum time to leave between an OAUTHBEARER token's refresh and its expiry, in seconds.",
    ),
]

_SOURCE = [
    Option(
        "kafka.bootstrap.servers",
        "RSW",
        "required",
        "required",
        _H,
        "Brokers to contact first, as comma-separated host:port pairs.",
    ),
    Option(
        "subscribe",
        "RS",
        "none",
        "none",
        _H,
        "Comma-separated topics to read. Set exactly one of `subscribe`, `subscribePattern` and `assign`.",
    ),
    Option(
        "subscribePattern",
        "RS",
        "none",
        "none",
        _D,
        "Reads the topics whose whole name matches this Java regular expression. Unlike in the connector, `\\G`, "
        "`\\N`, `\\R`, `\\X` and the flags `d`, `u` and `U` are refused.",
    ),
    Option("assign", "RS", "none", "none", _H, 'Partitions to read, as JSON such as `{"orders":[0,1]}`.'),
    Option(
        "startingOffsets",
        "RS",
        "earliest; streams latest",
        "earliest; streams latest",
        _D,
        "Where reading starts: `earliest`, `latest` (streams only), or offsets as JSON such as "
        '`{"orders":{"0":23}}`. Odradek adds `group`, which starts at the committed offsets of '
        "`odradek.group.id`.",
    ),
    Option(
        "startingTimestamp",
        "RS",
        "none",
        "none",
        _H,
        "Starts each partition at its first record at or after this time, in ms since the epoch. Overrides "
        "`startingOffsetsByTimestamp` and `startingOffsets`.",
    ),
    Option(
        "startingOffsetsByTimestamp",
        "RS",
        "none",
        "none",
        _H,
        "Start time for each partition, in ms since the epoch, as JSON such as "
        '`{"orders":{"0":1700000000000}}`. Overrides `startingOffsets`.',
    ),
    Option(
        "startingOffsetsByTimestampStrategy",
        "RS",
        "error",
        "error",
        _H,
        "Action when a partition has no record at or after the start time: `error` fails the query, and "
        "`latest` starts at the end of the partition.",
    ),
    Option(
        "endingOffsets",
        "R",
        "latest",
        "latest",
        _D,
        'Where a batch read stops (exclusive): `latest`, or offsets as JSON such as `{"orders":{"0":50}}`. An '
        "offset past the log end is detected when the query is planned; the connector first waits for "
        "`kafkaConsumer.pollTimeoutMs`.",
    ),
    Option(
        "endingTimestamp",
        "R",
        "latest",
        "latest",
        _H,
        "Stops each partition before its first record at or after this time, in ms since the epoch. Overrides "
        "`endingOffsetsByTimestamp` and `endingOffsets`.",
    ),
    Option(
        "endingOffsetsByTimestamp",
        "R",
        "latest",
        "latest",
        _H,
        'End time for each partition, in ms since the epoch, as JSON such as `{"orders":{"0":1700000000000}}`. '
        "Overrides `endingOffsets`.",
    ),
    Option(
        "failOnDataLoss",
        "RS",
        "true",
        "true",
        _H,
        "Whether the query fails when records that it needs are gone, for example after retention or topic "
        "deletion. With `false` it logs a warning and continues.",
    ),
    Option(
        "includeHeaders",
        "RS",
        "false",
        "false",
        _H,
        "Whether the DataFrame has a `headers` column with the record headers.",
    ),
    Option(
        "minPartitions",
        "RS",
        "none",
        "none",
        _D,
        "Minimum number of Spark partitions that a read is split into. The connector treats it as a hint; "
        "Odradek always reaches it if there are enough offsets.",
    ),
    Option(
        "maxRecordsPerPartition",
        "RS",
        "none",
        "none",
        _D,
        "Maximum number of records in one Spark partition; larger offset ranges are split. Unlike the "
        "connector, Odradek also splits batch reads that end at `latest`.",
    ),
    Option(
        "maxOffsetsPerTrigger",
        "S",
        "none",
        "none",
        _H,
        "Maximum number of offsets in a micro-batch, across all partitions. Requires Spark 4.2.",
    ),
    Option(
        "minOffsetsPerTrigger",
        "S",
        "none",
        "none",
        _H,
        "Delays a micro-batch until this many new offsets are available or `maxTriggerDelay` has passed. "
        "Requires Spark 4.2.",
    ),
    Option(
        "maxTriggerDelay",
        "S",
        "15m",
        "15m",
        _H,
        "Maximum time that a micro-batch waits for `minOffsetsPerTrigger`, such as `30s` or `15m`.",
    ),
    Option(
        "kafkaConsumer.pollTimeoutMs",
        "RS",
        "120000",
        "120000",
        _D,
        "How long a task waits for records or for a partition leader before it fails, in ms.",
    ),
    Option(
        "fetchOffset.numRetries",
        "RS",
        "3",
        "3",
        _D,
        "Number of retries of a failed offset lookup. After a leader change, Odradek keeps retrying until "
        "`kafka.default.api.timeout.ms` has passed.",
    ),
    Option(
        "fetchOffset.retryIntervalMs",
        "RS",
        "10",
        "10",
        _D,
        "Delay between retries of an offset lookup, in ms. Odradek waits at least 100 ms.",
    ),
    Option(
        "groupIdPrefix",
        "RS",
        "spark-kafka-source",
        "no group",
        _N,
        "Has no effect, because reads do not join a consumer group and so generate no group ID.",
    ),
    Option(
        "kafka.group.id",
        "RS",
        "generated",
        "no group",
        _N,
        "Has no effect, because reads do not join a consumer group. To commit offsets to a group, set "
        "`odradek.group.id`.",
    ),
    Option(
        "odradek.group.id",
        "RS",
        "-",
        "none",
        _O,
        "Consumer group to which a stream commits its offsets, for lag monitoring. With "
        "`startingOffsets=group`, reading starts at this group's offsets.",
    ),
    Option(
        "odradek.group.reset",
        "RS",
        "-",
        "earliest",
        _O,
        "Where `startingOffsets=group` starts in a partition without a committed offset: `earliest`, `latest`, "
        "or `none` to fail the query.",
    ),
    Option(
        "columns",
        "RS",
        "-",
        "all",
        _O,
        "Comma-separated columns to read, such as `key,value`. Use it to skip unneeded columns, because Spark "
        "does not prune columns for Python data sources.",
    ),
    Option(
        "odradek.single.query",
        "R",
        "-",
        "false",
        _O,
        "Set to `true` to enable filter pushdown. Use the DataFrame for only one query: Spark keeps the pushed "
        "filter, so a second query can miss rows.",
    ),
    Option(
        "odradek.track.topic.ids",
        "S",
        "-",
        "true",
        _O,
        "Whether a stream compares topic IDs, so that a deleted and recreated topic is reported as data loss. "
        "Set to `false` to continue a checkpoint on another cluster with the same offsets.",
    ),
    Option(
        "kafka.check.crcs", "RS", "true", "true", _H, "Whether the checksum of each fetched record batch is verified."
    ),
    Option(
        "kafka.request.timeout.ms",
        "RSW",
        "30000",
        "30000",
        _H,
        "How long to wait for a broker's response to a request, in ms.",
    ),
    Option(
        "kafka.default.api.timeout.ms",
        "RS",
        "60000",
        "60000",
        _H,
        "Time limit for a metadata or offset lookup, including retries, in ms.",
    ),
    Option(
        "kafka.socket.connection.setup.timeout.ms",
        "RSW",
        "10000",
        "10000",
        _H,
        "Timeout for establishing a connection to a broker, in ms.",
    ),
    Option(
        "kafka.retry.backoff.ms", "RSW", "100", "100", _H, "Initial delay before a failed request is retried, in ms."
    ),
    Option(
        "kafka.retry.backoff.max.ms",
        "RSW",
        "1000",
        "1000",
        _H,
        "Upper limit of the retry delay, which grows after each failure, in ms.",
    ),
    Option(
        "kafka.metadata.max.age.ms",
        "RSW",
        "300000",
        "300000",
        _H,
        "Age at which cached cluster metadata is refreshed, in ms.",
    ),
    Option(
        "kafka.receive.buffer.bytes",
        "RS",
        "65536",
        "-1",
        _D,
        "Socket receive buffer size for fetches, in bytes. With -1, the operating system chooses the size.",
    ),
    Option(
        "kafka.isolation.level",
        "RS",
        "read_uncommitted",
        "read_uncommitted",
        _H,
        "Selects which transactional records are read: `read_committed` omits those of aborted and open "
        "transactions, and `read_uncommitted` reads all.",
    ),
    Option(
        "kafka.client.rack",
        "RS",
        "none",
        "none",
        _H,
        "Rack of the Spark tasks, which lets brokers direct fetches to a replica in the same rack.",
    ),
    Option(
        "kafka.client.id",
        "RSW",
        "generated",
        "odradek-spark",
        _H,
        "Client ID sent with each request. Brokers use it in logs and quotas.",
    ),
    Option(
        "kafka.fetch.max.bytes",
        "RS",
        "52428800",
        "52428800",
        _H,
        "Maximum size of a fetch response, in bytes. The first batch is returned even if it is larger.",
    ),
    Option(
        "kafka.max.partition.fetch.bytes",
        "RS",
        "1048576",
        "8388608",
        _D,
        "Maximum number of bytes fetched from one partition per request. Odradek's default is larger because "
        "large responses decode faster. A task uses a few times this much memory.",
    ),
    Option(
        "kafka.fetch.min.bytes",
        "RS",
        "1",
        "1",
        _H,
        "Minimum number of bytes that a broker waits for before it responds to a fetch.",
    ),
    Option(
        "kafka.fetch.max.wait.ms",
        "RS",
        "500",
        "500",
        _H,
        "Maximum time that a broker waits for `kafka.fetch.min.bytes` of data, in ms.",
    ),
    Option(
        "kafka.security.protocol",
        "RSW",
        "PLAINTEXT",
        "PLAINTEXT",
        _H,
        "Protocol for connections to brokers: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.",
    ),
    Option(
        "kafka.sasl.mechanism",
        "RSW",
        "GSSAPI",
        "none",
        _D,
        "SASL mechanism for authentication: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI.",
    ),
    Option(
        "kafka.sasl.kerberos.service.name",
        "RSW",
        "none",
        "none",
        _H,
        "Kerberos service name that the brokers run as, such as `kafka`.",
    ),
    Option(
        "kafka.sasl.jaas.config",
        "RSW",
        "none",
        "none",
        _H,
        "JAAS login module and credentials for SASL authentication. To log in with a delegation token, use the "
        "SCRAM login module with `tokenauth=true`.",
    ),
    *[Option(f"kafka.{name}", "RSW", default, default, _H, why) for name, default, why in _TOKENS],
    *[Option(f"kafka.{name}", "RSW", default, default, _H, why) for name, default, why in _TLS],
    Option(
        "kafka.sasl.login.connect.timeout.ms",
        "RSW",
        "none",
        "10000",
        _D,
        "Timeout for connecting to the OAUTHBEARER identity provider, in ms.",
    ),
    Option(
        "kafka.sasl.login.read.timeout.ms",
        "RSW",
        "none",
        "10000",
        _D,
        "Timeout for reading the OAUTHBEARER identity provider's response, in ms.",
    ),
    Option(
        "kafka.config.providers",
        "RSW",
        "none",
        "none",
        _D,
        "Names of the config providers that resolve `${...}` placeholders in the bootstrap servers and the "
        "security options. Configure each with `kafka.config.providers.NAME.class` and `.NAME.param.*`. Kafka's "
        "file, directory and environment providers are supported. An unresolved placeholder is an error.",
    ),
    Option(
        "kafka.ssl.protocol",
        "RSW",
        "TLSv1.3",
        "unused",
        _N,
        "Has no effect. Select TLS versions with `kafka.ssl.enabled.protocols`.",
    ),
]

_PASSED_BY_SPARK = [
    ("path", "when you call `save(path)` or `load(path)`"),
    ("paths", "when you call `load([path, ...])`"),
    ("queryName", "when you call `queryName(name)`"),
    ("__partition_columns", "when you call `partitionBy`"),
    ("__clustering_columns", "when you call `clusterBy`"),
    ("__v1_save_as_table_overwrite", "when you call `saveAsTable`"),
    ("asyncProgressTrackingEnabled", "along with the query's other options"),
    ("asyncProgressTrackingCheckpointIntervalMs", "along with the query's other options"),
    ("_asyncProgressTrackingOverrideSinkSupportCheck", "along with the query's other options"),
]

_SINK = [
    Option(
        "topic",
        "W",
        "`topic` column",
        "`topic` column",
        _H,
        "Topic to which all rows are written. If not set, each row's `topic` column names its topic.",
    ),
    Option(
        "includeTimestamp",
        "W",
        "-",
        "false",
        _O,
        "Whether record timestamps are taken from the DataFrame's `timestamp` column.",
    ),
    Option(
        "odradek.delivery",
        "W",
        "-",
        "at-least-once",
        _O,
        "Delivery guarantee of a write. With `at-least-once`, retries can duplicate records. `effectively-once` "
        "writes in transactions, so that `read_committed` consumers see a replayed batch only once.",
    ),
    Option(
        "odradek.write.id",
        "W",
        "-",
        "none",
        _O,
        "Name by which an effectively-once write recognizes its earlier attempts: a batch job that is rerun "
        "with the same name writes only what is missing. In `foreachBatch`, give each write its own name.",
    ),
    Option(
        "odradek.batch.id",
        "W",
        "-",
        "none",
        _O,
        "Micro-batch number by which an effectively-once write recognizes a replay. Under Spark Connect, set it "
        "to the batch ID that `foreachBatch` passes to your function.",
    ),
    Option(
        "odradek.replay.check",
        "W",
        "-",
        "content",
        _O,
        "How an effectively-once write verifies that a replayed batch matches the first attempt: `content` "
        "compares row counts and checksums; `count` compares only row counts, for queries that use `rand()` or "
        "`uuid()`.",
    ),
    Option(
        "kafka.transaction.timeout.ms",
        "W",
        "60000",
        "900000",
        _D,
        "Time after which brokers abort an unfinished transaction of an effectively-once write, in ms. It must "
        "be longer than a batch takes.",
    ),
    Option(
        "checkpointLocation",
        "SW",
        "Spark's default",
        "Spark's default",
        _H,
        "Directory in which Spark stores a streaming query's progress, so that the query can resume after a restart.",
    ),
    *[
        Option(
            name,
            "RSW",
            "unused",
            "unused",
            _N,
            f"Has no effect on the source or sink. It is accepted because Spark passes it {when}.",
        )
        for name, when in _PASSED_BY_SPARK
    ],
    Option(
        "kafka.acks",
        "W",
        "all",
        "all",
        _D,
        "Acknowledgements required for a write: `all` (all in-sync replicas) or `1` (the leader). Odradek "
        "rejects `0`, because lost records would go unnoticed.",
    ),
    Option(
        "kafka.enable.idempotence",
        "W",
        "true",
        "true",
        _H,
        "Whether batches carry sequence numbers, so that brokers discard duplicates of a retried request. "
        "Requires `kafka.acks=all`, and is off by default with `kafka.acks=1`.",
    ),
    Option(
        "kafka.compression.type",
        "W",
        "none",
        "none",
        _H,
        "Compression codec for written batches: none, gzip, snappy, lz4 or zstd.",
    ),
    Option(
        "kafka.batch.size",
        "W",
        "16384",
        "524288",
        _D,
        "Target size of a record batch, in bytes. Odradek's default is larger because the rows are already in "
        "memory, so large batches add no delay.",
    ),
    Option(
        "kafka.linger.ms",
        "W",
        "0",
        "none",
        _N,
        "Has no effect, because batches are built from rows that are already in memory, without waiting for more.",
    ),
    Option(
        "kafka.buffer.memory",
        "W",
        "33554432",
        "33554432",
        _H,
        "Number of bytes of unacknowledged batches that a task buffers before it waits for the brokers.",
    ),
    Option(
        "kafka.max.request.size",
        "W",
        "1048576",
        "1048576",
        _D,
        "Maximum size of a produce request, in bytes. Odradek sends a larger record in a separate request "
        "instead of rejecting it.",
    ),
    Option(
        "kafka.max.in.flight.requests.per.connection",
        "W",
        "5",
        "1",
        _N,
        "Has no effect, because a task always sends one request at a time to each broker.",
    ),
    Option(
        "kafka.delivery.timeout.ms",
        "W",
        "120000",
        "120000",
        _H,
        "Time limit for delivering a batch, including retries, in ms. After that the task fails.",
    ),
    Option(
        "kafka.max.block.ms",
        "W",
        "60000",
        "60000",
        _H,
        "How long a write waits for topic metadata, a producer ID or the transaction coordinator, in ms.",
    ),
]


def _refused(where: str, why: str, names: str, connector: str = "Kafka's") -> list[Option]:
    return [Option(f"kafka.{name}", where, connector, "", _R, why) for name in names.split()]


_REFUSED = [
    *_refused(
        "RS",
        "the source manages offsets itself; set the start position with startingOffsets",
        "auto.offset.reset",
        "refused",
    ),
    *_refused(
        "RS", "keys are always read as binary; decode them with DataFrame operations", "key.deserializer", "refused"
    ),
    *_refused(
        "RS", "values are always read as binary; decode them with DataFrame operations", "value.deserializer", "refused"
    ),
    *_refused(
        "RS",
        "offsets are stored in Spark's checkpoint; set odradek.group.id to also commit them to a group",
        "enable.auto.commit",
        "refused",
    ),
    *_refused(
        "RS", "Java interceptors cannot be loaded; transform the DataFrame instead", "interceptor.classes", "refused"
    ),
    *_refused("W", "keys are written as given; serialize keys with DataFrame operations", "key.serializer", "refused"),
    *_refused(
        "W", "values are written as given; serialize values with DataFrame operations", "value.serializer", "refused"
    ),
    *_refused("W", "Java interceptors cannot be loaded; transform the DataFrame instead", "interceptor.classes"),
    *_refused(
        "W",
        "each task needs its own transactional ID; use odradek.delivery=effectively-once, which assigns them",
        "transactional.id",
    ),
    *_refused(
        "W",
        "the partitioner is not configurable; add a `partition` column instead",
        "partitioner.class partitioner.ignore.keys",
    ),
    *_refused(
        "RSW", "TLS uses OpenSSL, which has no equivalent setting; remove the option", "ssl.* security.providers"
    ),
    *_refused("RSW", "the SASL client has no equivalent setting; remove the option", "sasl.*"),
]


def _ignored(where: str, why: str, names: str) -> list[Option]:
    return [Option(f"kafka.{name}", where, "Kafka's", "unused", Taken.IGNORED, why) for name in names.split()]


_IGNORED = [
    *_ignored(
        "RS",
        "offsets are not committed on a timer; with odradek.group.id, a stream commits after each batch",
        "auto.commit.interval.ms",
    ),
    *_ignored(
        "RS",
        "reads do not join a consumer group",
        "session.timeout.ms heartbeat.interval.ms max.poll.interval.ms group.instance.id group.protocol "
        "group.remote.assignor partition.assignment.strategy internal.leave.group.on.close",
    ),
    *_ignored(
        "RS",
        "fetches are limited by size, not by record count; use kafka.max.partition.fetch.bytes",
        "max.poll.records",
    ),
    *_ignored("RS", "reads never create topics", "allow.auto.create.topics"),
    *_ignored(
        "RS",
        "subscribePattern never matches __consumer_offsets or __transaction_state; name them in subscribe instead",
        "exclude.internal.topics",
    ),
    *_ignored(
        "W",
        "rows without a key are spread over the partitions batch by batch, regardless of broker speed",
        "partitioner.adaptive.partitioning.enable partitioner.availability.timeout.ms",
    ),
    *_ignored(
        "W",
        "failed requests are retried until kafka.delivery.timeout.ms has passed, however many attempts that takes",
        "retries",
    ),
    *_ignored(
        "W",
        "batches are always compressed at the codec's default level",
        "compression.gzip.level compression.lz4.level compression.zstd.level",
    ),
    *_ignored(
        "W", "a task requests topic metadata when it needs it, and has no idle timeout for it", "metadata.max.idle.ms"
    ),
    *_ignored(
        "RSW",
        "broker host names are always resolved by the operating system, and each address is tried",
        "client.dns.lookup",
    ),
    *_ignored(
        "RSW", "connections have no idle timeout and are closed when the task or query ends", "connections.max.idle.ms"
    ),
    *_ignored("RSW", "the operating system chooses the size of the socket send buffer", "send.buffer.bytes"),
    *_ignored(
        "RSW",
        "kafka.retry.backoff.ms sets the delay between reconnection attempts",
        "reconnect.backoff.ms reconnect.backoff.max.ms",
    ),
    *_ignored(
        "RSW",
        "the connection timeout is fixed at kafka.socket.connection.setup.timeout.ms and does not grow",
        "socket.connection.setup.timeout.max.ms",
    ),
    *_ignored(
        "RSW",
        "the client's recovery from unreachable brokers is not configurable",
        "metadata.recovery.strategy metadata.recovery.rebootstrap.trigger.ms",
    ),
    *_ignored(
        "RSW",
        "the source and sink do not use Kafka's Java client, so its metrics and reporters do not exist",
        "metric.reporters metrics.num.samples metrics.recording.level metrics.sample.window.ms "
        "auto.include.jmx.reporter enable.metrics.push",
    ),
]

TABLE = (*_SOURCE, *_SINK, *_IGNORED, *_REFUSED)


def check_names(given: Iterable[str], where: str) -> None:
    """Raise OptionError unless every (lower-cased) name is an option that is taken there: ``R``, ``S`` or ``W``.

    All that is wrong is told at once, so that a query is moved in one step.
    """
    known = {option.name.lower() for option in TABLE if not option.name.endswith("*")}
    refused = {
        option.name.lower(): option for option in TABLE if option.taken is Taken.REFUSED and where in option.where
    }
    wrong = []
    for name in sorted(each for each in set(given) if not each.startswith("kafka.config.providers.")):
        prefix = ".".join([*name.split(".")[:2], "*"])
        option = refused.get(name) or (refused.get(prefix) if name not in known else None)
        if option is not None:
            wrong.append(f"option {name} is not supported: {option.why}")
        elif name not in known:
            wrong.append(f"option {name} is not known{_nearest(name, where)}")
    if wrong:
        raise OptionError("; ".join(wrong))


def ignored_options(given: Iterable[str], where: str) -> list[str]:
    """A warning for each of Kafka's client options that is accepted there and has no effect."""
    found = []
    for name in sorted({each.lower() for each in given}):
        rows = [option for option in TABLE if option.name == name and name.startswith("kafka.")]
        here = next((option for option in rows if where in option.where), None)
        if here is not None and here.taken is Taken.IGNORED:
            found.append(f"option {name} is ignored: {here.why}")
        elif here is None and rows:
            found.append(f"option {name} is ignored: it does not apply to {'writes' if where == 'W' else 'reads'}")
    return found


def _nearest(name: str, where: str) -> str:
    """The option that was probably meant, in words."""
    names = {o.name.lower(): o.name for o in TABLE if o.taken is not Taken.REFUSED and where in o.where}
    plain = {each.removeprefix("kafka."): each for each in names}
    close = difflib.get_close_matches(name, names, 1) or [
        plain[each] for each in difflib.get_close_matches(name.removeprefix("kafka."), plain, 1)
    ]
    return f"; did you mean {names[close[0]]}?" if close else ""


_WHERE = {"R": "batch reads", "S": "streams", "W": "writes", "RS": "reads", "RSW": "all"}


def _description(option: Option) -> str:
    """The text of a row. Reasons for ignoring and refusing are clauses, because warnings and errors quote them."""
    if option.taken is Taken.IGNORED:
        return f"Ignored with a warning, because {option.why}."
    if option.taken is Taken.REFUSED:
        subject = "any option with this prefix that is not listed above" if option.name.endswith("*") else "this option"
        return f"Setting {subject} is an error, because {option.why}."
    return option.why


def markdown() -> str:
    """The table as a page."""
    lines = [
        "# Spark options",
        "",
        "Generated by `python -m odradek.spark_jobs.option_table > docs/spark/options.md`; do not edit.",
        "The `odradek` format rejects unknown options and suggests the closest name; Spark's Kafka connector ignores "
        "them.",
        "",
        "*Connector* means Spark's Kafka connector (format `kafka`). The *Support* column compares Odradek with it.",
        "",
        "| Option | Applies to | Connector default | `odradek` default | Support | Description |",
        "|---|---|---|---|---|---|",
    ]
    for option in TABLE:
        where = _WHERE.get(option.where) or ", ".join(_WHERE[each] for each in option.where)
        text = _description(option)
        cells = [f"`{option.name}`", where, option.connector, option.ours or "refused", option.taken.value, text]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    print(markdown(), end="")
