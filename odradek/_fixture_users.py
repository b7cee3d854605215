"""Ends a cached pytest fixture together with the fixtures that use it."""

from __future__ import annotations

import contextlib
from collections.abc import Generator
from typing import Any

import pytest


class FixtureUsers:
    """A plugin that follows the fixture `name` and its direct and indirect users, if they outlive a test."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._requests: dict[Any, pytest.FixtureRequest] = {}
        """By the fixture's definition, in the order of setup."""

    def finish(self) -> None:
        """Run every teardown, also after one fails. pytest sets them up again for the next test that needs them."""
        requests, self._requests = self._requests, {}
        with contextlib.ExitStack() as stack:
            for definition, request in requests.items():
                stack.callback(definition.finish, request)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: Any) -> Generator[None, None, None]:
        """pytest records only the dependencies in a fixture's signature, so `getfixturevalue` is observed too."""
        get_value = request.getfixturevalue

        def note(*names: str) -> None:
            if not {self._name, *(each.argname for each in self._requests)}.isdisjoint(names):
                self._requests.setdefault(fixturedef, request)

        def getfixturevalue(argname: str) -> Any:
            try:
                return get_value(argname)
            finally:
                note(argname)

        if request.scope != "function":
            self._requests.pop(fixturedef, None)
            request.getfixturevalue = getfixturevalue
        yield
        if request.scope != "function":
            note(fixturedef.argname, *fixturedef.argnames)
