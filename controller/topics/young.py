"""Keeps the list of the topics that the controller may still widen (`controller/partitions/widening.py`).

The broker that creates such a topic writes its note. A topic that has left the list never returns to it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.controller.elections.quorum import DEFAULT_REPLICAS
from odradek.controller.events.core import ControllerCore
from odradek.controller.zk.ops import Stat
from odradek.controller.zk.znodes.controller_notes import YOUNG, claim_notes, delete_notes, take_over_notes


def take_over_young(core: ControllerCore) -> None:
    """Continues the previous controller's list. Call it once the partitions' states have been read."""
    context = core.context
    wanted = () if context.is_from_backup else set(map(bytes.hex, context.topic_names))
    known = {each.topic for each in context.leadership}
    new = {topic_id.hex() for topic, topic_id in context.topic_ids.items() if topic not in known}
    _list(core, take_over_notes(core.zk, YOUNG, wanted, context.epoch, core.fence, new))


def claim_young(core: ControllerCore, topics: Iterable[str]) -> None:
    """Lists those of these new topics that have a note. Call it before their partitions get states."""
    context = core.context
    narrow = (each for each in topics if each in context.topic_ids and width_of(core, each) < DEFAULT_REPLICAS)
    _list(core, claim_notes(core.zk, YOUNG, (context.topic_ids[it].hex() for it in narrow), context.epoch, core.fence))


def end_youth(core: ControllerCore, topics: Iterable[str]) -> None:
    """Takes these topics off the list."""
    context = core.context
    ended = sorted(context.young.keys() & topics)
    delete_notes(core.zk, YOUNG, (context.topic_ids[each].hex() for each in ended), core.fence)
    for topic in ended:
        del context.young[topic]


def width_of(core: ControllerCore, topic: str) -> int:
    """The fewest replicas that a partition of the topic has, without those that are being added."""
    return min((len(each.origin) for each in core.context.assignments.get(topic, {}).values()), default=0)


def _list(core: ControllerCore, notes: Mapping[str, Stat]) -> None:
    context = core.context
    context.young |= {context.topic_names[bytes.fromhex(name)]: stat.ctime for name, stat in notes.items()}
