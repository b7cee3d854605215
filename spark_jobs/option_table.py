"""Every option of the ``odradek`` format and of Spark's Kafka connector: what the connector does with it, what is done
here, and why where that differs.

The checks of names and ``docs/spark-options.md`` are made from this table, by running this module.
Columns: the name; where it is meant (R: batch reads, S: streaming reads, W: writes); the connector's default, ``-`` for
an option that it does not have; the default here, or what is done; and what differs, with the reason.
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

_STORE = "JKS, PKCS12 or PEM; the file must be on driver and executors"
_TLS = [
    ("ssl.truststore.location", "system CAs", _STORE),
    ("ssl.truststore.type", "JKS", ""),
    ("ssl.truststore.password", "none", ""),
    ("ssl.truststore.certificates", "none", "inline PEM; no file is needed"),
    ("ssl.keystore.location", "none", _STORE),
    ("ssl.keystore.type", "JKS", ""),
    ("ssl.keystore.password", "none", ""),
    ("ssl.keystore.key", "none", "inline PEM"),
    ("ssl.keystore.certificate.chain", "none", "inline PEM"),
    ("ssl.key.password", "none", ""),
    ("ssl.endpoint.identification.algorithm", "https", ""),
    ("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", ""),
    ("ssl.cipher.suites", "any", "TLS 1.3 suites cannot be selected individually"),
]

_TOKENS = [
    ("sasl.login.callback.handler.class", "unsecured tokens", "OAuthBearerLoginCallbackHandler, or a Python class"),
    ("sasl.oauthbearer.token.endpoint.url", "none", ""),
    ("sasl.oauthbearer.header.urlencode", "false", ""),
    ("sasl.oauthbearer.sub.claim.name", "sub", ""),
    ("sasl.login.retry.backoff.ms", "100", ""),
    ("sasl.login.retry.backoff.max.ms", "10000", ""),
    ("sasl.login.refresh.window.factor", "0.8", ""),
    ("sasl.login.refresh.window.jitter", "0.05", ""),
    ("sasl.login.refresh.min.period.seconds", "60", ""),
    ("sasl.login.refresh.buffer.seconds", "300", ""),
]

_SOURCE = [
    Option("kafka.bootstrap.servers", "RSW", "required", "required", _H),
    Option("subscribe", "RS", "one of three", "one of three", _H),
    Option(
        "subscribePattern",
        "RS",
        "one of three",
        "one of three",
        _D,
        "Java's syntax; `\\G`, `\\N`, `\\R`, `\\X` and the flags `d`, `u` and `U` are refused",
    ),
    Option("assign", "RS", "one of three", "one of three", _H),
    Option(
        "startingOffsets",
        "RS",
        "earliest; streams latest",
        "earliest; streams latest",
        _D,
        "also `group`: the committed offsets of odradek.group.id",
    ),
    Option("startingTimestamp", "RS", "none", "none", _H),
    Option("startingOffsetsByTimestamp", "RS", "none", "none", _H),
    Option("startingOffsetsByTimestampStrategy", "RS", "error", "error", _H),
    Option(
        "endingOffsets",
        "R",
        "latest",
        "latest",
        _D,
        "an offset past the log end is detected at planning, not after kafkaConsumer.pollTimeoutMs",
    ),
    Option("endingTimestamp", "R", "latest", "latest", _H),
    Option("endingOffsetsByTimestamp", "R", "latest", "latest", _H),
    Option("failOnDataLoss", "RS", "true", "true", _H),
    Option("includeHeaders", "RS", "false", "false", _H),
    Option("minPartitions", "RS", "none", "none", _D, "a strict minimum, given enough offsets"),
    Option("maxRecordsPerPartition", "RS", "none", "none", _D, "also splits batch reads that end at `latest`"),
    Option("maxOffsetsPerTrigger", "S", "none", "none", _H),
    Option("minOffsetsPerTrigger", "S", "none", "none", _H),
    Option("maxTriggerDelay", "S", "15m", "15m", _H),
    Option(
        "kafkaConsumer.pollTimeoutMs", "RS", "120000", "120000", _D, "how long a task waits for records or a leader"
    ),
    Option("fetchOffset.numRetries", "RS", "3", "3", _D, "a leader change is retried for up to a minute"),
    Option("fetchOffset.retryIntervalMs", "RS", "10", "10", _D, "the minimum is 100 ms"),
    Option("groupIdPrefix", "RS", "spark-kafka-source", "no group", _N, "reads use no consumer group"),
    Option("kafka.group.id", "RS", "generated", "no group", _N, "reads use no consumer group"),
    Option("odradek.group.id", "RS", "-", "none", _O, "streams commit offsets to this group for lag monitoring"),
    Option("odradek.group.reset", "RS", "-", "earliest", _O, "where to start without a committed offset"),
    Option("columns", "RS", "-", "all", _O, "columns to read; Spark does not prune them for Python sources"),
    Option("odradek.single.query", "R", "-", "false", _O, "enables filter pushdown; use the DataFrame only once"),
    Option("odradek.track.topic.ids", "S", "-", "true", _O, "a recreated topic is reported as data loss"),
    Option("kafka.check.crcs", "RS", "true", "true", _H),
    Option("kafka.request.timeout.ms", "RSW", "30000", "30000", _H),
    Option("kafka.default.api.timeout.ms", "RS", "60000", "60000", _H),
    Option("kafka.socket.connection.setup.timeout.ms", "RSW", "10000", "10000", _H),
    Option("kafka.retry.backoff.ms", "RSW", "100", "100", _H),
    Option("kafka.retry.backoff.max.ms", "RSW", "1000", "1000", _H),
    Option("kafka.metadata.max.age.ms", "RSW", "300000", "300000", _H),
    Option("kafka.receive.buffer.bytes", "RS", "65536", "-1", _D, "the operating system sizes the buffer by default"),
    Option("kafka.isolation.level", "RS", "read_uncommitted", "read_uncommitted", _H),
    Option("kafka.client.rack", "RS", "none", "none", _H),
    Option("kafka.client.id", "RSW", "generated", "odradek-spark", _H),
    Option("kafka.fetch.max.bytes", "RS", "52428800", "52428800", _H),
    Option(
        "kafka.max.partition.fetch.bytes",
        "RS",
        "1048576",
        "8388608",
        _D,
        "larger responses decode faster; a task uses a few times this much memory",
    ),
    Option("kafka.fetch.min.bytes", "RS", "1", "1", _H),
    Option("kafka.fetch.max.wait.ms", "RS", "500", "500", _H),
    Option("kafka.security.protocol", "RSW", "PLAINTEXT", "PLAINTEXT", _H),
    Option(
        "kafka.sasl.mechanism",
        "RSW",
        "GSSAPI",
        "none",
        _D,
        "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, GSSAPI",
    ),
    Option("kafka.sasl.kerberos.service.name", "RSW", "none", "none", _H),
    Option("kafka.sasl.jaas.config", "RSW", "none", "none", _H, "also with a delegation token's `tokenauth=true`"),
    *[Option(f"kafka.{name}", "RSW", default, default, _H, why) for name, default, why in _TOKENS],
    *[Option(f"kafka.{name}", "RSW", default, default, _H, why) for name, default, why in _TLS],
    Option("kafka.sasl.login.connect.timeout.ms", "RSW", "none", "10000", _D, "finite by default"),
    Option("kafka.sasl.login.read.timeout.ms", "RSW", "none", "10000", _D, "finite by default"),
    Option(
        "kafka.config.providers",
        "RSW",
        "none",
        "none",
        _D,
        "with its `.NAME.class` and `.NAME.param.*` options: Kafka's file, directory and environment providers, for "
        "the bootstrap servers and the security options; an unresolved placeholder is an error",
    ),
    Option("kafka.ssl.protocol", "RSW", "TLSv1.3", "unused", _N, "use kafka.ssl.enabled.protocols"),
]

_PASSED_BY_SPARK = [
    ("path", "with save(path) and load(path)"),
    ("paths", "with load([path, ...])"),
    ("queryName", "with queryName(name)"),
    ("__partition_columns", "with partitionBy"),
    ("__clustering_columns", "with clusterBy"),
    ("__v1_save_as_table_overwrite", "with saveAsTable"),
    ("asyncProgressTrackingEnabled", "from the query"),
    ("asyncProgressTrackingCheckpointIntervalMs", "from the query"),
    ("_asyncProgressTrackingOverrideSinkSupportCheck", "from the query"),
]

_SINK = [
    Option("topic", "W", "the column", "the column", _H),
    Option("includeTimestamp", "W", "-", "false", _O, "take record timestamps from the `timestamp` column"),
    Option("odradek.delivery", "W", "-", "at-least-once", _O, "`effectively-once` writes in transactions"),
    Option("odradek.write.id", "W", "-", "none", _O, "identifies a batch job, or one of several writes in a batch"),
    Option("odradek.batch.id", "W", "-", "none", _O, "the batch id in `foreachBatch` under Spark Connect"),
    Option("odradek.replay.check", "W", "-", "content", _O, "`count` compares only the row count of a replayed batch"),
    Option(
        "kafka.transaction.timeout.ms",
        "W",
        "60000",
        "900000",
        _D,
        "for effectively-once delivery; must be longer than a batch takes",
    ),
    Option("checkpointLocation", "SW", "Spark's own", "Spark's own", _H),
    *[Option(name, "RSW", "unused", "unused", _N, f"Spark passes it {when}") for name, when in _PASSED_BY_SPARK],
    Option("kafka.acks", "W", "all", "all", _D, "0 is rejected because it would hide lost records"),
    Option("kafka.enable.idempotence", "W", "true", "true", _H),
    Option("kafka.compression.type", "W", "none", "none", _H),
    Option(
        "kafka.batch.size", "W", "16384", "524288", _D, "rows are already in memory, so larger batches add no delay"
    ),
    Option("kafka.linger.ms", "W", "0", "none", _N, "batches are built from rows already in memory"),
    Option("kafka.buffer.memory", "W", "33554432", "33554432", _H),
    Option(
        "kafka.max.request.size",
        "W",
        "1048576",
        "1048576",
        _D,
        "a larger record is sent in a separate request",
    ),
    Option("kafka.max.in.flight.requests.per.connection", "W", "5", "1", _N, "at most one request is in flight"),
    Option("kafka.delivery.timeout.ms", "W", "120000", "120000", _H),
    Option("kafka.max.block.ms", "W", "60000", "60000", _H),
]


def _refused(where: str, why: str, names: str, connector: str = "Kafka's") -> list[Option]:
    return [Option(f"kafka.{name}", where, connector, "", _R, why) for name in names.split()]


_REFUSED = [
    *_refused("RS", "use startingOffsets; the source manages offsets", "auto.offset.reset", "refused"),
    *_refused("RS", "keys are binary; decode them with DataFrame operations", "key.deserializer", "refused"),
    *_refused("RS", "values are binary; decode them with DataFrame operations", "value.deserializer", "refused"),
    *_refused(
        "RS", "offsets are checkpointed; set odradek.group.id to also commit them", "enable.auto.commit", "refused"
    ),
    *_refused("RS", "transform the DataFrame instead", "interceptor.classes", "refused"),
    *_refused("W", "serialize keys with DataFrame operations", "key.serializer", "refused"),
    *_refused("W", "serialize values with DataFrame operations", "value.serializer", "refused"),
    *_refused("W", "transform the DataFrame instead", "interceptor.classes"),
    *_refused("W", "use odradek.delivery, which assigns an id to each task", "transactional.id"),
    *_refused("W", "add a `partition` column instead", "partitioner.class partitioner.ignore.keys"),
    *_refused("RSW", "remove it; TLS uses OpenSSL, which has no equivalent setting", "ssl.* security.providers"),
    *_refused("RSW", "remove it; the SASL client has no equivalent setting", "sasl.*"),
]


def _ignored(where: str, why: str, names: str) -> list[Option]:
    return [Option(f"kafka.{name}", where, "Kafka's", "unused", Taken.IGNORED, why) for name in names.split()]


_IGNORED = [
    *_ignored("RS", "odradek.group.id commits after each batch", "auto.commit.interval.ms"),
    *_ignored(
        "RS",
        "no consumer group is joined",
        "session.timeout.ms heartbeat.interval.ms max.poll.interval.ms group.instance.id group.protocol "
        "group.remote.assignor partition.assignment.strategy internal.leave.group.on.close",
    ),
    *_ignored("RS", "kafka.max.partition.fetch.bytes bounds the memory of a task", "max.poll.records"),
    *_ignored("RS", "reads never create topics", "allow.auto.create.topics"),
    *_ignored("RS", "internal topics are read only when they are named", "exclude.internal.topics"),
    *_ignored(
        "W",
        "rows without a key change partition with each batch",
        "partitioner.adaptive.partitioning.enable partitioner.availability.timeout.ms",
    ),
    *_ignored("W", "kafka.delivery.timeout.ms bounds all retries", "retries"),
    *_ignored(
        "W",
        "the default level of each codec is used",
        "compression.gzip.level compression.lz4.level compression.zstd.level",
    ),
    *_ignored("W", "metadata is requested when it is needed", "metadata.max.idle.ms"),
    *_ignored(
        "RSW",
        "connections last for one task or query, and kafka.retry.backoff.ms paces reconnects",
        "client.dns.lookup connections.max.idle.ms send.buffer.bytes reconnect.backoff.ms reconnect.backoff.max.ms "
        "socket.connection.setup.timeout.max.ms metadata.recovery.strategy metadata.recovery.rebootstrap.trigger.ms",
    ),
    *_ignored(
        "RSW",
        "the Java client's metrics do not exist here",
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


def markdown() -> str:
    """The table as a page."""
    lines = [
        "# Spark options",
        "",
        "Generated by `python -m odradek.spark_jobs.option_table > docs/spark-options.md`; do not edit.",
        "The `odradek` format rejects unknown options and suggests the closest name; Spark's Kafka connector ignores "
        "them.",
        "",
        "| Option | Applies to | Connector default | `odradek` default | Support | Notes |",
        "|---|---|---|---|---|---|",
    ]
    for option in TABLE:
        where = _WHERE.get(option.where) or ", ".join(_WHERE[each] for each in option.where)
        cells = [f"`{option.name}`", where, option.connector, option.ours or "refused", option.taken.value, option.why]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    print(markdown(), end="")
