"""The comparison of a run's inventory with a target's."""

from dataclasses import replace

import pytest

from odradek.cluster_file.model import AclRule, Declaration
from odradek.cluster_file.sections.acls import AclAddition
from odradek.copying.groups import Group
from odradek.copying.inventory.comparison import compare
from odradek.copying.inventory.model import KAFKA4, Capacity, Inventory, TopicState
from odradek.copying.inventory.plan import Request, Standing
from odradek.copying.settings import TopicSettings
from odradek.network.protocol.origin_tags import Filling, Gapped, Opened

DAY = 86_400_000
RUN_MS = 100 * DAY
SAVED = TopicState(b"a", (2,), (10,), (10,), replicas=3)
EMPTY = TopicState(b"b", (0,), (0,), (0,), replicas=3)
USED = replace(EMPTY, ends=(1,), written=(1,))
FILLED = replace(SAVED, topic_id=b"b", origin=Filling(b"a"))
OPENED = replace(FILLED, origin=Opened(b"a", (10,)))
BILLING = Group("billing", is_share=False)


def rule(user, name, permission="allow", pattern="literal", resource="topic"):
    parts = {"operation": "read", "host": "*", "permission": permission, "pattern": pattern, "resource": resource}
    return AclRule(principal=f"User:{user}", name=name, **parts)


def inventory(topics, acls=(), taken_ms=RUN_MS, capacity=Capacity(3), **more):  # noqa: B008
    declared = Declaration(acls={"all": frozenset(acls)})
    return Inventory("c", taken_ms, topics, set(topics), declared=declared, capacity=capacity, **more)


def plan_for(saved=SAVED, present=None, **request):
    return compare(inventory({"t": saved}), inventory({"t": present} if present else {}), Request(**request))


def added(plan):
    """The ACLs of the plan, each with whether it is risky."""
    return {each.rule: bool(each.drifts[0].risk) for each in plan.edits if isinstance(each, AclAddition)}


@pytest.mark.parametrize(
    ("present", "standing", "opens"),
    [
        (None, Standing.MISSING, False),
        (EMPTY, Standing.EMPTY, False),
        (FILLED, Standing.FILLING, True),
        (replace(FILLED, ends=(9,), written=(9,)), Standing.FILLING, False),
        (replace(FILLED, written=(9,), origin=Filling(b"a", checked_ends=(10,))), Standing.FILLING, True),
        (replace(FILLED, starts=(3,)), Standing.FILLING, False),
        (replace(FILLED, starts=(0,)), Standing.FILLING, False),
        (replace(OPENED, ends=(20,), written=(20,)), Standing.DONE, True),
    ],
)
def test_a_topic_opens_only_with_the_offsets_of_the_run(present, standing, opens):
    plan = plan_for(present=present)
    assert (plan.standings, "t" not in plan.differences) == ({"t": standing}, opens)


@pytest.mark.parametrize(
    ("present", "reason"),
    [
        (USED, "has other records"),
        (replace(EMPTY, written=(1,)), "has other records"),
        (replace(EMPTY, starts=(0, 0), ends=(0, 0), written=(0, 0)), "has 2 partitions"),
        (replace(FILLED, origin=Filling(b"x")), "copy of another topic"),
        (replace(FILLED, origin=Opened(b"a", (9,))), "has been opened"),
        (replace(FILLED, origin=Gapped(Opened(b"a", (10,), new_starts=(50,)))), "left a gap"),
    ],
)
def test_a_topic_that_is_in_the_way_gets_nothing(present, reason):
    wanted = inventory(
        {"t": SAVED}, [rule("alice", "t"), rule("eve", "t", "deny")], groups={BILLING: {("t", 0): (5, "")}}
    )
    for is_partial in (False, True):
        plan = compare(wanted, inventory({"t": present}), Request(is_partial=is_partial))
        assert (reason in plan.refused["t"], plan.drifts, plan.positions) == (True, [], {})


ACLS = [rule("alice", "t"), rule("bob", "*"), rule("bob", "g", resource="group"), rule("eve", "t", "deny", "prefixed")]


def test_a_whole_restore_to_an_unused_cluster_adds_all_acls_by_itself():
    for present in ({}, {"t": EMPTY}, {"t": FILLED}, {"unrelated": USED}):
        assert added(compare(inventory({"t": SAVED}, ACLS), inventory(present), Request())) == dict.fromkeys(
            ACLS, False
        )


def test_a_wide_grant_does_not_reach_a_topic_with_other_records():
    plan = compare(inventory({"t": SAVED, "u": SAVED}, ACLS), inventory({"u": USED}), Request())
    assert added(plan) == {ACLS[0]: True, rule("bob", "t"): True, ACLS[2]: True, ACLS[3]: False}


