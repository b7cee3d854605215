"""Turns chaos on in every cluster while a test's body runs, and attaches what happened to the test's reports."""

from __future__ import annotations

import contextlib
import functools
import inspect
import os
import unittest
from collections import Counter
from collections.abc import Generator, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from odradek.cluster import Cluster
from odradek.cluster.started import Ask
from odradek.errors import ClusterError
from odradek.pytest_plugin.chaos import clusters
from odradek.pytest_plugin.chaos.attempts import FACTS, Plan
from odradek.pytest_plugin.chaos.settings import Choice

NAME = pytest.StashKey[str]()
"""In a planned session, an item keeps here the id that it has in the user's own process."""
_CHOICE = pytest.StashKey[Choice]()
_BODY: pytest.StashKey[_Body] = pytest.StashKey()


class _Body:
    """The chaos of one test. `outcomes` has one for each cluster that it has reached in each try."""

    def __init__(self, **run: object) -> None:
        self._run = run
        self.outcomes: list[dict[str, Any]] = []

    def running(self) -> contextlib.AbstractContextManager[None]:
        return clusters.visiting(self._visit)

    @contextlib.contextmanager
    def _visit(self, cluster: Cluster, ask: Ask) -> Iterator[None]:
        with contextlib.suppress(ClusterError):  # a cluster that has failed says so to the test
            ask("begin_chaos", **self._run)
        try:
            yield
        finally:
            with contextlib.suppress(ClusterError):
                self.outcomes.append(ask("end_chaos") | {"cluster": str(cluster.directory)})


class Bodies:
    """A plugin. A test gets the same faults whichever others run: those of the seed, unless `plan` has its own."""

    def __init__(self, seed: str, choice: Choice, plan: Plan) -> None:
        self._seed, self._choice, self._plan = seed, choice, plan
        self._collected: Counter[Path] = Counter()
        self._positions_in_file: dict[int, int] = {}
        self._positions: dict[int, int] = {}
        """Both are keyed by `id`, because the hash of an item changes when a plugin renames it."""

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        self._positions_in_file[id(item)] = self._collected[item.path]
        self._collected[item.path] += 1

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._positions = {id(item): index for index, item in enumerate(session.items)}

    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        try:
            item.stash[_CHOICE] = self._choice.for_test(item)
        except pytest.UsageError as error:
            raise pytest.fail.Exception(f"{item.name}: {error}", pytrace=False) from None

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, None, None]:
        name = item.stash.get(NAME, item.nodeid)
        choice = item.stash[_CHOICE]._asdict() | {"shots": self._plan.get(name)}
        body = item.stash.setdefault(_BODY, _Body(seed=self._seed, test=name, choice=choice))
        is_unittest = isinstance(getattr(item, "instance", None), unittest.TestCase)
        with _around_method(item, body) if is_unittest else body.running():
            yield

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
        report = (yield).get_result()
        facts: dict[str, object] = {"name": item.stash.get(NAME, item.nodeid), "seed": self._seed}
        if report.failed:
            facts["symptom"] = _symptom(item, call)
        if report.when == "setup":
            facts |= self._facts_of_setup(item)
        elif report.when == "call" and _BODY in item.stash:
            facts |= _facts_of_body(item) | {"has_run": not report.skipped}
        setattr(report, FACTS, facts)

    def _facts_of_setup(self, item: pytest.Item) -> dict[str, object]:
        file = os.path.relpath(item.path, item.config.invocation_params.dir)
        return {
            "address": "::".join([file, *_parent_of(item).split("::")[1:], item.name]),
            "slot": slot_of(item),
            "position": self._positions.get(id(item), 0),
            "position_in_file": self._positions_in_file.get(id(item), 0),
            "running": [str(each.directory) for each in clusters.running()],
        }


def slot_of(item: pytest.Item) -> str:
    """Name a test by its function and the indices of its parameters, whose ids may be random."""
    indices = getattr(getattr(item, "callspec", None), "indices", {})
    return f"{_parent_of(item)}::{getattr(item, 'originalname', item.name)}{sorted(indices.items())}"


def _parent_of(item: pytest.Item) -> str:
    return item.parent.nodeid if item.parent else ""


def _facts_of_body(item: pytest.Item) -> dict[str, object]:
    outcomes, choice = list(item.stash[_BODY].outcomes), item.stash[_CHOICE]
    subjects = [each["subject"] for outcome in outcomes for each in outcome["fired"]]
    own = inspect.signature(item.function).parameters if isinstance(item, pytest.Function) else {}.keys()
    arguments = {name: value for name, value in getattr(item, "funcargs", {}).items() if name in own}
    texts = {name: value for name, value in arguments.items() if type(value) is str}
    return {
        "outcomes": outcomes,
        "argument": _cluster_in(arguments, {each["cluster"] for each in outcomes if each["fired"]}),
        "names": {name: text for name, text in texts.items() if text and any(text in each for each in subjects)},
        "is_spared": choice.is_empty,
        "spares_clients": bool(choice.spared_clients),
    }


@contextlib.contextmanager
def _around_method(item: Any, body: _Body) -> Iterator[None]:
    """Apply chaos around the test method of a unittest case.

    unittest runs `setUp`, `tearDown` and the cleanups within pytest's call, so only the method gets chaos.
    """
    case, method = item.instance, item.obj

    def plain(*arguments: object, **keywords: object) -> object:
        __tracebackhide__ = True
        with body.running():
            return method(*arguments, **keywords)

    async def awaited(*arguments: object, **keywords: object) -> object:
        __tracebackhide__ = True
        with body.running():
            return await method(*arguments, **keywords)

    wrapper = functools.update_wrapper(awaited if inspect.iscoroutinefunction(method) else plain, method)
    item.obj = vars(case)[item.name] = wrapper
    try:
        yield
    finally:
        item.obj = method
        vars(case).pop(item.name, None)


def _symptom(item: pytest.Item, call: pytest.CallInfo[None]) -> str:
    """The type of the exception, and the line of an assertion. Others, such as timeouts, strike at varying lines."""
    if call.excinfo is None:
        return call.when
    lines = [each.lineno for each in call.excinfo.traceback if each.path == item.path]
    return f"{call.when} {call.excinfo.typename} {lines[-1:] if call.excinfo.errisinstance(AssertionError) else ''}"


def _cluster_in(arguments: Mapping[str, Any], hit: set[str]) -> str:
    """Return the expression for the argument that is, or is the container of, the only cluster that was hit."""
    for name, value in arguments.items():
        with contextlib.suppress(ClusterError, RuntimeError):  # it is not running
            if any(each.__module__ == "odradek.testing" for each in type(value).__mro__):
                name, value = f"{name}.cluster", getattr(value, "cluster", None)
            if issubclass(type(value), Cluster) and hit == {str(value.directory)}:
                return name
    return ""
