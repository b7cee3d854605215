"""What pytest's report says about a test that has failed under chaos."""

from __future__ import annotations

import re
import textwrap
from collections import Counter
from typing import Final

from odradek.dev.faults.kinds import FAMILIES
from odradek.pytest_plugin.chaos.attempts import Attempt, Fired
from odradek.pytest_plugin.chaos.search import Search, Verdict, hits_of
from odradek.reporting.plurals import counted

_WIDTH: Final = 116
_MAX_EARLIER: Final = 10
"""A report gives the faults of so many earlier tests in full, and counts the others."""
_IMPORT: Final = "from odradek.pytest_plugin import inject"
_SELECTORS: Final = {each.name: each.selector for each in FAMILIES}
_FINDINGS: Final = {
    Verdict.WITHOUT_FAULTS: "The test also fails without faults, so chaos is not the cause.",
    Verdict.FAILS_ALONE: "By itself, the test also fails without faults. The reruns with earlier tests did not finish.",
    Verdict.PASSES_ALONE: "By itself, the test did not fail again. The reruns with earlier tests did not finish.",
    Verdict.NOT_REPEATABLE: "The failure is not repeatable: a rerun with the same faults did not fail in this way.",
    Verdict.NOT_RERUN: "The test cannot be rerun: it did not finish, or failed in another way without faults.",
    Verdict.UNFINISHED: "The search ended at Ctrl-C, kafka_chaos_explain_runs or kafka_chaos_explain_seconds.",
}


def report(attempt: Attempt, search: Search | None) -> list[str]:
    if search is not None:
        return explanation(search)
    doubts = [f"The faults may not be the cause: the test {attempt.doubt.value}."] if attempt.doubt else []
    return [*doubts, *_listing([*attempt.related(), attempt])]


def _listing(attempts: list[Attempt]) -> list[str]:
    """List the faults of the last test, which has failed, and then those of the tests before it."""
    earlier = [each for each in reversed(attempts[:-1]) if each.fired]
    advised: set[str] = set()
    lines = _events(attempts[-1].fired, advised)
    if not earlier:
        return lines or ["No fault fired during this test, or earlier on its cluster."]
    lines = lines or ["This test got no fault of its own, but an earlier one can have lasting effects."]
    for each in earlier[:_MAX_EARLIER]:
        lines += [f"Earlier on the same cluster, during {each.name}:", *_events(each.fired, advised)]
    if rest := earlier[_MAX_EARLIER:]:
        kinds = f"Before that, during {counted(len(rest), 'test')}: {tally(rest)}."
        lines += textwrap.wrap(kinds, _WIDTH, break_on_hyphens=False)
    return lines


def tally(attempts: list[Attempt]) -> str:
    kinds = Counter(each.shot.kind.name for each in hits_of(attempts))
    return ", ".join(f"{name} ({count})" for name, count in kinds.most_common())


def _events(fired: list[Fired], advised: set[str]) -> list[str]:
    """List the events in their order, each with what a correct application does, without the `advised` sentences."""
    events = Counter((each.event.format(each.subject), each.advice) for each in fired)
    lines = []
    for (event, advice), count in events.items():
        shown = event if event.isprintable() else ascii(event)
        lines.append(f"- {shown}" + (f" ({count} times)" if count > 1 else ""))
        new = [sentence for sentence in re.split(r"(?<=\.) ", advice) if sentence not in advised]
        lines += textwrap.wrap(" ".join(new), _WIDTH, initial_indent="  ", subsequent_indent="  ")
        advised.update(new)
    return lines


