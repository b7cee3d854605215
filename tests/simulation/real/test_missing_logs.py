"""A partition that has had a log is never led by one that was created empty, and a new one starts at once."""

import pytest

from tests.simulation.real.lost_data import play_script
from tests.simulation.real.missing_logs import SCRIPTS


@pytest.mark.parametrize("name", SCRIPTS)
def test_script(name, tmp_path):
    play_script(SCRIPTS[name], 0, tmp_path)
