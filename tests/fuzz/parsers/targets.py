"""The table of targets. Each tolerated difference has its reason here; values that both sides accept must be equal.

`requests`, `responses` and `payloads` also compare each message's flat rows with its objects, including the text of
an error.
"""

from functools import partial

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.console.records.avro import AvroError
from odradek.broker.console.records.messagepack import MessagePackError
from odradek.broker.monitoring.telemetry.otlp import OtlpError
from odradek.broker.security import principal_mapping
from odradek.broker.security.sasl import kerberos_rules
from odradek.controller.zk.embedded.protocol.jute import JuteError
from odradek.frames.records.decoder import CorruptBatchError
from odradek.log.errors import CorruptCheckpointError, CorruptSnapshotError, LogError
from odradek.network.inputs.java_regex import PatternError
from odradek.network.protocol.errors import ProtocolError
from odradek.network.sasl.jaas import JaasError
from odradek.network.sasl.mechanism import SaslAuthenticationError, SaslError
from odradek.network.sasl.oauthbearer import parse_initial
from odradek.network.tls.certificates import CertificateError, distinguished_name
from odradek.network.tls.stores import JksError
from odradek.schemas.framing import FrameError
from tests.fuzz.parsers import console, spark, stored, telemetry, texts, tls, wire
from tests.fuzz.parsers.harness import Target
from tests.fuzz.parsers.state_targets import STATE_TARGETS

# Kafka ignores the payload of a batch that declares no records.
_NO_RECORDS = "after the 0 declared"
# Kafka replaces invalid UTF-8, drops the excess bits of a varint, reads every negative length as null, and ignores
# the size of a known tagged field.
_STRICT_WIRE = (
    "'utf-8' codec|larger than 32 bits|has the invalid length -|disagrees with its size|tagged field . has a length"
)


def _messages(classes):
    # Kafka reads a repeated tag or one above 2**31 as we do, but cannot encode it again.
    return Target(
        partial(wire.message, classes),
        wire.read_message,
        ProtocolError,
        "message",
        stricter=_STRICT_WIRE,
        laxer="newer than this Kafka|Invalid raw tag field list|overflows int32",
    )


TARGETS = {
    "batches": Target(stored.batch, stored.read_records, LogError, "records", stricter=_NO_RECORDS),
    "batch-validation": Target(stored.batch, stored.validate, LogError, "validate", stricter=_NO_RECORDS),
    "legacy-messages": Target(
        stored.legacy,
        stored.read_records,
        LogError,
        "records",
        # Kafka ignores what follows a value or the last complete inner message.
        stricter="sizes do not match the message size|do not match its declared size|inner message is truncated",
        # A size near 2**31 overflows in Kafka; to us the message is incomplete.
        laxer="newLimit < 0",
    ),
    "producer-snapshot": Target(
        stored.snapshot,
        stored.read_snapshot,
        CorruptSnapshotError,
        "snapshot",
        # Kafka ignores trailing bytes.
        stricter="does not match its size",
    ),
    "checkpoint": Target(
        stored.checkpoint,
        stored.read_checkpoint,
        CorruptCheckpointError,
        "checkpoint",
        # Kafka reads leading whitespace as an empty topic name.
        stricter=r"malformed entry: .( |\\t)",
        # We strip whitespace around a line.
        laxer=r"Malformed line.*: ([ \t].*|.*[ \t])$",
    ),
    "spark-decode": Target(spark.record_set, spark.decode, CorruptBatchError, spark.decode_by_iterator),
    "spark-encode": Target(spark.rows, spark.encode, (), spark.expected_rows),
    "registry-frame": Target(
        spark.frame,
        spark.read_frame,
        FrameError,
        spark.confluent_frame,
        # We limit varints to five bytes and paths to 64 numbers.
        stricter="path is truncated|path has an invalid length",
    ),
    "requests": _messages(wire.REQUESTS),
    "responses": _messages(wire.RESPONSES),
    "payloads": _messages(wire.PAYLOADS),
    "request-header": Target(wire.header, wire.read_header, ProtocolError, "header", stricter=_STRICT_WIRE),
    "jute": Target(
        wire.jute,
        wire.read_jute,
        JuteError,
        "jute",
        # ZooKeeper checks these after decoding, and reads a negative count as 0.
        stricter="null string|watch type|vector length -|in a multi",
        # We check the ACL after decoding.
        laxer="acl is mandatory",
    ),
    "avro": Target(
        console.avro,
        console.read_avro,
        AvroError,
        console.read_by_fastavro,
        limits="more than|too deeply",
        # The specification forbids these; fastavro does not check.
        stricter="inside a union|too long|neither 0 nor 1|no (symbol|branch) -|malformed attribute",
    ),
    "messagepack": Target(
        console.messagepack,
        console.read_messagepack,
        MessagePackError,
        console.read_by_msgpack,
        limits="too deeply",
        # The console shows an invalid timestamp as it is.
        laxer="invalid timestamp|nanoseconds must",
    ),
    "otlp": Target(
        telemetry.metrics,
        telemetry.read,
        OtlpError,
        telemetry.read_by_protobuf,
        # OTLP has no groups.
        stricter="wire type [34]",
        # Fields that the broker does not use are skipped unchecked.
        laxer="DecodeError",
    ),
    "der-name": Target(
        tls.name,
        distinguished_name,
        CertificateError,
        "name",
        # The JDK ignores trailing bytes.
        stricter="expected a DER sequence|truncated DER element",
    ),
    "certificate": Target(
        tls.certificate,
        tls.read_certificate,
        CertificateError,
        tls.read_by_cryptography,
        # OpenSSL validates certificates; we only extract three fields.
        laxer="error parsing asn1",
    ),
    "jks": Target(
        tls.key_store,
        tls.read_key_store,
        JksError,
        "keyStore",
        # The JDK ignores bytes after the checksum and reads a negative count as 0.
        stricter="tampered|is truncated",
        # Certificates are validated later, by OpenSSL.
        laxer="Certificate(Parsing)?Exception",
    ),
    "properties": Target(texts.properties, texts.read_properties, ValueError, "properties"),
    "double": Target(texts.double, texts.read_double, ValueError, "number"),
    # An option named by a punctuation mark has the name null in Kafka.
    "jaas": Target(texts.jaas_config, texts.read_jaas, JaasError, "jaas", laxer="has no name"),
    "plain": Target(texts.plain, texts.read_plain, SaslAuthenticationError, "plain"),
    "scram": Target(
        texts.scram_message,
        texts.read_scram,
        SaslError,
        "scram",
        # Kafka accepts an empty salt, proof or signature.
        stricter="empty base64 field",
        # Python's base64 accepts excess padding.
        laxer=r"(?s)Invalid SCRAM.*\b[cspv]=([\w+/]{4})+=",
    ),
    "oauthbearer": Target(texts.oauthbearer, parse_initial, SaslError, "oauthbearer"),
    "ssl-rules": Target(
        texts.ssl_rules,
        texts.map_subject,
        (ConfigError, principal_mapping.NoMatchingRule),
        "sslRules",
        # A `$` that names no group stays literal.
        laxer="Illegal group reference|No group",
    ),
    "kerberos-rules": Target(
        texts.kerberos_rule, texts.map_principal, (ConfigError, kerberos_rules.NoMatchingRule), "kerberosRule"
    ),
    "topic-pattern": Target(
        texts.topic_pattern,
        texts.match_topics,
        PatternError,
        "topicPattern",
        # Python's engine has no equivalent.
        stricter="repeat|open group|group reference|can't be translated|too deeply",
    ),
    **STATE_TARGETS,
}