def explanation(search: Search) -> list[str]:
    first, smallest = search.first, search.smallest
    if search.verdict in (Verdict.WITHOUT_FAULTS, Verdict.FAILS_ALONE):
        return [_FINDINGS[search.verdict]]
    if search.verdict is not Verdict.GUILTY:
        is_narrowed = search.verdict is Verdict.UNFINISHED and smallest != [first]
        return [_FINDINGS[search.verdict], *_listing(smallest if is_narrowed else [*first.related(), first])]
    firsts = {each.name: each for each in (*first.history(), first)}
    count, total = len(hits_of(smallest)), len(hits_of([firsts[each.name] for each in smallest]))
    guilty = "This fault alone makes" if count == 1 else f"These {count} faults together make"
    lines = [f"{guilty} the test fail ({total} fired, {counted(search.runs, 'rerun')}):"]
    advised: set[str] = set()
    for rerun in (each for each in smallest if each.fired):
        original, fired = firsts[rerun.name], rerun.fired
        lines += [] if original is first else [f"Earlier on the same cluster, during {rerun.name}:"]
        lines += _events([each._replace(subject=_subject_in(original, each)) for each in fired], advised)
        lines.append(f"To test this without chaos, begin {'the' if original is first else 'that'} test with:")
        lines += [] if rerun.argument else [f"    {_IMPORT}"]
        lines += [f"    {_call(original, rerun, each, fired[:index])}" for index, each in enumerate(fired)]
    return lines


def cause(attempt: Attempt, search: Search | None) -> str:
    """The words under which the summary counts a failure."""
    if search is not None:
        causes = sorted({each.cause for rerun in search.smallest for each in rerun.fired})
        return ", and ".join(causes) if search.verdict is Verdict.GUILTY else search.verdict.value
    if attempt.doubt is not None:
        return attempt.doubt.value
    match sorted({each.cause for test in (*attempt.related(), attempt) for each in test.fired}):
        case []:
            return "no fault fired"
        case _ if not attempt.fired:
            return "faults fired during earlier tests"
        case [only]:
            return f"{only} (the only suspect)"
        case _:
            return "several faults fired"


def _subject_in(attempt: Attempt, fired: Fired) -> str:
    """The name that the subject of a rerun's fault had in another attempt."""
    return next((each.subject for each in attempt.fired if each.place[:2] == fired.place[:2]), fired.subject)


def _call(original: Attempt, rerun: Attempt, fired: Fired, earlier: list[Fired]) -> str:
    """The call of `inject` for a fault. A rule does not count the requests that an earlier rule hits."""
    shot, rule, selector = fired.shot, fired.shot.kind.rule, _SELECTORS[fired.shot.family]
    values = {name: getattr(rule, name) for name in ("error", "delay", "disconnect", "applied", "event")}
    values["after"] = shot.ordinal - sum(each.place[:2] == fired.place[:2] for each in earlier)
    if rerun.spares_clients and selector != "client_id":
        values["client_id"] = fired.client_id
    words, remark = [f"{name}={_literal(value)}" for name, value in values.items() if value], ""
    if (subject := _expression(original, rerun, fired)) is None:
        remark = f"  # add {selector}=... if the test has several"
        if any(hasattr(each, "worker_id") for each in original.reports):
            remark = f"  # add {selector}=..., because pytest-xdist's workers may share the cluster"
    elif selector != "client_id" or fired.client_id:
        words.insert(0, f"{selector}={subject}")
    function = f"{rerun.argument}.inject" if rerun.argument else "inject"
    return f"{function}({', '.join([_literal(fired.api), *words])}){remark}"


def _expression(original: Attempt, rerun: Attempt, fired: Fired) -> str | None:
    """The subject as code for the test. None if its name differs between runs, and no argument of the test has it."""
    subject, first = fired.subject, _subject_in(original, fired)
    for name, value in rerun.names.items():
        before, found, after = subject.partition(value)
        is_derived = found and first == before + original.names.get(name, "") + after
        if subject == value or (is_derived and first != subject):
            return " + ".join(filter(None, [before and _literal(before), name, after and _literal(after)]))
    return _literal(subject) if subject == first else None


def _literal(value: object) -> str:
    return re.sub(r"""^'([^"]*)'$""", r'"\1"', repr(value))
