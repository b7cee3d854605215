"""Compares the topics of two inventories: whether the target's can take a copy, and its replicas and offsets."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import zip_longest

from odradek.client.placement.machines import named
from odradek.cluster_file.edits import Drift, Phase
from odradek.cluster_file.model import TopicSpec
from odradek.cluster_file.sections.configs import ConfigEdit, shown
from odradek.cluster_file.sections.topics import TopicCreation
from odradek.controller.topic_names import is_repartition
from odradek.copying.inventory.model import Inventory, TopicState
from odradek.copying.inventory.plan import Plan, Request, Standing
from odradek.copying.inventory.topic_settings import settings_to_set
from odradek.copying.settings import TopicSettings
from odradek.network.protocol.origin_tags import ORIGINAL, Closed, Filling, Gapped, Opened
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.reporting.plurals import counted

CLOSING = "producers, and the groups' own offsets"
"""The attribute of the change that closes a topic of the target."""
_CURE = "delete it on the target, or leave it out"
SAVING_CURE = "`odradek migrate --once --reclaim --topic {}` saves the copy's records, and copies the topic afresh"
_STALE = (
    f"its copy on the target is stale, because the source has deleted the topic and created it again; {SAVING_CURE}"
)
_DISCONTINUED = f"the source has lost or replaced records that its copy on the target has; {SAVING_CURE}"
_RECLAIM = (
    "if the applications use the target, migrate in the other direction; if they use the source, add --reclaim to "
    "--once or --finish"
)


def compare_topics(plan: Plan) -> None:
    """Give each wanted topic its standing or refuse it, and add what the admitted ones lack."""
    wanted, present, request = plan.wanted, plan.present, plan.request
    plan.refused |= wanted.unread_topics
    if request.is_move and not (plan.is_partial or request.reclaims):
        plan.is_after_cutover = any(not each.is_early for each in open_copies_of(wanted, present))
    for name, theirs in sorted(wanted.topics.items()):
        here = request.name_of(name)
        ours = present.topics.get(here)
        found = _standing_of(plan, name, theirs, ours)
        if here in present.unread_topics:
            found = f"the target cannot describe it: {present.unread_topics[here]}"
        elif not isinstance(found, str):
            found = plan.findings.failed.get(name) or _replica_refusal(plan, theirs, found) or found
        if isinstance(found, str):
            plan.refused[name] = found
            continue
        plan.standings[name] = found
        if found is not Standing.DONE:
            kept = None if found is Standing.DIVERGED else ours
            if ours and found in (Standing.OPEN, Standing.DIVERGED):
                _add_reclaiming(plan, name, theirs, ours)
            _add_definition(plan, name, theirs, kept)
            _add_offsets(plan, name, theirs, kept)


def open_copies_of(wanted: Inventory, present: Inventory) -> list[Opened]:
    """Return the origins of the target's open copies that have the names of the source's topics."""
    origins = (each.origin for name, each in present.topics.items() if name in wanted.names)
    return [each for each in origins if isinstance(each, Opened)]


def _standing_of(plan: Plan, name: str, theirs: TopicState, ours: TopicState | None) -> Standing | str:
    """Return what the target has in place of a wanted topic, or why that is in the way."""
    request = plan.request
    if request.is_move and request.opens and ours and has_taken_over(theirs, ours):
        return Standing.DONE
    if refusal := _source_refusal(theirs, ours, request):
        return refusal
    if ours is None:
        return Standing.MISSING
    origin, has, wanted = ours.origin, len(ours.ends), len(theirs.ends)
    if _is_done(theirs, ours, request):
        return Standing.DONE
    is_unrelated = theirs.topic_id == ZERO_UUID or common_ends(theirs, ours) is None
    if origin.peer not in ("", plan.wanted.cluster_id) and is_unrelated:
        return f"on the target, it belongs to another cluster, {origin.peer}; {_CURE}"
    if ours.is_discontinued:
        return Standing.DIVERGED if request.reclaims else _DISCONTINUED.format(name)
    if request.is_move and is_disposable(plan, name):
        return Standing.DIVERGED
    if request.is_move and is_stale(theirs, ours):
        return Standing.DIVERGED if request.reclaims else _STALE.format(name)
    if origin.is_filling and origin.topic_id != theirs.topic_id:
        return f"it is the copy of another topic on the target; {_CURE}"
    if ours.may_lack and not request.follows:
        return f"its copy on the target may have missed tombstones; {_CURE}"
    if isinstance(origin, Gapped):
        is_same = (origin.planned.ends, origin.planned.new_starts) == (theirs.ends, theirs.new_starts)
        return (
            Standing.GAPPED if is_same else f"a command that left a gap in it was interrupted; repeat that, or {_CURE}"
        )
    if request.is_move and not origin.is_filling and (common := common_ends(theirs, ours)) is not None:
        return _standing_of_relative(theirs, ours, common, request)
    if not origin.is_filling and (origin != ORIGINAL or any(ours.written)):
        is_copy = origin.opened and origin.topic_id == theirs.topic_id
        return (
            f"{'its copy has been opened to producers' if is_copy else 'it has other records on the target'}; {_CURE}"
        )
    if has > wanted:
        return f"it has {counted(has, 'partition')} on the target, but {wanted} at the source; {_CURE}"
    return Standing.FILLING if origin.is_filling else Standing.EMPTY


def has_taken_over(theirs: TopicState, ours: TopicState) -> bool:
    """Return whether the copy has been opened, and its origin is already being filled from it for the way back."""
    is_reversed = theirs.origin.is_filling and theirs.origin.topic_id == ours.topic_id
    return is_reversed and isinstance(ours.origin, Opened) and ours.origin.topic_id == theirs.topic_id


def is_stale(theirs: TopicState, ours: TopicState) -> bool:
    """Return whether the target's topic stands for an earlier topic of the same name at the source."""
    if isinstance(ours.origin, Filling):
        return ours.origin.topic_id != theirs.topic_id
    return ours.origin.is_closed and common_ends(theirs, ours) is None


