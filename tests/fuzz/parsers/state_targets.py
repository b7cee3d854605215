"""The targets for stored state and structured settings. Each tolerated difference has its reason here."""

import struct
from functools import partial

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.security.acl import store
from odradek.controller.zk.embedded.protocol.jute import JuteError
from odradek.controller.zk.embedded.storage.frames import StoreError
from odradek.controller.zk.znodes import payloads
from odradek.log.errors import LogError
from odradek.network.sasl.jaas import JaasError
from odradek.network.sasl.oauthbearer import InvalidTokenError
from odradek.network.tls.stores import TlsConfigError
from odradek.spark_jobs.options.read import OptionError
from tests.fuzz.parsers import (
    log_files,
    settings,
    znode_contents,
    zookeeper_data,
)
from tests.fuzz.parsers.documents import document
from tests.fuzz.parsers.harness import Target


def _znode(samples, read, method, errors=payloads.PayloadError, stricter="", laxer=None):
    # To us a value that is not an object is no content, and integers have no size limit.
    common = r"Expected JSON object|Expected `(Int|Long)` value, received -?\d{10}"
    laxer = f"{common}|{laxer}" if laxer else common
    return Target(partial(document, samples), read, errors, f"Znodes.{method}", stricter, laxer)


STATE_TARGETS = {
    "offset-index": Target(
        log_files.offset_index,
        log_files.read_offset_index,
        LogError,
        "LogFiles.offsetIndex",
        # We also rebuild an index whose last entry cannot be in the log.
        stricter="last entry of",
    ),
    "time-index": Target(
        log_files.time_index,
        log_files.read_time_index,
        LogError,
        "LogFiles.timeIndex",
        # We also rebuild an index whose offsets decrease.
        stricter="last entry of",
    ),
    "transaction-index": Target(
        log_files.transaction_index,
        log_files.read_transaction_index,
        LogError,
        "LogFiles.transactionIndex",
        # Kafka checks only the first byte of the version, and only for an upper limit.
        stricter="has unsupported version",
    ),
    "leader-epochs": Target(
        log_files.leader_epochs,
        log_files.read_leader_epochs,
        LogError,
        "LogFiles.leaderEpochs",
        # Kafka accepts negative epochs and offsets.
        stricter="malformed entry: .*-",
        # We strip whitespace around a line.
        laxer=r"Malformed line.*: ([ \t].*|.*[ \t])$",
    ),
    "partition-metadata": Target(
        log_files.partition_metadata,
        log_files.read_partition_metadata,
        LogError,
        "LogFiles.partitionMetadata",
        # Kafka ignores the keys and accepts a signed version.
        stricter="expected a",
        # We do not use the version, and ignore whitespace and padding around the id.
        laxer="Malformed line.*version|(?i:base64)|Input byte",
    ),
    "meta-properties": Target(
        log_files.meta_properties,
        log_files.read_meta,
        LogError,
        "LogFiles.metaProperties",
        # Kafka checks the mode and the id later, and trims control characters.
        stricter=r"is negative|\\x00|has version 1;",
        # Python's integers allow spaces, underscores and any size.
        laxer="NumberFormat|Invalid meta.properties version string",
    ),
    "directory-name": Target(
        log_files.directory_name,
        log_files.read_directory_name,
        LogError,
        "LogFiles.directoryName",
        # Kafka accepts a plus sign, which it never writes.
        stricter=r"-\+\d",
        # Partition numbers have no size limit.
        laxer=r"-\d{10}",
    ),
    "zookeeper-snapshot": Target(
        zookeeper_data.snapshot,
        zookeeper_data.read_tree,
        StoreError,
        "ZooKeeperData.tree",
        # ZooKeeper ignores the version, trailing bytes, negative counts and a missing root.
        stricter="version 2|wrong checksum|vector length -|null string|no root",
        # We check ACLs and parents after replaying the log, and read a null id as empty.
        laxer="acls|this.id|valid snapshots",
    ),
    "zookeeper-log": Target(
        zookeeper_data.transaction_log,
        zookeeper_data.read_transactions,
        (StoreError, JuteError),
        "ZooKeeperData.transactions",
        # ZooKeeper takes most damage for the end of the log, and decodes the parts of a multi later.
        stricter="is damaged|JuteError",
        # We skip the body of a change without effect, and accept a torn header and entries above 1 MiB.
        laxer="EOFException|Unreasonable length",
    ),
    "multi-read": Target(
        zookeeper_data.multi_read,
        zookeeper_data.read_multi_read,
        (ValueError, struct.error),
        "ZooKeeperData.multiRead",
        # kazoo's header reader takes only 1 as true, so it reads on after another end flag.
        stricter="unpack_from|unexpected operation",
    ),
    "listeners": Target(
        settings.listeners,
        settings.read_listeners,
        ConfigError,
        "Settings.listeners",
        # Kafka trims around the map's colons, allows an empty name, and checks ports when it binds.
        stricter="No security protocol|without a protocol|invalid port",
        # We skip empty map entries, and let a host name share a port with an IPv6 address.
        laxer="length 0|different port",
    ),
    "connection-limits": Target(
        settings.connection_limits,
        settings.read_connection_limits,
        ConfigError,
        "Settings.connectionLimits",
        # Kafka's parser accepts an empty host, a negative count, and any count that a later entry replaces.
        stricter="not host:count",
        # We skip empty entries, and counts have no size limit.
        laxer=r"length 0|string: .\+?\d{10}",
    ),
    "jaas-file": Target(
        settings.jaas_file,
        settings.read_jaas_file,
        JaasError,
        "Settings.jaasFile",
        # The JDK allows an asterisk in a word, and a context without a name.
        stricter="Value not specified|control flag|Login module not|name of a context",
        # We use the tokens of sasl.jaas.config, which include single quotes.
        laxer=r"expected \[",
    ),
    "pem": Target(
        settings.pem,
        settings.read_pem,
        TlsConfigError,
        "Settings.pem",
        # Kafka allows headers and unequal labels, needs no padding, and does not decode other blocks.
        stricter="no certificate|not well-formed|is cut off or is not valid base64",
        # We need no whitespace around a block, and ignore excess padding.
        laxer="No matching|Input byte|Last unit",
    ),
    "unsecured-jwt": Target(
        settings.unsecured_jwt,
        settings.read_unsecured_jwt,
        InvalidTokenError,
        "Settings.unsecuredJwt",
        # Kafka converts claims of other types, and ignores trailing text and dots.
        stricter="scope is neither|not base64-encoded JSON|is not a valid timestamp|No principal|three parts",
        # Python's base64 accepts a plus sign and excess padding.
        laxer="malformed Base64",
    ),
    "scram-credential": Target(
        settings.scram_credential,
        settings.read_scram_credential,
        ValueError,
        "Settings.scramCredential",
        # Kafka needs no padding, and ignores a trailing comma.
        stricter="malformed field|missing or extra fields",
        # We accept spaces around a part, excess padding and Python's integers.
        laxer="not valid.* |Input byte|character 20|NumberFormat",
    ),
    "spark-offsets": Target(
        settings.spark_offsets,
        settings.read_spark_offsets,
        OptionError,
        "Settings.sparkOffsets",
        jars=settings.spark_jars,
        # Spark converts other types, accepts signed partitions, and ignores trailing text.
        stricter="invalid entry|needs an object|startingOffsets is",
        # Partition numbers have no size limit.
        laxer=r"\d{10}.:",
    ),
    "spark-assignment": Target(
        settings.spark_assignment,
        settings.read_spark_assignment,
        OptionError,
        "Settings.sparkAssignment",
        jars=settings.spark_jars,
        # Spark converts other types, accepts negative partitions, and ignores trailing text.
        stricter="needs a list|assign is",
    ),
    "znode-broker": _znode(
        znode_contents.BROKERS,
        znode_contents.broker,
        "broker",
        # Kafka ignores trailing text, the case of protocols and empty endpoints.
        stricter="not a JSON object|no security protocol|parse endpoint",
        # We do not check feature ranges, unused protocols, or fields that version 1 lacks.
        laxer="_version absent|minValue|No enum constant|Expected `(String|Int)`",
    ),
    "znode-controller": _znode(znode_contents.CONTROLLERS, znode_contents.controller, "controller"),
    "znode-topic": _znode(
        znode_contents.TOPICS,
        znode_contents.topic,
        "topic",
        # Kafka ignores an id's spare bits, and reassignments of partitions that do not exist.
        stricter="not a uuid|topic t: topic t: expected",
        # A null id is no id.
        laxer="`String` value, received null",
    ),
    "znode-state": _znode(
        znode_contents.STATES,
        znode_contents.state,
        "state",
        # We keep an unknown recovery state.
        laxer="valid leader recovery state",
    ),
    "znode-config": _znode(znode_contents.CONFIGS, payloads.decode_config, "config"),
    "znode-partitions": _znode(znode_contents.PARTITIONS, znode_contents.partitions, "partitions"),
    "znode-log-dir-event": _znode(znode_contents.LOG_DIR_EVENTS, payloads.decode_log_dir_event, "logDirEvent"),
    "znode-reassignment": _znode(
        znode_contents.REASSIGNMENTS,
        znode_contents.reassignment,
        "reassignment",
        # Kafka converts other types or fails on them later, and ignores trailing text.
        stricter="expected a|not a JSON object",
        # We ignore the version, read a missing list as empty, and do not limit integers.
        laxer="NullPointer|out of range|ArrayList|.version.]",
    ),
    "znode-cluster-id": _znode(
        znode_contents.CLUSTER_IDS,
        payloads.decode_cluster_id,
        "clusterId",
        # Kafka ignores text after the object.
        stricter="not a JSON object",
    ),
    "znode-producer-ids": _znode(
        znode_contents.PRODUCER_IDS,
        znode_contents.producer_ids,
        "producerIds",
        # Kafka ignores text after the object.
        stricter="not a JSON object",
        # We accept Python's integers and do not check the block's range.
        laxer="exceeded long|IllegalArgument",
    ),
    "znode-feature": _znode(
        znode_contents.FEATURES,
        znode_contents.feature,
        "feature",
        # Kafka ignores text after the object.
        stricter="not a JSON object",
        # We do not use the minimum level.
        laxer="min_version_level|Expected `Int`",
    ),
    "znode-acls": _znode(
        znode_contents.ACLS,
        znode_contents.acls,
        "acls",
        ValueError,
        # Kafka reads invalid JSON as no ACLs and keeps unknown values; either can lose a Deny.
        stricter="JSONDecodeError|too deeply|unknown value|principalType",
        # We do not check the JSON types of version, host and an empty list.
        laxer="Expected ",
    ),
    "znode-extended-acl-change": _znode(
        znode_contents.ACL_CHANGES,
        store.read_extended_notification,
        "extendedAclChange",
        ValueError,
        # Kafka needs no version, converts other types, and ignores trailing text.
        stricter="missing or invalid field|Extra data|unsupported ACL notification version",
        # We ignore case and spaces in types, and do not check the JSON types of version and name.
        laxer="unknown type|Failed to parse|NullPointer",
    ),
    "znode-token": _znode(
        znode_contents.TOKENS,
        znode_contents.delegation_token,
        "token",
        ValueError,
        # Kafka ignores text after the object.
        stricter="Extra data",
        # We convert other types, keep an invalid escape, and default the requester to the owner.
        laxer="Expected |URLDecoder|tokenRequester",
    ),
    "znode-acl-change": Target(
        znode_contents.acl_change,
        store.read_literal_notification,
        ValueError,
        "Znodes.aclChange",
        # We strip spaces around the type.
        laxer="unknown type",
    ),
}
