"""A broker's list of its clients, in a tagged field of DescribeCluster. A broker that responds without it has none.

docs/development/internals.md says which message carries what.
"""

from __future__ import annotations

from typing import Final

from odradek.network.protocol.fields import array, boolean, int32, int64, string
from odradek.network.protocol.message import Message, Struct
from odradek.network.protocol.replica_tags import TAG

CLIENTS_TAG: Final = TAG + 2


class ClientsWanted(Message, flexible=0):
    with_brokers: bool = boolean()


class ListedClient(Struct):
    """The connections that are alike in the first five fields. The counts cover the last five minutes."""

    principal: str = string()
    address: str = string()
    client_id: str = string()
    software: str = string()
    version: str = string()
    connections: int = int32()
    """Those that are open now."""
    closed: int = int32()
    bytes_in: int = int64()
    bytes_out: int = int64()


class ClientList(Message, flexible=0):
    clients: list[ListedClient] = array(ListedClient)
    offline: list[int] = array(int32, tag=0)
    """The brokers that have replicas and are not registered. A user who may describe no topic cannot tell them."""
