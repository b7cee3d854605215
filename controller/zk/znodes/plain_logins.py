"""`/brokers/plain_logins/N`, which Kafka does not have: the PLAIN user as which broker N logs in, by listener."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.controller.zk.znodes.access import ZnodeAccess
from odradek.controller.zk.znodes.payloads import encode_object, parse_object

_PLAIN_LOGINS: Final = "/brokers/plain_logins"


def read_plain_logins(zk: ZnodeAccess, broker: int) -> Mapping[str, object] | None:
    """The users that a broker has recorded; None if it runs Kafka or an earlier release. Raises `ZkError`."""
    found = zk.read(f"{_PLAIN_LOGINS}/{broker}")
    return None if found is None else parse_object(found[0])


def write_plain_logins(zk: ZnodeAccess, broker: int, users: Mapping[str, str]) -> None:
    """Records a broker's users. Raises `ZkError`."""
    path, data = f"{_PLAIN_LOGINS}/{broker}", encode_object(users)
    zk.create_recursive(path, data, fail_if_exists=False)
    zk.update(path, lambda _: data)
