"""What `event_loop.py` assumes of asyncio."""

import pytest

from tests.unit.network.server import moving_loop


@pytest.mark.parametrize("place", moving_loop.PLACES)
def test_a_loop_moves_with_all_its_work_and_the_stuck_thread_runs_no_more(place):
    moving_loop.move_while_stuck_in(place)


def test_the_selector_may_change_readers_and_callbacks():
    moving_loop.change_readers_within_select()
