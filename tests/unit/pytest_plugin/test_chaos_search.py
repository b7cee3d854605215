"""The search for the guilty faults against models of tests, its report, and the settings of chaos."""

import itertools
from types import SimpleNamespace

import pytest

from odradek.dev.faults.chaos import Shot
from odradek.dev.faults.kinds import BY_EVENT, FAMILIES
from odradek.pytest_plugin.chaos.attempts import Attempt, Journal
from odradek.pytest_plugin.chaos.commands import to_repeat
from odradek.pytest_plugin.chaos.search import Search, Verdict, hits_of, next_session
from odradek.pytest_plugin.chaos.settings import Choice, seeds_of
from odradek.pytest_plugin.chaos.texts import explanation, report


def shot(name, number=0, ordinal=0):
    family, kind = next((each, kind) for each in FAMILIES for kind in each.kinds if kind and kind.name == name)
    return Shot(family.name, number, ordinal, kind.event)


def attempt(shots, symptom, subject="orders", **facts):
    texts = {"cause": "", "subject": subject, "api": "Produce", "client_id": "shop"}
    fired = [{"place": each[:3], "event": each.event, "advice": BY_EVENT[each.event].advice, **texts} for each in shots]
    outcomes = [{"fired": fired, "cluster": "a", "has_requests": True}]
    facts = {"name": "test", "seed": "1", "has_run": True, "argument": "kafka"} | facts
    return Attempt(failure=object() if symptom else None, symptom=str(symptom), outcomes=outcomes, **facts)


def searched(first, run):
    search = Search(first, [])
    while search.wanted:
        search.take(run(SimpleNamespace(shots=search.wanted.plan["test"], is_alone=search.wanted.is_exact)))
        assert search.runs < 100
    return search


def guilty_shots(search):
    return [each.shot for each in hits_of(search.smallest)]


def session(plan, fails):
    """`fails` gets the name of a test, and the part of the plan that has run."""
    attempts = [None]
    for count, (name, shots) in enumerate(plan.items(), 1):
        symptom = fails(name, dict(list(plan.items())[:count]))
        facts = {"name": name, "address": f"a.py::{name}", "position": count, "previous": attempts[-1]}
        attempts.append(attempt(shots, symptom, **facts))
    return attempts[1:]


def explained(plan, fails):
    culprits = []
    searches = {each.name: Search(each, culprits) for each in session(plan, fails) if each.failure}
    while wanted := {name: each.wanted for name, each in searches.items() if each.wanted}:
        rerun, served = next_session(wanted)
        for each in session(rerun.plan, fails):
            if each.name in served:
                searches[each.name].take(each)
    return searches


@pytest.mark.parametrize("killer", [0, 7, 17])
def test_the_fault_of_an_earlier_test_is_found_for_each_victim(killer):
    fatal = shot("rejected-commit")
    plan = {number: [shot("slow-fetch"), shot("refused-write"), fatal] for number in range(20)}
    searches = explained(plan, lambda name, ran: name >= 18 and fatal in ran.get(killer, ()))
    assert list(searches) == [18, 19]
    for name, search in searches.items():
        assert (search.verdict, hits_of(search.smallest)) == (Verdict.GUILTY, [(killer, fatal)])
        assert [each.name for each in search.smallest] == [killer, name]
        assert search.runs <= 40


@pytest.mark.parametrize("first_fails", [False, True])
def test_a_test_that_needs_an_earlier_one_is_explained_in_its_company(first_fails):
    def fails(name, ran):
        return first_fails if name == "a" else "a" not in ran or shot("slow-write") in ran["b"]

    search = explained({"a": [], "b": [shot("refused-write", 1), shot("slow-write")]}, fails)["b"]
    assert (search.verdict, guilty_shots(search)) == (Verdict.GUILTY, [shot("slow-write")])
    assert [each.name for each in search.smallest] == ["a", "b"]


