"""The values with which settings say "never" or "no limit", and a round of ordinary work to do under them."""

from __future__ import annotations

import re
import uuid

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.broker.config.honoured import NOT_HONOURED
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.definition import ConfigError, ConfigType, UpdateMode, parse_value
from tests.support.polling import eventually

LONG = str(2**63 - 1)
_LARGEST = {ConfigType.INT: str(2**31 - 1), ConfigType.LONG: LONG}
_TIME_OR_SIZE = re.compile(r"\.(ms|seconds|minutes|hours|bytes|size|messages|requests|slots|limit|per\.second|rate)$")
SMALL = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}

# With these, Kafka does not start either, or the value itself tells a broker to refuse or delay the work.
_NO_SERVICE = r"""
    zookeeper\..* | (request|controller\.socket|replica\.socket|group\.max\.session)\.timeout\.ms | log\.roll\.ms
    | replica\.lag\..* | socket\.request\..* | sasl\.server\..* | log\.cleaner\.dedupe\..*
"""
_LEFT_OUT = {
    "-1": _NO_SERVICE + r"| offset\.metadata\..* | log\.roll\.jitter\.ms",
    "0": _NO_SERVICE + r"""
        | connections\.max\.idle\.ms | log\.retention\..* | log\.message\.timestamp\..* | message\.max\.bytes
        | max\.connection\..* | group\.\w+\.max\.assignment\..*
    """,
    "largest": r"""
        group\.(initial\..*|min\..*|\w+\.(min\.)?(session|heartbeat|assignment)\..*) | connection\.failed\..*
        | replica\.fetch\.(wait|backoff|min)\..* | add\.partitions\..* | .*\.pool\.size | odradek\.disk\.reserve\.bytes
    """,
}  # fmt: skip
# Kafka allocates these at once, overflows with them, or refuses them, where Odradek serves.
_NOT_ON_KAFKA = {
    "-1": r"log\.flush\..* | replica\.(high|fetch)\..*",
    "0": r"log\.flush\..*interval\.ms | replica\.high\..* | .*\.buffer\.(bytes|size)",
    "largest": r"""
        .*\.buffer\.size | queued\.max\.requests | .*\.(purge|window)\..* | .*\.cache\.slots | connections\.max\..*
    """,
}


def extremes(keys, value, unless=""):
    """Each time and size of `keys` whose own rule allows `value` ("-1", "0" or "largest"), but for those that the
    pattern `unless` matches."""
    found = {}
    for name, key in keys.items():
        if key.type in _LARGEST and _TIME_OR_SIZE.search(name) and not re.fullmatch(unless, name, re.VERBOSE):
            text = _LARGEST[key.type] if value == "largest" else value
            try:
                parse_value(key, text)
            except ConfigError:
                continue
            found[name] = text
    return found


def broker_extremes(value, kind="odradek"):
    """Those that a broker of this kind takes together in its file."""
    keys = {name: key for name, key in BROKER_KEYS.items() if key.mode is not UpdateMode.DYNAMIC_ONLY}
    unless = _LEFT_OUT[value] + (f"| {_NOT_ON_KAFKA[value]}" if kind == "kafka" else "")
    return {name: text for name, text in extremes(keys, value, unless).items() if name not in NOT_HONOURED}


def use(client_config, replicas, topic_configs=None, timeout_s=60):
    """Creates a topic, writes to it with and without a transaction, reads it in a group and commits."""
    name = f"topic-{uuid.uuid4().hex[:12]}"
    admin = AdminClient(client_config)
    admin.create_topics([NewTopic(name, 1, replicas, config=topic_configs or {})])[name].result(timeout_s)
    eventually(lambda: admin.list_topics(name, timeout_s).topics[name].partitions, f"the partition of {name}")
    quick = {**client_config, "retry.backoff.ms": 10, "linger.ms": 0}
    errors = []
    producer = Producer({**quick, "enable.idempotence": True})
    producer.produce(name, b"plain", b"a", on_delivery=lambda error, _: errors.append(error))
    producer.flush(timeout_s)
    assert errors == [None]
    producer = Producer({**quick, "transactional.id": name})
    producer.init_transactions(timeout_s)
    producer.begin_transaction()
    producer.produce(name, b"transactional", b"b")
    producer.commit_transaction(timeout_s)
    consumer = Consumer({**client_config, "group.id": name, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50})
    try:
        consumer.subscribe([name])
        assert [each.value() for each in consumer.consume(2, timeout_s)] == [b"plain", b"transactional"]
        consumer.commit(asynchronous=False)
        assert consumer.committed([TopicPartition(name, 0)], timeout_s)[0].offset >= 2
    finally:
        consumer.close()
    return name


def errors_in(log):
    """The tracebacks' last lines, and the lines of errors."""
    return re.findall(r"(?m)^(?:\w+\.)*\w*(?:Error|error)\b.*|^\[.*\] (?:ERROR|FATAL|CRITICAL) .*|^Traceback.*", log)
