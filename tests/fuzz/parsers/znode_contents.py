"""Samples of each znode, and what our readers return for it in the form of Znodes.java."""

from dataclasses import astuple

from odradek.broker.security import delegation_tokens
from odradek.broker.security.acl.bindings import decode_entries
from odradek.controller.zk.znodes import payloads
from odradek.network.protocol import uuids
from tests.fuzz.znodes import _ACL, _BROKER, _TOKEN, _TOPIC

BROKERS = [_BROKER | {"version": version} for version in range(1, 6)]
CONTROLLERS = [{"version": 2, "brokerid": 1, "timestamp": "1", "kraftControllerEpoch": 4}]
TOPICS = [_TOPIC, _TOPIC | {"removing_replicas": {"0": [0]}}, {"version": 1, "partitions": {"10": [2, 1], "9": [1]}}]
STATES = [{"controller_epoch": 3, "leader": 0, "leader_epoch": 2, "isr": [1, 0], "leader_recovery_state": 1}]
CONFIGS = [{"version": 1, "config": {"retention.ms": "-1", "é": "a\\b"}}]
PARTITIONS = [{"version": 1, "partitions": [{"topic": "t", "partition": 1}, {"topic": "u", "partition": 0}]}]
LOG_DIR_EVENTS = [{"version": 1, "broker": 2, "event": 1}]
REASSIGNMENTS = [{"version": 1, "partitions": [{"topic": "t", "partition": n, "replicas": [2, n]} for n in (0, 1)]}]
CLUSTER_IDS = [{"version": "1", "id": "cluster"}]
PRODUCER_IDS = [{"version": 1, "broker": 2, "block_start": "1000", "block_end": "1999"}]
_LEVELS = {"min_version_level": 1, "max_version_level": 3}
FEATURES = [{"version": version, "status": 1, "features": {"f": _LEVELS}} for version in (1, 2)]
ACLS = [{"version": 1, "acls": [_ACL, _ACL | {"operation": "AlterConfigs", "permissionType": "Deny", "host": "::1"}]}]
ACL_CHANGES = [{"version": 1, "resourceType": "TRANSACTIONAL_ID", "name": "n", "patternType": "PREFIXED"}]
TOKENS = [_TOKEN, _TOKEN | {"version": 2}, _TOKEN | {"owner": "User%3ACN%3D%C3%A9+b"}]


def acl_change(draw):
    kind = draw.pick("TOPIC", "Group", "TRANSACTIONAL_ID", "Queue")
    return draw.sentence([kind, ":", draw.pick("a", "a:b", "*")], " :_é")


def _name(partition):
    return f"{partition.topic}-{partition.partition}"


def broker(data):
    found = payloads.decode_broker(1, data)
    return list(map(astuple, found.endpoints)), found.rack, found.jmx_port


def controller(data):
    found = payloads.decode_controller(data)
    return found and astuple(found)


def topic(data):
    found = payloads.decode_topic("t", data)
    assignment = {str(partition): astuple(each) for partition, each in found.assignment.items()}
    return found.topic_id and uuids.to_text(found.topic_id), assignment


def state(data):
    found = payloads.decode_partition_state(data, 0)
    return found and astuple(found)[:-1]  # the eligible replicas are in another znode


def partitions(data):
    return sorted(set(map(_name, payloads.decode_partitions(data))))


def reassignment(data):
    return {_name(partition): replicas for partition, replicas in payloads.decode_reassignment(data).items()}


def producer_ids(data):
    return astuple(payloads.decode_producer_id_block(data))


def feature(data):
    return astuple(payloads.decode_feature(data))


def acls(data):
    return sorted(f"{e.principal} {e.host} {e.operation:d} {e.permission:d}" for e in decode_entries(data))


def delegation_token(data):
    found = delegation_tokens.decode(data)
    principals = str(found.owner), str(found.requester), list(map(str, found.renewers))
    return found.token_id, *principals, found.issued_ms, found.max_ms, found.expires_ms
