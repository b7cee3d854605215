"""What the brokers of `odradek server --processes` say about their machine, in the tagged field of `replica_tags`.

docs/development/internals.md says which message carries what.
"""

from __future__ import annotations

from odradek.network.protocol.fields import array, boolean, int32, int64, string
from odradek.network.protocol.message import Message, Struct


class ServedListener(Struct):
    broker: int = int32()
    name: str = string()
    security_protocol: str = string()
    is_advertised: bool = boolean()
    certificates: str = string()
    """A digest of the certificates that it presents and trusts; empty without TLS."""


class Machine(Message, flexible=0):
    brokers: list[int] = array(int32)
    """The brokers of the supervisor, also those that are down. The id of the first one names the machine."""
    may_share: bool = boolean()
    """The value of `odradek.replicas.share.machines`."""
    port_offsets: list[int] = array(int32, tag=0)
    """What each of `brokers` adds to the ports of the first one."""
    listeners: list[ServedListener] = array(ServedListener, tag=1)
    """Those of the brokers that are serving. Only a client that may describe the cluster gets them."""


class WhichMachine(Message, flexible=0):
    """Asks what ZooKeeper has about the machine of a broker, which may be down."""

    broker: int = int32()


class StoppingBroker(Struct):
    broker_id: int = int32()
    broker_epoch: int = int64()


class StoppingBrokers(Message, flexible=0):
    """The brokers that stop together with the sender, and so must not take over its partitions."""

    brokers: list[StoppingBroker] = array(StoppingBroker)