def test_a_partial_restore_narrows_the_acls_and_asks_for_the_grants():
    wanted, denied = inventory({"t": SAVED}, ACLS), {rule("eve", "t", "deny"): False}
    assert added(compare(wanted, inventory({}), Request(is_partial=True))) == denied | {
        rule("alice", "t"): True,
        rule("bob", "t"): True,
    }
    assert added(compare(wanted, inventory({}), Request(is_partial=True, without_grants=True))) == denied


def test_another_name_gets_the_denies_of_the_run_and_of_the_target_but_no_grants_or_positions():
    wanted = inventory({"t": SAVED}, ACLS, groups={BILLING: {("t", 0): (5, "")}})
    present = inventory({"t": USED}, [rule("mallory", "t", "deny")])
    plan = compare(wanted, present, Request(is_partial=True, names={"t": "copy"}))
    assert (added(plan), plan.positions) == ({rule(each, "copy", "deny"): False for each in ("eve", "mallory")}, {})


def test_a_target_without_an_authorizer_is_risky():
    plan = compare(inventory({"t": SAVED}, ACLS), inventory({}, has_authorizer=False), Request())
    assert [each.kind for each in plan.drifts if each.risk] == ["acl"]


@pytest.mark.parametrize(("position", "new_starts", "expected"), [(5, (), 5), (12, (), 10), (12, (15,), 12)])
def test_a_position_is_set_also_backwards_but_never_beyond_the_next_record(position, new_starts, expected):
    wanted = inventory({"t": replace(SAVED, new_starts=new_starts)}, groups={BILLING: {("t", 0): (position, "m")}})
    plan = compare(wanted, inventory({"t": FILLED}, groups={BILLING: {("t", 0): (99, "")}}), Request())
    assert (plan.positions, list(plan.differences)) == ({BILLING: {("t", 0): (expected, "m")}}, ["t"])


@pytest.mark.parametrize("allow_risky", [False, True])
def test_a_group_with_members_holds_only_its_own_topics(allow_risky):
    wanted = inventory({"t": SAVED, "u": SAVED}, groups={BILLING: {("t", 0): (5, "")}})
    present = inventory({"t": FILLED, "u": FILLED}, active_groups=["billing"])
    plan = compare(wanted, present, Request(allow_risky=allow_risky))
    assert (list(plan.differences), plan.positions) == ([] if allow_risky else ["t"], {})
    assert ("t-0 at 5" if allow_risky else "keeps t from opening") in plan.notes[0]


@pytest.mark.parametrize(
    ("capacity", "chosen", "replicas"),
    [(Capacity(5), None, 3), (Capacity(2), None, 2), (Capacity(3, [7]), None, 3), (Capacity(2, [7]), 2, 2)],
)
def test_the_number_of_replicas(capacity, chosen, replicas):
    plan = compare(inventory({"t": SAVED}), inventory({}, capacity=capacity), Request(replication_factor=chosen))
    assert plan.specs["t"].replication_factor == replicas


def test_a_broker_that_is_down_costs_a_move_no_replica():
    plan = compare(inventory({"t": SAVED}), inventory({}, capacity=Capacity(2, [7])), Request(is_move=True))
    assert "-r" in plan.refused["t"]


@pytest.mark.parametrize(
    ("oldest_days", "age_ms", "days"),
    [(1, DAY, 7), (6, 2 * DAY, 9), (6, 2 * DAY + 1, 10), (8, 1, 8), (30, 20 * DAY, 27)],
)
def test_a_retention_grows_by_the_age_of_the_run_only_if_it_would_delete_records(oldest_days, age_ms, days):
    settings = TopicSettings({"retention.ms": str(7 * DAY)}, {})
    saved = replace(SAVED, settings=settings, timestamps=range(RUN_MS - oldest_days * DAY, RUN_MS))
    plan = compare(inventory({"t": saved}), inventory({}, taken_ms=RUN_MS + age_ms), Request())
    assert plan.specs["t"].configs == {"retention.ms": str(days * DAY)}
    assert [f"retention.ms={7 * DAY}`" in each for each in plan.notes] == [True] * (days != 7)


@pytest.mark.parametrize("is_share", [False, True])
def test_a_missing_feature_is_named_and_risky_only_if_positions_would_be_lost(is_share):
    wanted = inventory({"t": SAVED}, features=[KAFKA4], groups={Group("g", is_share): {("t", 0): (5, "")}})
    lacking, able = (compare(wanted, inventory({}, features=each), Request()) for each in ([], [KAFKA4]))
    assert (KAFKA4 in lacking.lacks, any(each.risk for each in lacking.drifts)) == (True, is_share)
    assert (able.lacks, any(each.risk for each in able.drifts)) == ({}, False)