def test_a_limit_keeps_what_the_test_has_shown_by_itself():
    search = Search(session({"a": [], "b": [shot("slow-write")]}, lambda *_: True)[-1], [])
    search.take(*session(search.wanted.plan, lambda *_: True))
    assert (search.verdict, list(search.wanted.plan)) == (Verdict.FAILS_ALONE, ["a", "b"])


def test_a_recent_culprit_is_found_without_the_rest_of_a_long_suite():
    runs = []

    def fails(name, ran):
        runs.append(name)
        return name == 99 and bool(ran.get(95))

    assert explained({number: [shot("slow-write")] for number in range(100)}, fails)[99].verdict is Verdict.GUILTY
    assert runs.count(80) == 1


def test_what_an_earlier_test_leaves_behind_is_not_blamed_on_a_fault():
    plan = {"a": [shot("slow-write")], "b": [shot("slow-write")]}
    assert explained(plan, lambda name, ran: len(ran) == 2)["b"].verdict is Verdict.WITHOUT_FAULTS


@pytest.mark.parametrize(
    "first_try",
    [
        pytest.param("setup:passed call:rerun teardown:passed setup:passed", id="rerunfailures"),
        pytest.param("setup:passed call:rerun setup:passed", id="rerunfailures without teardown"),
        pytest.param("call:failed setup:passed call:rerun teardown:passed setup:passed", id="a subtest"),
        pytest.param("setup:passed teardown:passed setup:passed", id="flaky"),
        pytest.param("setup:passed call:retried", id="retry"),
    ],
)
@pytest.mark.parametrize("outcome", ["passed", "failed"])
def test_the_last_try_counts(first_try, outcome):
    journal, complete = Journal(), []
    for when, result in (each.split(":") for each in f"{first_try} call:{outcome} teardown:passed".split()):
        if (made := journal.add(pytest.TestReport("a.py::test", ("", 0, ""), {}, result, None, when))).is_complete:
            complete.append(made.failure is None)
    assert complete == [outcome == "passed"]


@pytest.mark.parametrize(
    ("typed", "options", "kept"),
    [
        ("-xvs --kafka-chaos 1-5 tests --junitxml out.xml --lf", {}, ""),
        ("--run-slow -vm kafka --rootdir tests tests -c ci.ini", {}, "--run-slow --rootdir tests -c ci.ini -m kafka"),
        ("-n 4 --kafka-chaos-spare=pause -- tests", {"numprocesses": 4}, "--kafka-chaos-spare=pause -n0"),
        ("tests --rootdir tests", {}, "--rootdir tests"),
        ("", {"randomly_seed": 7}, "--randomly-seed=7 --randomly-dont-reorganize"),
    ],
)
def test_the_printed_command_keeps_the_options_that_tests_need(typed, options, kept):
    option = SimpleNamespace(file_or_dir=["tests"], **options)
    config = SimpleNamespace(invocation_params=SimpleNamespace(args=typed.split()), option=option)
    command = to_repeat(config, session({"b": [], "a": []}, lambda *_: False), ())
    assert command.split() == f"pytest --kafka-chaos=1 {kept} a.py::b a.py::a".split()


@pytest.mark.parametrize("count", [1, 2, 3])
def test_exactly_the_guilty_faults_remain(count):
    shots = [shot("lost-response", number) for number in range(7)]
    for guilty in map(set, itertools.combinations(shots, count)):
        search = searched(attempt(shots, True), lambda rerun, ours=guilty: attempt(rerun.shots, ours <= {*rerun.shots}))
        assert (search.verdict, set(guilty_shots(search))) == (Verdict.GUILTY, guilty)
        assert count > 1 or search.runs <= 10