def is_disposable(plan: Plan, name: str) -> bool:
    """Return whether a copy is replaced without a question, because it has no record that could be missed."""
    theirs, ours = plan.wanted.topics[name], plan.present.topics[name]
    if not is_stale(theirs, ours):
        return ours.may_lack and not (plan.request.follows or ours.is_discontinued)
    is_replaced = theirs.origin.is_open and ours.origin.peer == plan.wanted.cluster_id
    return is_replaced and (is_repartition(name) or ours.starts == ours.written)


def common_ends(theirs: TopicState, ours: TopicState) -> tuple[int, ...] | None:
    """Return the offsets below which `ours` has the records of `theirs`, or None if their origins show none."""
    own, other = dict(ours.origin.history), dict(theirs.origin.history)
    if ours.origin.is_filling:
        own[ours.origin.topic_id] = ours.written
    claims: list[Sequence[int]] = [own[theirs.topic_id]] if theirs.topic_id in own else []
    claims += [other[ours.topic_id]] if ours.topic_id in other else []
    claims += [list(map(min, own[each], other[each])) for each in (own.keys() & other.keys()) - {ZERO_UUID}]
    if not claims or ours.is_discontinued:
        return None
    furthest = map(max, zip_longest([0] * len(ours.ends), *claims, fillvalue=0))
    return tuple(map(min, furthest, ours.written))


def _source_refusal(theirs: TopicState, ours: TopicState | None, request: Request) -> str | None:
    """Return why a topic must not be taken from a cluster."""
    origin, copy_id = theirs.origin, ours and ours.topic_id
    if not request.is_move:
        return None
    if origin.is_filling and origin.topic_id == copy_id:
        return "the source is itself being filled from the target's topic"
    if origin.is_filling and request.opens:
        return "it is still being filled at the source, and may lack records there; open it first, or leave it out"
    if isinstance(origin, Closed) and request.opens and origin.successor != copy_id:
        return "it was closed at the source in favour of another copy; `odradek migrate --give-up` opens it again"
    return None


def _is_done(theirs: TopicState, ours: TopicState, request: Request) -> bool:
    origin = ours.origin.opened
    if origin is None or origin.topic_id != theirs.topic_id:
        return False
    if request.is_move and not theirs.is_closed_for(ours) and (request.reclaims or ours.origin.is_closed):
        return False
    has_gap = not theirs.new_starts or theirs.new_starts == origin.new_starts
    return has_gap and all(here == there for here, there in zip_longest(origin.ends, theirs.written, fillvalue=0))


def _standing_of_relative(
    theirs: TopicState, ours: TopicState, common: Sequence[int], request: Request
) -> Standing | str:
    """Decide about a topic that has been open, and has a part of its history in common with the source's."""
    own = sum(ours.written) - sum(common)
    if own or len(ours.ends) > len(theirs.ends):
        standing = Standing.DIVERGED
    else:
        standing = Standing.CLOSED if ours.origin.is_closed else Standing.OPEN
    if standing is Standing.CLOSED or request.reclaims:
        return standing
    lacking = sum(max(0, end - shared) for end, shared in zip_longest(theirs.written, common, fillvalue=0))
    state = "is closed" if ours.origin.is_closed else "is open to producers"
    counts = f"lacks {counted(lacking, 'offset')} of the source, and has {own} that the source lacks"
    return f"it {state} on the target, {counts}; {_RECLAIM}"


