"""A running coordinator and one that loads its log serve the same offsets, whatever was deleted in between."""

import itertools
import random

import pytest

from odradek.broker.coordinators.groups.group_offsets import Committer
from odradek.network.protocol.errors import ErrorCode as E
from tests import sized
from tests.support.groups import partition
from tests.support.offset_stores import Store

DELETIONS = ["delete_topic", "delete_group", "delete_offset"]
HOUR = 3_600_000


def assert_offset(store, expected, stable=None, history=None):
    for coordinator in (store.running, store.replayed()):
        found = store.offset(coordinator), store.offset(coordinator, require_stable=True)
        assert found == (expected, expected if stable is None else stable), history


class Model:
    """The offset of t-0 by the rules: the last commit that is decided and not followed by a deletion."""

    def __init__(self, store):
        self.store, self.history, self.committed, self.open = store, [], -1, {}

    def step(self, action, producer_id=1):
        store = self.store
        self.history.append((action, producer_id))
        offset = len(self.history)
        if action == "plain":
            store.commit(offset)
            self.committed = offset
        elif action == "send":
            store.commit(offset, producer_id)
            self.open[producer_id] = offset
        elif action in ("refused plain", "refused send"):
            store.log.errors.append(E.NOT_ENOUGH_REPLICAS)
            store.commit(offset, producer_id if action == "refused send" else None)
        elif action in ("commit", "abort"):
            store.end(producer_id, action == "commit")
            sent = self.open.pop(producer_id, -1)
            self.committed = max(self.committed, sent if action == "commit" else -1)
        else:
            getattr(store, action)()
            if action in (*DELETIONS, "recreate"):
                self.committed, self.open = -1, {}
            if action == "recreate":
                store.restart()
        assert_offset(store, self.committed, "unstable" if self.open else None, self.history)


@pytest.mark.parametrize("has_kafka4", [True, False])
@pytest.mark.parametrize("end", ["commit", "abort"])
@pytest.mark.parametrize("deletion", DELETIONS)
def test_a_transaction_and_a_deletion_in_every_order(deletion, end, has_kafka4):
    for others in (["restart", "compact"], ["plain"]):
        for actions in sized.points(list(itertools.permutations(["send", deletion, end, *others]))):
            if actions.index("send") < actions.index(end):
                model = Model(Store(has_kafka4))
                for action in actions:
                    model.step(action)


@pytest.mark.parametrize("seed", sized.seeds(20))
def test_random_histories_of_two_producers(seed):
    chance, model = random.Random(seed), Model(Store())
    actions = [*DELETIONS, "recreate", "restart", "compact", "refused plain", "refused send"]
    actions += ["plain", "send", "send", "commit", "abort"] * 2
    for _ in range(60):
        model.step(chance.choice(actions), chance.choice([1, 2]))


@pytest.mark.parametrize("producer_id", [None, 1])
@pytest.mark.parametrize("outcome", ["acknowledge", "time_out"])
@pytest.mark.parametrize("deletion", DELETIONS)
@pytest.mark.parametrize("deletes_first", [True, False])
def test_a_deletion_removes_a_commit_that_awaited_replication(deletion, outcome, producer_id, deletes_first):
    store = Store()
    store.log.hold()
    store.commit(500, producer_id)
    for step in [getattr(store, deletion), getattr(store.log, outcome)][:: 1 if deletes_first else -1]:
        step()
    store.end(1, True)
    assert_offset(store, -1)


@pytest.mark.parametrize("deletion", DELETIONS)
def test_a_deletion_during_the_verification_precedes_the_commit(deletion):
    store = Store()
    store.commit(1)
    store.log.verdicts = []
    store.commit(500, 1)
    getattr(store, deletion)()
    store.log.verdicts.pop()()
    store.end(1, True)
    assert_offset(store, -1 if deletion == "delete_topic" else 500)


def test_a_failed_verification_stores_nothing():
    store = Store()
    store.log.verdicts = []
    answer = store.commit(500, 1)
    store.log.verdicts.pop()(E.NOT_LEADER_OR_FOLLOWER)
    assert answer.value == {partition("t-0"): E.NOT_COORDINATOR}
    assert store.log.entries() == []


@pytest.mark.parametrize("producer_id", [None, 1])
def test_refused_commits_leave_the_one_before_them(producer_id):
    store = Store()
    store.log.hold()
    store.commit(1, producer_id)
    store.log.errors += [E.NOT_ENOUGH_REPLICAS] * 2
    store.commit(2, producer_id)
    store.commit(3, producer_id)
    store.log._held.reverse()  # a refusal does not wait for the replicas
    store.log.acknowledge()
    store.end(1, True)
    assert_offset(store, 1)


def test_a_deleted_commit_does_not_return_with_the_next_one():
    store = Store()
    store.log.hold()
    store.commit(1)
    store.delete_topic()
    store.log.errors.append(E.NOT_ENOUGH_REPLICAS)
    store.commit(2)
    store.log.acknowledge()
    assert_offset(store, -1)
    assert store.running.owned.find("g").offsets.is_empty


def test_a_commit_that_timed_out_is_served_once_it_is_replicated():
    store = Store()
    store.commit(1)
    store.log.hold()
    store.log.committed = False
    answer = store.commit(2)
    store.log.time_out()
    assert (answer.value[partition("t-0")], store.offset()) == (E.REQUEST_TIMED_OUT, 1)
    store.log.committed = True
    assert_offset(store, 2)


@pytest.mark.parametrize("commit", [True, False])
def test_the_marker_decides_a_transactional_commit_that_timed_out(commit):
    store = Store()
    store.log.hold()
    store.commit(500, 1)
    store.log.time_out()
    assert_offset(store, -1, "unstable")
    store.end(1, commit)
    assert_offset(store, 500 if commit else -1)


def test_expiry_waits_for_an_open_transaction():
    store = Store(offsets_retention_ms=HOUR, retention_check_interval_ms=HOUR)
    store.commit(1)
    store.commit(500, 1)
    store.running.advance(2 * HOUR, HOUR)
    store.end(1, True)
    assert_offset(store, 500)


def test_tombstones_are_split_to_fit_the_batch_limit():
    store = Store()
    store.topics.set("t", 100)
    store.log.max_batch_bytes = lambda _: 500
    store.running.commit({f"t-{index}": 1 for index in range(100)}, Committer("g"))
    store.delete_group()
    tombstones = store.log.batches[store.number][1:]
    assert max(batch.size_in_bytes for batch in tombstones) <= 500
    assert sum(batch.record_count for batch in tombstones) == 100
    assert store.replayed().committed() == {}
