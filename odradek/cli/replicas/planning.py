"""What the commands that move replicas read from a cluster before they plan."""

from __future__ import annotations

from odradek.cli.replicas.sizes import largest_sizes
from odradek.client.errors import CommandError
from odradek.client.placement.balance import Broker, Placement
from odradek.client.placement.fitted_plan import with_room
from odradek.client.placement.machines import brokers_for_plan, named
from odradek.client.placement.replicas import Placements, Replicas
from odradek.client.placement.space import read_space
from odradek.network.client.cluster_client import ClusterClient


def require_holders(found: Placements, assignment: Replicas, work: str) -> None:
    """Check that every broker of the assignment is running. Raises CommandError otherwise."""
    if down := {each for replicas in assignment.values() for each in replicas} - found.metadata.brokers.keys():
        raise CommandError(f"cannot {work} without {named(down)}; start or decommission what is not running")


def sized(client: ClusterClient, assignment: Replicas) -> list[Placement]:
    """The partitions of an assignment with their sizes."""
    sizes = largest_sizes(client)
    return [Placement(*tp, list(replicas), sizes.get(tp, 0)) for tp, replicas in sorted(assignment.items())]


def takers(client: ClusterClient, found: Placements, *, minds_room: bool) -> list[Broker]:
    """The brokers that can take replicas."""
    brokers = brokers_for_plan(client, found.metadata)
    return with_room(brokers, read_space(client, found.running)) if minds_room else brokers