def _replicas(plan: Plan, theirs: TopicState) -> int:
    return plan.request.replication_factor or min(theirs.replicas, plan.present.capacity.machines)


def _replica_refusal(plan: Plan, theirs: TopicState, standing: Standing) -> str | None:
    down, replicas = plan.present.capacity.down, _replicas(plan, theirs)
    is_created = plan.request.is_move and standing in (Standing.MISSING, Standing.DIVERGED)  # a restore asks instead
    if not (is_created and down and replicas < theirs.replicas) or plan.request.replication_factor:
        return None
    return (
        f"it would get {counted(replicas, 'replica')} instead of {theirs.replicas}, since the target lacks "
        f"{named(down)}; start what is down, or choose the number with -r"
    )


def _add_reclaiming(plan: Plan, name: str, theirs: TopicState, ours: TopicState) -> None:
    if ours.origin.is_open:
        plan.show([Drift("topic", name, CLOSING, "accepted", "refused")], [name])
    if is_disposable(plan, name):
        plan.notes.append(f"the copy of topic {name} is stale or may lack tombstones, and is copied afresh")
    elif plan.standings[name] is Standing.DIVERGED:
        own = counted(sum(ours.written) - sum(common_ends(theirs, ours) or ()), "offset")
        risk = "their records are saved in a separate topic, and this topic is then deleted and copied again"
        lacks = "may lack" if ours.is_discontinued else "lacks"
        plan.show([Drift("topic", name, f"{own} that the source {lacks}", "", None, risk)], [name])


def _add_definition(plan: Plan, name: str, theirs: TopicState, ours: TopicState | None) -> None:
    here, partitions = plan.request.name_of(name), len(theirs.ends)
    replicas = _replicas(plan, theirs) if ours is None else ours.replicas
    present = TopicSettings({}, plan.present.capacity.defaults.settings) if ours is None else ours.settings
    changes = settings_to_set(plan, name, present, replicas)
    plan.specs[name] = spec = TopicSpec(partitions, replicas, present.own | changes)
    if replicas < theirs.replicas and not plan.request.replication_factor:
        plan.notes.append(
            f"topic {here} has {counted(replicas, 'replica')} on the target, instead of {theirs.replicas}"
        )
    drifts = [
        Drift("topic", here, key, present.own.get(key) and shown(key, present.own[key]), shown(key, value))
        for key, value in sorted(changes.items())
    ]
    if ours is None:
        shape = Drift("topic", here, "", None, f"{counted(partitions, 'partition')}, {counted(replicas, 'replica')}")
        if plan.standings[name] is Standing.MISSING:
            shape = shape._replace(risk="it may have been deleted on purpose since the move" * plan.is_after_cutover)
            plan.add(TopicCreation(Phase.TOPICS, (shape, *drifts), spec), [name])
    elif changes:
        plan.add(ConfigEdit(Phase.CONFIGS, tuple(drifts), changes, changes), [name])


def _add_offsets(plan: Plan, name: str, theirs: TopicState, ours: TopicState | None) -> None:
    """The copier brings the records, the log starts and further partitions."""
    if plan.standings[name] is Standing.GAPPED:
        return
    have = list(zip(ours.starts, ours.reached, strict=True)) if ours else []
    pairs = list(zip_longest(zip(theirs.starts, theirs.ends, strict=True), have))
    if lacking := sum(max(0, end - max(start, own[1] if own else 0)) for (start, end), own in pairs):
        plan.drifts.append(Drift("topic", plan.request.name_of(name), "records", None, counted(lacking, "offset")))
    for number, (there, own) in enumerate(pairs):
        if own != there:
            text = "no offsets" if own is None else "the offsets {} to {}".format(*own)
            text = f"{name}-{number} has {text} on the target, instead of {there[0]} to {there[1]}"
            if own and own[0] > there[0]:
                text += "; delete the topic on the target to get its first records again"
                late = f"{name}-{number} begins at offset {own[0]} on the target"
                plan.notes.append(f"{late}, and so cannot be opened until you delete that copy")
            plan.hold([name], text)
    if plan.standings[name] is not Standing.FILLING:
        plan.hold([name], "it is not being filled on the target")
