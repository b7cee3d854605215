"""The options of Kafka's clients that are refused, or ignored with a warning."""

from odradek.spark_jobs.options.table.rows import Option, Taken


def _refused(where: str, why: str, names: str, connector: str = "Kafka's") -> list[Option]:
    return [Option(f"kafka.{name}", where, connector, "", Taken.REFUSED, why) for name in names.split()]


REFUSED = [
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


IGNORED = [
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
    *_ignored("RSW", "the operating system chooses the size of the socket send buffer", "send.buffer.bytes"),
    *_ignored(
        "RSW",
        "the client always returns to the bootstrap servers when no known broker responds",
        "metadata.recovery.strategy metadata.recovery.rebootstrap.trigger.ms",
    ),
    *_ignored(
        "RSW",
        "the source and sink do not use Kafka's Java client, so its metrics and reporters do not exist",
        "metric.reporters metrics.num.samples metrics.recording.level metrics.sample.window.ms "
        "auto.include.jmx.reporter enable.metrics.push",
    ),
]
