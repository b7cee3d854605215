import os

import pytest

from hatch_build import OBJECTS
from tests.installation.environments import Environment, build, repository
from tests.support.prerequisites import require


@pytest.fixture(scope="session", autouse=True)
def _loops_are_compiled_once(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(OBJECTS, os.environ.get(OBJECTS) or str(tmp_path_factory.mktemp("objects")))
        yield


@pytest.fixture(scope="session")
def wheel(tmp_path_factory):
    return build(tmp_path_factory.mktemp("wheel"), "wheel")


@pytest.fixture(scope="session")
def sdist(tmp_path_factory):
    return build(tmp_path_factory.mktemp("sdist"), "sdist")


@pytest.fixture(scope="session")
def clone(tmp_path_factory):
    """Tests must not change it."""
    return repository(tmp_path_factory.mktemp("clone"), require("git"))


@pytest.fixture(scope="session")
def git_url(clone):
    return f"git+{clone.as_uri()}"


@pytest.fixture(scope="session")
def editable(clone):
    return f"--editable={clone}"


@pytest.fixture(
    scope="session",
    params=["wheel", *(pytest.param(name, marks=pytest.mark.system) for name in ("git_url", "editable"))],
)
def requirement(request):
    """What a user hands to pip."""
    return request.getfixturevalue(request.param)


@pytest.fixture
def environment(tmp_path):
    """Without Odradek."""
    return Environment(tmp_path / "env")


@pytest.fixture(scope="session")
def installed(requirement, tmp_path_factory):
    """An environment with Odradek, which tests must not change."""
    made = Environment(tmp_path_factory.mktemp("installed"))
    made.install(requirement)
    return made