@pytest.mark.parametrize(
    ("fired", "harmful"),
    [
        ([shot("refused-write"), shot("lost-response", ordinal=1)], [shot("lost-response")]),
        ([shot("refused-write"), shot("lost-response", ordinal=1)], [shot("lost-response", ordinal=1)]),
        ([shot("handover")], [shot("rebalance"), shot("handover")]),
        ([shot("handover")], [shot("pause"), shot("rebalance"), shot("handover")]),
    ],
)
def test_a_fault_is_found_without_the_retry_before_it_and_in_its_mildest_form(fired, harmful):
    search = searched(attempt(fired, True), lambda rerun: attempt(rerun.shots, bool({*rerun.shots} & {*harmful})))
    assert (search.verdict, guilty_shots(search)) == (Verdict.GUILTY, harmful[:1])


@pytest.mark.parametrize(
    ("symptom", "verdict"),
    [
        (lambda rerun: True, Verdict.WITHOUT_FAULTS),
        (lambda rerun: False, Verdict.NOT_REPEATABLE),
        (lambda rerun: "another error", Verdict.NOT_RERUN),
        (lambda rerun: rerun.shots and "another error", Verdict.NOT_REPEATABLE),
        (lambda rerun: bool(rerun.shots) and not rerun.is_alone, Verdict.NOT_REPEATABLE),
    ],
)
def test_no_fault_is_blamed_for_another_cause(symptom, verdict):
    search = searched(attempt([shot("slow-write")], True), lambda rerun: attempt(rerun.shots, symptom(rerun)))
    assert search.verdict is verdict
    assert "inject" not in "".join(explanation(search))


@pytest.mark.parametrize(
    ("subject", "arguments"),
    [
        ("orders", 'topic="orders", delay=1, after=2)'),
        ('a"\x1b', """topic='a"\\x1b', delay=1, after=2)"""),
        ("t{}", "topic=queue, delay=1, after=2)"),
        ("t{}-out", 'topic=queue + "-out", delay=1, after=2)'),
        ("random{}", "delay=1, after=2)  # add topic=... if the test has several"),
    ],
)
def test_the_call_names_its_subject_as_the_test_can(subject, arguments):
    def run(shots, turn):
        return attempt(shots, bool(shots), subject.format(turn), names={"queue": f"t{turn}"})

    search = searched(run([shot("slow-write", ordinal=2)], 1), lambda rerun: run(rerun.shots, 2))
    assert explanation(search)[-1] == f'    kafka.inject("Produce", {arguments}'


def test_seeds(tmp_path):
    def seeds(text, *words):
        return seeds_of(SimpleNamespace(invocation_params=SimpleNamespace(args=words, dir=tmp_path)), text)

    (tmp_path / "tests").mkdir()
    assert seeds("1-3, 2,9") == ["1", "2", "3", "9"]
    for text in ("2027-01-01", "4711-1", "feature/x", "tests"):
        assert seeds(text) == [text]
    for path in ("tests", "tests/test_a.py", "test_a.py::test_it[1,2]", "."):
        with pytest.raises(pytest.UsageError, match="needs a seed, but got the path"):
            seeds(path, "--kafka-chaos", path)
    with pytest.raises(pytest.UsageError, match="at most 1,000 seeds"):
        seeds("1-99999999999")


@pytest.mark.parametrize(
    ("spare", "message"), [("duplicate", "did you mean duplicates"), ("xyz", "client:ID"), (True, "must be a string")]
)
def test_a_wrong_kind_is_refused(spare, message):
    with pytest.raises(pytest.UsageError, match=message):
        Choice().amended(spare=spare)


def test_a_report_gives_each_piece_of_advice_once():
    plan = {"first": [shot("rebalance")], "second": [shot("handover", ordinal=1), shot("rejected-commit")]}
    attempts = session(plan, lambda name, _: name == "second")
    guilty = SimpleNamespace(first=attempts[-1], smallest=attempts, verdict=Verdict.GUILTY, runs=1)
    for search in (None, guilty):
        text = " ".join(" ".join(report(attempts[-1], search)).split())
        for advice in ("on_assign runs again", "use earliest", "Reading resumes", "Forget a", "catch the commit's"):
            assert text.count(advice) == 1, text
