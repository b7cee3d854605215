"""Gives the processes of these tests a temporary folder and a state folder of their own, and under Wine the rules."""

import os
import tempfile
from pathlib import Path

import pytest
from support import IS_WINE


@pytest.fixture(scope="session", autouse=True)
def temporary(tmp_path_factory):
    """The folder of temporary files. Its name is like that of many users."""
    folder = tmp_path_factory.mktemp("Zoë A")
    with pytest.MonkeyPatch.context() as patch:
        for name in ("TMPDIR", "TEMP", "TMP"):
            patch.setenv(name, str(folder))
        patch.setattr(tempfile, "tempdir", None)
        patch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
        if IS_WINE:
            patch.setenv("PYTHONPATH", str(Path(__file__).with_name("rules")), prepend=os.pathsep)
        yield folder
