"""What tools and other brokers write to ZooKeeper, and the notifications that result."""

from odradek.controller.zk.ops import SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import (
    decode_config_change,
    encode_config_change,
    encode_feature,
    encode_partition_state,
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


def notify_isr_change(zk, partitions):
    zk.create_sequential(f"{paths.ISR_CHANGES}/isr_change_", encode_partitions(partitions))


def change_isr_as_old_leader(zk, partition, state):
    """Below protocol 2.7, a leader writes the state itself, and then tells the controller."""
    put(zk, paths.partition_state(partition), encode_partition_state(state))
    notify_isr_change(zk, [partition])


def create_config_change(zk, entity_path):
    zk.create_sequential(f"{paths.CONFIG_CHANGES}/{paths.CONFIG_CHANGE_PREFIX}", encode_config_change(entity_path))


def config_change_names(zk):
    return sorted(zk.children(paths.CONFIG_CHANGES))


def config_change(zk, name):
    """The entity path that a notification names."""
    return decode_config_change(zk.read(f"{paths.CONFIG_CHANGES}/{name}")[0])
