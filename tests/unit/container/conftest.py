import pytest

from tests.support.container import Container


@pytest.fixture
def container(tmp_path):
    return Container(tmp_path)
