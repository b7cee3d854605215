"""How long and how many logins are remembered."""

import asyncio
import base64
import contextlib
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from odradek.network.socket_wrappers import AuthenticationFailed
from odradek.registry import access
from odradek.registry.errors import RestError
from odradek.timer.clock import ManualClock


class Brokers:
    """Accept `password` with the second mechanism, and count the successful logins."""

    def __init__(self):
        self.password, self.count, self.refusals = "right", 0, 0

    def connect(self, mechanism, user, password):
        if (mechanism, password) != ("second", self.password):
            self.refusals += 1
            raise AuthenticationFailed("refused")
        self.count += 1
        response = SimpleNamespace(topics=[], cluster_authorized_operations=0)
        return contextlib.nullcontext(SimpleNamespace(call_any=lambda *_, **__: response))


@pytest.fixture
def world():
    brokers, clock = Brokers(), ManualClock()
    with ThreadPoolExecutor(1) as threads, asyncio.Runner() as runner:
        logins = access.Logins(brokers.connect, ["first", "second"], clock, threads)

        async def status(credentials):
            try:
                await logins.caller("Basic " + base64.b64encode(credentials.encode()).decode())
            except RestError as error:
                return error.status
            return 200

        async def together(all_credentials):
            return await asyncio.gather(*map(status, all_credentials))

        yield SimpleNamespace(brokers=brokers, clock=clock, log_in=lambda *each: runner.run(together(each)))


def test_a_login_is_shared_until_it_expires(world):
    assert world.log_in("a:right", "a:right", "a:wrong") == [200, 200, 401]
    world.brokers.password = "new"
    world.clock.advance(access.SESSION_MS - 1)
    assert (world.log_in("a:right"), world.brokers.count) == ([200], 1)
    world.clock.advance(1)
    assert world.log_in("a:right", "a:new") == [401, 200]


def test_a_repeated_login_begins_with_the_mechanism_that_worked(world):
    for _ in range(3):
        assert world.log_in("a:right") == [200]
        world.clock.advance(access.SESSION_MS)
    assert (world.brokers.count, world.brokers.refusals) == (3, 1)


def test_only_successful_logins_displace_the_oldest(world, monkeypatch):
    monkeypatch.setattr(access, "MAX_SESSIONS", 2)
    for credentials in ("a:right", "b:right", "c:wrong", "d:wrong", "a:right"):
        world.log_in(credentials)
    assert world.brokers.count == 2
    for credentials in ("c:right", "b:right", "a:right"):
        world.log_in(credentials)
    assert world.brokers.count == 4


def test_logins_beyond_the_limit_are_refused_at_once(world):
    statuses = world.log_in(*(f"user{n}:wrong" for n in range(access.MAX_PENDING + 3)))
    assert sorted(statuses) == [401] * access.MAX_PENDING + [429] * 3
