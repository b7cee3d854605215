"""Runs the tests of `native` under Wine, from a wheel that a Windows Python has built and installed."""

from pathlib import Path

import pytest

from tests.dependencies.requirements import lowest, runtime_requirements
from tests.support.prerequisites import require
from tests.windows.wine import Wine, windows_path

NATIVE = Path(__file__).with_name("native")

pytestmark = pytest.mark.timeout(3_000)


@pytest.fixture(scope="module")
def wine(tmp_path_factory):
    for program in ("wine", "micromamba", "git"):
        require(program)
    made = Wine(tmp_path_factory.mktemp("wine"))
    yield made
    made.stop()


@pytest.fixture(scope="module")
def python(wine):
    return wine.environment("Grüne Wiese")


def passes(wine, python, file):
    code, output = wine.run(python, "-m", "pytest", "-p", "no:cacheprovider", windows_path(NATIVE / file))
    print(output)
    return code == 0 and "SKIPPED" not in output


def test_the_wheel_needs_no_compiler(wine):
    assert wine.wheel.name.endswith("-py3-none-any.whl")


@pytest.mark.parametrize("file", sorted(each.name for each in NATIVE.glob("test_*.py")))
def test_file(wine, python, file):
    assert passes(wine, python, file)


def test_the_lowest_versions_of_what_only_windows_needs(wine):
    pins = [lowest(each) for each in runtime_requirements() if "win32" in str(each.marker)]
    assert pins
    python = wine.environment("lowest", [f"{each.name}{each.specifier}" for each in pins])
    assert passes(wine, python, "test_platform.py")
