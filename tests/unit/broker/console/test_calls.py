"""Blocking calls beside the HTTP server's event loop."""

import asyncio
import threading
from functools import partial

import pytest

from odradek.broker.console import calls as module
from odradek.broker.console.access import Problem
from odradek.timer.worker import Workers


@pytest.fixture
def calls():
    made = module.Calls(Workers())
    yield made
    made.close()


def test_a_call_returns_or_raises_in_its_request(calls):
    assert asyncio.run(calls.run(partial(int, "7"))) == 7
    with pytest.raises(ValueError, match="seven"):
        asyncio.run(calls.run(partial(int, "seven")))


def test_too_many_calls_are_refused_and_those_of_an_ended_loop_finish_quietly(calls, caplog):
    release, finished = threading.Event(), threading.Semaphore(0)

    def blocked():
        release.wait()
        finished.release()

    async def crowd():
        tasks = [asyncio.create_task(calls.run(blocked)) for _ in range(module.MAX_WAITING)]
        await asyncio.sleep(0)
        with pytest.raises(Problem, match="Too many"):
            await calls.run(int)
        return tasks

    try:
        assert all(task.cancelled() for task in asyncio.run(crowd()))
    finally:
        release.set()
    assert all(finished.acquire(timeout=30) for _ in range(module.MAX_WAITING))
    assert asyncio.run(calls.run(int)) == 0
    calls.close()
    assert caplog.records == []
