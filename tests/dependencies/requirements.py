"""The requirements that pyproject.toml declares."""

from __future__ import annotations

import tomllib

from packaging.requirements import Requirement

from tests.support.paths import ROOT

_DECLARED = tomllib.loads((ROOT / "pyproject.toml").read_text())
PROJECT = _DECLARED["project"]
DEPENDENCIES = _DECLARED["tool"]["hatch"]["metadata"]["hooks"]["custom"]["dependencies"]


def runtime_requirements() -> list[Requirement]:
    """The base requirements and those of every extra except `test`."""
    extras = [line for name, lines in PROJECT["optional-dependencies"].items() if name != "test" for line in lines]
    return [Requirement(line) for line in DEPENDENCIES + extras]


def lowest(requirement: Requirement) -> Requirement:
    """The requirement pinned to its lower bound. Raises ValueError unless it has exactly one."""
    bounds = [each.version for each in requirement.specifier if each.operator == ">="]
    if len(bounds) != 1:
        raise ValueError(f"pyproject.toml: {requirement} needs exactly one lower bound (>=)")
    pinned = Requirement(str(requirement))
    pinned.specifier &= f"=={bounds[0]}"
    return pinned
