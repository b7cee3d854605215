"""The public interface, as the code and the documentation have it now.

`make generate` adds new entries to `public_interface.txt`. It removes none: delete the line of an entry that
you withdraw, and give the upgrade step in the changelog. Routes are added by hand.
"""

import pkgutil
import re
from importlib.util import find_spec
from pathlib import Path

import click

from odradek.broker.config.group_config import GROUP_KEYS
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.client_metrics import CLIENT_METRICS_KEYS
from odradek.broker.config.keys.topic import TOPIC_KEYS
from odradek.cli.main import odradek
from odradek.spark_jobs.options.table import TABLE
from odradek.spark_jobs.options.table.rows import Taken
from tests.site import public_names
from tests.support import metrics_page
from tests.support.house import PACKAGES

LIST = Path(__file__).with_name("public_interface.txt")

_CONFIGS = {"broker": BROKER_KEYS, "topic": TOPIC_KEYS, "group": GROUP_KEYS, "client-metrics": CLIENT_METRICS_KEYS}


def listed(kind=""):
    """The entries of one kind, without that word; all entries by default."""
    lines = LIST.read_text().splitlines()
    return {line.removeprefix(kind) for line in lines if line.startswith(kind) and not line.startswith("#")}


def current():
    """Every entry that can be found without running a broker."""
    found = set(_commands(odradek, "odradek"))
    found |= {f"config {resource} {key}" for resource, keys in _CONFIGS.items() for key in keys}
    found |= {f"spark-option {each.name}" for each in TABLE if each.taken is not Taken.REFUSED}
    # tests/contract/test_metrics.py compares this page with a running broker.
    mbeans = metrics_page.PAGE.read_text().removesuffix(metrics_page.further_section())
    rows = re.findall(r"^\| `[^|]*` \| (`.*)", mbeans, re.MULTILINE)
    found |= {f"metric {name}" for row in rows for name in re.findall(r"`(\w+)`", row)}
    found |= {f"metric {name}" for name in dashboard_series()}
    found |= {f"import {name}" for name in public_names.imports() if pkgutil.resolve_name(name) is not None}
    found |= {f"member {name}.{member}" for name in public_names.WITH_MEMBERS for member in _members(name)}
    found |= {f"module {name}" for name in public_names.PROGRAMS if find_spec(name)}
    return found


def _members(name):
    """Those that the class, or a base of ours, defines."""
    ours = [each for each in pkgutil.resolve_name(name).__mro__ if each.__module__.startswith("odradek")]
    members = {member for each in ours for member in getattr(each, "__members__", vars(each))}
    return {member for member in members if not member.startswith("_")}


def dashboard_series():
    """The further series of docs/reference/metrics.md; tests/contract/test_dashboards.py scrapes each."""
    return set(re.findall(r"^\| `((?:kafka|odradek)_\w+)` \|", metrics_page.further_section(), re.MULTILINE))


def documented_imports(text):
    """`module:name` of what the examples of a page import from Odradek."""
    lines = re.findall(rf"^ *from ((?:{'|'.join(PACKAGES)})\b[\w.]*) import ([\w, ]+)", text, re.MULTILINE)
    return {f"{module}:{name}" for module, names in lines for name in re.findall(r"\w+", names)}


def _commands(command, path):
    yield f"command {path}"
    for parameter in command.params:
        if isinstance(parameter, click.Option):
            yield from (f"flag {path} {flag}" for flag in (*parameter.opts, *parameter.secondary_opts))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from _commands(command.get_command(context, name), f"{path} {name}")


if __name__ == "__main__":
    comments = [line for line in LIST.read_text().splitlines() if line.startswith("#")]
    LIST.write_text("\n".join([*comments, *sorted(listed() | current()), ""]))
