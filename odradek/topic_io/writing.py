"""`write_topic`."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator
from typing import Any

import pyarrow as pa

from odradek.client.errors import CommandError
from odradek.client.key_placement import PARTITIONERS, Finding, KeySample
from odradek.cluster import Cluster
from odradek.errors import ClusterError, RowValueError
from odradek.frames.records.spread import gathered
from odradek.frames.schemas.encoding.choice import Choice
from odradek.frames.writing.delivery import Delivery
from odradek.frames.writing.rows import BadRow, RowEncoder, may_be_raw
from odradek.frames.writing.slices import sliced
from odradek.log.records.compression.codecs import Codec
from odradek.network.client.cluster_client import ClusterClient
from odradek.schemas.registry.client import Registry
from odradek.schemas.registry.lookups import subject_schema
from odradek.topic_io.access import Access, Config, warn
from odradek.topic_io.progress import Progress

logger = logging.getLogger("topic_io.writing")

_CODECS = {each.name.lower(): each for each in Codec}


def write_topic(
    frame: Any,
    topic: str,
    cluster: str | Cluster | None = None,
    *,
    key: str | None = None,
    timestamp: str | None = None,
    values: str | None = None,
    subject: str | None = None,
    version: int | None = None,
    schema: str | None = None,
    format: str | None = None,
    register: bool = False,
    message: str | None = None,
    partitioner: str | None = None,
    compression: str = "none",
    config: Config = None,
    profile: str | None = None,
    registry: str | None = None,
    progress: bool | None = None,
) -> int:
    """Store each row of a frame as a record, idempotently and with acks=all, and return their number.

    ``frame`` is of pandas, Polars, DuckDB or pyarrow, or anything else with Arrow's stream interface. ``key`` and
    ``timestamp`` name the columns that give those of the records. The cluster is found as by `read_topic`.

    If the registry has the ``subject`` (default: ``TOPIC-value``), the values are encoded with its ``version``
    (default: the latest) and Protobuf ``message``. ``register=True`` adds the text ``schema`` to it, or else a schema
    that is derived from the columns, in the ``format`` "avro", "protobuf" or "json". Otherwise the values are JSON
    objects. ``values`` forces ``"json"``, or sends the column ``value`` unchanged as ``"text"`` or ``"bytes"``.

    ``partitioner`` is "java" or "librdkafka"; by default, the topic's recent keys decide. ``compression`` is a codec.

    A row that cannot be written exactly raises `odradek.errors.RowValueError`, and other failures raise `ClusterError`.
    Both say which rows are stored.
    """
    choices = {"values": (None, "json", "text", "bytes"), "partitioner": (None, *PARTITIONERS), "compression": _CODECS}
    for name, given in (("values", values), ("partitioner", partitioner), ("compression", compression)):
        if given not in choices[name]:
            raise ValueError(f"{name} is {given!r}; expected one of {', '.join(filter(None, choices[name]))}")
    is_chosen = register or (subject, version, schema, format, message) != (None,) * 5
    if is_chosen and values is not None:
        raise ValueError("values cannot be combined with the arguments that choose a schema")
    choice = Choice(subject or f"{topic}-value", str(version or "latest"), None, schema, format, register, message)
    with contextlib.ExitStack() as stack:
        (reader, total), access = sliced(frame, stack), Access(cluster, config, profile, registry)
        encoder = RowEncoder(reader.schema, key, timestamp, is_raw=values in ("text", "bytes"))
        with access.reported():
            client = stack.enter_context(access.client())
            delivery = stack.enter_context(contextlib.closing(Delivery(client, topic, _CODECS[compression])))
            if values is None:
                _choose_schemas(encoder, access.registry(), topic, choice, is_chosen=is_chosen)
                if "value" not in encoder.schemas and may_be_raw(reader.schema):
                    raise ValueError(
                        'the column "value" may have whole values; pass values="bytes" or "text" to send them '
                        'unchanged, or values="json" to send objects with that field'
                    )
            if partitioner is None and encoder.key_type != pa.null():
                partitioner = _followed(client, topic, delivery.partitions, cluster)
        shown = stack.enter_context(contextlib.closing(Progress(f"Writing {topic}", client.clock, progress)))
        try:
            with access.reported():
                fault = _send(encoder.encode_all(reader), delivery, partitioner or "java", shown, total)
        except ClusterError as error:
            raise ClusterError(f"{error}; {delivery.outcome()}") from None
        except BaseException as error:
            error.add_note(f"write_topic has stopped: {delivery.outcome()}")
            raise
    if fault is not None:
        raise RowValueError(f"row {fault.row}: {fault}; {delivery.outcome()}", fault.row, delivery.sent_records)
    return delivery.sent_records


def _choose_schemas(
    encoder: RowEncoder, registry: Registry | None, topic: str, choice: Choice, *, is_chosen: bool
) -> None:
    """Give the encoder the chosen schema, or else those that the registry has for the topic."""
    if registry is None:
        if is_chosen:
            raise CommandError("choosing or registering a schema needs a schema registry; pass registry=")
        return
    if encoder.has_new_keys and subject_schema(registry, topic, "key") is not None:
        own = Choice(f"{topic}-key", "latest", None, None, None, register=False, message=None)
        encoder.use("key", lambda kind: own.schema(registry, kind), None)
    if is_chosen or subject_schema(registry, topic) is not None:
        encoder.use("value", lambda kind: choice.schema(registry, kind), choice.message)


def _followed(client: ClusterClient, topic: str, partitions: int, cluster: str | Cluster | None) -> str:
    """The partitioner that a `Cluster` was told to use, or else the one that the topic's keys follow."""
    if isinstance(cluster, Cluster) and cluster.partitioner != "java":
        return cluster.partitioner
    finding = KeySample.of(client, topic, partitions).finding
    if (remark := finding.remark(topic, 'partitioner="{}"')) is not None:
        # Following librdkafka is right, so it must not stop a program that turns warnings into errors.
        (logger.warning if finding is Finding.LIBRDKAFKA else warn)(remark)
    return finding.partitioner


def _send(
    records: Iterator[pa.RecordBatch], delivery: Delivery, partitioner: str, shown: Progress, total: int | None
) -> BadRow | None:
    """Store the records up to the piece that has a bad row, and return that."""
    fault = None
    try:
        for batch in gathered(records):
            delivery.send_records(batch, partitioner)
            shown.show(delivery.sent_records, total and delivery.sent_records / total)
    except BadRow as error:
        fault = error
    delivery.flush()
    return fault
