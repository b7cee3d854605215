"""Compares the groups' positions of two inventories.

A restore sets the run's positions. A move resets the groups once, when a topic that has been open becomes a copy, and
then follows this table:

| On the target, the group | Its position there |
|---|---|
| Is behind the source | Advances, but not beyond the copied records |
| Is ahead, and has read there | Stays, or it would read those records again |
| Is ahead, because it was reset at the source | Goes back |

A group that has members on the target cannot be moved, and keeps its topics from opening.
"""

from __future__ import annotations

from odradek.cluster_file.edits import Drift
from odradek.copying.groups import Group, Positions, positions_text, within
from odradek.copying.inventory.model import KAFKA4
from odradek.copying.inventory.plan import Plan, Standing
from odradek.reporting.plurals import counted

NO_OFFSET = (-1, "")
"""A committed offset of -1 is none."""
_SURPLUS = "if the group was deleted at the source to make it start again, delete it on the target too"
_BEHIND = (
    "it has been opened on the target, but group {} has read further in it at the source; move the group with "
    "`odradek groups reset-offsets`, or leave the topic out"
)


def compare_positions(plan: Plan) -> None:
    """Add the positions to set in the admitted topics, and the groups that are in the way."""
    request = plan.request
    wanted = within(plan.wanted.groups, plan.admitted - request.names.keys())
    for group, removals in _left_over(plan).items():
        wanted[group] = removals | wanted.get(group, {})
    for group, positions in sorted(wanted.items()):
        if group.is_share and KAFKA4 not in plan.present.features:
            continue
        changes, topics = _changes(plan, group, positions), _topics(positions)
        refusal = plan.findings.left_out.get(("positions", group.name, ""))
        if group.name in plan.present.active_groups:
            refusal = f"group {group.name} has members on the target"
        if refusal is None and changes:
            plan.positions[group] = changes
            count = counted(len(changes), "committed offset")
            plan.show([Drift("group", group.name, f"{count} in {', '.join(topics)}", None, "")], _topics(changes))
        elif refusal is not None and request.allow_risky and request.opens:
            plan.notes += [f"{refusal}, so it does not get these offsets: {positions_text(changes)}"] * bool(changes)
        elif refusal is not None:
            plan.notes.append(f"{refusal}, which keeps {', '.join(topics)} from opening without --allow-risky")
            plan.hold(topics, f"{refusal}; correct that and repeat the command, or pass --allow-risky")


def _left_over(plan: Plan) -> dict[Group, Positions]:
    """Return a removal of each position that the source lacks, if this command has set it.

    Any other may be that of a group which the source has deleted, or of a reader of the copy. So it is asked about.
    """
    removals: dict[Group, Positions] = {}
    is_known = not plan.wanted.unread_groups
    for group, own in sorted(within(plan.present.groups, plan.admitted if is_known else ()).items()):
        wanted, committed = plan.wanted.groups.get(group, {}), plan.findings.committed.get(group, {})
        surplus = {place: each for place, each in own.items() if place not in wanted}
        for place, position in list(surplus.items()):
            if not group.is_share and committed.get(place) == position:
                removals.setdefault(group, {})[place] = NO_OFFSET
                del surplus[place]
        surplus = {at: each for at, each in surplus.items() if plan.standings[at[0]] is Standing.FILLING}
        if surplus and plan.request.is_move and group.name not in plan.present.used_groups:
            topics = ", ".join(_topics(surplus))
            plan.notes.append(f"only the target has committed offsets of group {group.name} in {topics}")
            plan.accept("group", group.name, "only the target has its committed offsets", _SURPLUS)
    return removals


def refuse_overtaken(plan: Plan) -> None:
    """Refuse the opened copies in which a group has gone on at the source."""
    for group, positions in within(plan.wanted.groups, plan.topics_that_are(Standing.DONE)).items():
        held = plan.present.groups.get(group, {})
        for (name, number), (offset, _) in positions.items():
            topic = plan.wanted.topics[name]
            reached = min(offset, topic.ends[number]) if number < len(topic.ends) else 0
            if held.get((name, number), (0, ""))[0] < reached and not topic.origin.is_filling:
                plan.standings.pop(name, None)
                plan.refused[name] = _BEHIND.format(group.name)


def _changes(plan: Plan, group: Group, positions: Positions) -> Positions:
    present, committed = plan.present.groups.get(group, {}), plan.findings.committed.get(group, {})
    changes, ahead = Positions(), Positions()
    for place, (offset, metadata) in positions.items():
        theirs, number = plan.wanted.topics[place[0]], place[1]
        if number >= len(theirs.ends):
            continue
        lowest, end = theirs.starts[number] if group.is_share else -1, (theirs.new_starts or theirs.ends)[number]
        wanted = (end if offset == theirs.ends[number] else min(max(offset, lowest), end), metadata)  # past a gap
        held = present.get(place)
        if held == wanted:
            continue
        is_followed = plan.request.is_move and plan.standings[place[0]] is Standing.FILLING
        if held is None or held[0] <= wanted[0] or not is_followed:
            changes[place] = wanted
        elif offset < held[0]:
            ahead[place] = wanted
    if group.name not in plan.present.used_groups or all(committed.get(each) == present[each] for each in ahead):
        return changes | ahead
    plan.notes.append(
        f"group {group.name} has read further in {', '.join(_topics(ahead))} on the target, and keeps those offsets"
    )
    return changes


def _topics(positions: Positions) -> list[str]:
    return sorted({topic for topic, _ in positions})
