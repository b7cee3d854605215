"""Generated logs give the same files and state as with the release that handled each record as an object."""

import os
import subprocess
import sys

import pytest

from tests.support import histories
from tests.support.releases import SEALED_RELEASE, source_of


@pytest.mark.long
def test_recovery_cleaner_and_loaders_agree_with_that_release(tmp_path):
    def digests(**environment):
        command = [sys.executable, "-P", histories.__file__, tmp_path / "logs", "0", "40"]
        return subprocess.check_output(command, env={**os.environ, **environment}, text=True).splitlines()

    expected = digests(PYTHONPATH=str(source_of(SEALED_RELEASE, tmp_path / "release")))
    assert len(expected) == 40 * 8
    assert digests() == expected
    assert digests(ODRADEK_NO_EXTENSIONS="1") == expected
