"""A topic without a replication factor follows the brokers that are missing, return or arrive."""

import pytest

from tests.simulation.real.lost_data import play_script
from tests.simulation.real.new_topics import SCRIPTS


@pytest.mark.parametrize("name", SCRIPTS)
def test_script(name, tmp_path):
    play_script(SCRIPTS[name], 0, tmp_path)
