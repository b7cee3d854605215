"""`/brokers/full/N`, which Kafka does not have: all log directories of broker N are full. It is ephemeral."""

from __future__ import annotations

from typing import Final

from odradek.controller.zk.ops import Create
from odradek.controller.zk.znodes.access import ZnodeAccess, expect

FULL_BROKERS: Final = "/brokers/full"


def read_full_brokers(zk: ZnodeAccess) -> set[int]:
    """Return the ids of the brokers whose log directories are all full. Raises `ZkError`."""
    return {int(name) for name in zk.children(FULL_BROKERS, watch=False) if name.isdecimal()}


def write_fullness(zk: ZnodeAccess, broker: int, *, is_full: bool) -> None:
    """Create or delete the znode that marks a broker as full.

    A znode that exists may belong to an earlier session, so it is replaced. Raises `ZkError`.
    """
    path = f"{FULL_BROKERS}/{broker}"
    zk.delete_recursive(path)
    if is_full:
        zk.create_recursive(FULL_BROKERS, fail_if_exists=False)
        expect(zk.session.submit([Create(path, None, ephemeral=True)])[0], path)
