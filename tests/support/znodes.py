"""What tools and other brokers write to ZooKeeper, and the notifications that result."""

from odradek.controller.zk.ops import SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import (
    decode_config_change,
    encode_config_change,
    encode_feature,
    encode_partitions,
    encode_reassignment,
)


def put(zk, path, data):
    """Create or replace a znode. Returns its version."""
    (response,) = zk.session.submit([SetData(path, data)])
    if response.stat is None:
        zk.create_recursive(path, data)
        return 0
    return response.stat.version


def write_feature(zk, feature):
    return put(zk, paths.FEATURE, encode_feature(feature))


def request_reassignment(zk, partitions):
    put(zk, paths.REASSIGN_PARTITIONS, encode_reassignment(partitions))


def request_preferred_election(zk, partitions):
    zk.create_recursive(paths.PREFERRED_ELECTION, encode_partitions(partitions))


def create_config_change(zk, entity_path):
    zk.create_sequential(f"{paths.CONFIG_CHANGES}/{paths.CONFIG_CHANGE_PREFIX}", encode_config_change(entity_path))


def config_change_names(zk):
    return sorted(zk.children(paths.CONFIG_CHANGES))


def config_change(zk, name):
    """The entity path that a notification names."""
    return decode_config_change(zk.read(f"{paths.CONFIG_CHANGES}/{name}")[0])
