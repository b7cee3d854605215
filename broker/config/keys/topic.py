"""Every configuration key of a topic, with Kafka 3.9's defaults and rules, and the broker key that supplies its
default."""

from __future__ import annotations

from odradek.broker.config.keys.broker import inherited
from odradek.broker.config.keys.definition import ConfigKey, ConfigType, Importance, at_least, throttled_replicas

BOOLEAN, STRING, INT, SHORT, LONG, DOUBLE, LIST, CLASS, PASSWORD = ConfigType
MEDIUM, LOW = Importance.MEDIUM, Importance.LOW

_KEYS = (
    inherited("cleanup.policy", "log.cleanup.policy"),
    inherited("compression.gzip.level", "compression.gzip.level"),
    inherited("compression.lz4.level", "compression.lz4.level"),
    inherited("compression.type", "compression.type"),
    inherited("compression.zstd.level", "compression.zstd.level"),
    inherited("delete.retention.ms", "log.cleaner.delete.retention.ms"),
    ConfigKey("errors.deadletterqueue.group.enable", BOOLEAN, "false", MEDIUM, kafka4=True),
    inherited("file.delete.delay.ms", "log.segment.delete.delay.ms"),
    inherited("flush.messages", "log.flush.interval.messages"),
    inherited("flush.ms", "log.flush.interval.ms", default="9223372036854775807", rule=at_least(0)),
    ConfigKey("follower.replication.throttled.replicas", LIST, "", MEDIUM, rule=throttled_replicas),
    inherited("index.interval.bytes", "log.index.interval.bytes"),
    ConfigKey("leader.replication.throttled.replicas", LIST, "", MEDIUM, rule=throttled_replicas),
    inherited("local.retention.bytes", "log.local.retention.bytes"),
    inherited("local.retention.ms", "log.local.retention.ms"),
    inherited("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    inherited("max.message.bytes", "message.max.bytes"),
    inherited("message.downconversion.enable", "log.message.downconversion.enable", importance=LOW),
    inherited("message.format.version", "log.message.format.version"),
    inherited("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms"),
    inherited("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms"),
    inherited("message.timestamp.difference.max.ms", "log.message.timestamp.difference.max.ms"),
    inherited("message.timestamp.type", "log.message.timestamp.type"),
    inherited("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio"),
    inherited("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"),
    inherited("min.insync.replicas", "min.insync.replicas"),
    inherited("preallocate", "log.preallocate"),
    ConfigKey("remote.log.copy.disable", BOOLEAN, "false", MEDIUM),
    ConfigKey("remote.log.delete.on.disable", BOOLEAN, "false", MEDIUM),
    ConfigKey("remote.storage.enable", BOOLEAN, "false", MEDIUM),
    inherited("retention.bytes", "log.retention.bytes"),
    inherited("retention.ms", "log.retention.ms", default="604800000", rule=at_least(-1)),
    inherited("segment.bytes", "log.segment.bytes"),
    inherited("segment.index.bytes", "log.index.size.max.bytes"),
    inherited("segment.jitter.ms", "log.roll.jitter.ms", default="0", rule=at_least(0)),
    inherited("segment.ms", "log.roll.ms", default="604800000", rule=at_least(1)),
    inherited("unclean.leader.election.enable", "unclean.leader.election.enable"),
)

TOPIC_KEYS: dict[str, ConfigKey] = {key.name: key for key in _KEYS}
