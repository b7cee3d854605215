"""The command lines that run tests again: that of a new session, and the one that a report prints."""

from __future__ import annotations

import argparse
import itertools
import os
import re
import shlex
import sys
from collections.abc import Collection
from pathlib import Path
from typing import Final

import pytest

from odradek.pytest_plugin.chaos.attempts import Attempt
from odradek.pytest_plugin.chaos.settings import EVERY_KIND, seeds_in

_OMITTED_FLAGS: Final = """
    -q --quiet -v --verbose -s -l -x --exitfirst --lf --last-failed --ff --failed-first --nf --new-first --sw --stepwise
    --sw-skip --stepwise-skip --cache-clear --kafka-chaos-explain --random-order --json-report --store-durations
"""
_OMITTED_OPTIONS: Final = """
    --kafka-chaos -r --tb --show-capture --color --durations --maxfail --basetemp -n --numprocesses --dist --junit-xml
    --junitxml --html --report-log --alluredir --cov --cov-report --cov-fail-under --splits --group --randomly-seed
    --random-order-seed --random-order-bucket
"""
"""A printed command leaves out how the user's run has reported, ordered and distributed its tests."""
_KEPT_LETTERS: Final = "ckmopW"
"""These options take a value, and may be joined to omitted flags, as in `-vk NAME`."""
_JOINED_FLAGS: Final = rf"-[^-{_KEPT_LETTERS}]\w+"
_UUID: Final = re.compile(r"[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}")
_MAX_NAMED: Final = 5
"""For more tests of one file, a command names the file, if that runs the same tests."""
_MAX_ADDRESSES: Final = 40
"""For more tests and files, a command has the paths that the user gave."""


def of_session(config: pytest.Config, directory: Path, max_workers: int) -> list[str]:
    """The later of two options wins, which keeps the new process from the files of this one."""
    given, options = list(map(str, config.invocation_params.args)), vars(config.option)
    own = [f"--kafka-chaos-plan={directory}", f"--basetemp={directory / 't'}", "--kafka-data-dir=", "--maxfail=0"]
    by_option = {
        "continue_on_collection_errors": "--continue-on-collection-errors",
        "cacheclear": f"--override-ini=cache_dir={directory / 'cache'}",
        "last_failed_no_failures": "--last-failed-no-failures=all",
        "xmlpath": "--junit-xml=",
        "log_file": f"--log-file={os.devnull}",
        "no_cov": "--no-cov",
        "report_log": "--report-log=",
        "allure_report_dir": "--alluredir=",
        "htmlpath": "--html=",
        "json_report_file": f"--json-report-file={os.devnull}",
        "loadscopereorder": "--no-loadscope-reorder",
        "randomly_seed": f"--randomly-seed={options.get('randomly_seed')}",
    }
    own += [word for option, word in by_option.items() if option in options]
    own += [f"-p{each}" for each in config.invocation_params.plugins or () if isinstance(each, str)]
    if workers := options.get("numprocesses"):
        own.append(f"--numprocesses={min(workers, max_workers)}")
    flags = [*(f"-W{each}" for each in sys.warnoptions), *["-O"] * sys.flags.optimize, *["-Xdev"] * sys.flags.dev_mode]
    # `python -m pytest` puts the working directory on the path, and the command `pytest` does not.
    flags += [] if {"", str(config.invocation_params.dir)} & set(sys.path) else ["-P"]
    end = given.index("--") if "--" in given else len(given)
    return [sys.executable, *flags, "-m", "pytest", *given[:end], *own, *given[end:]]


def to_repeat(config: pytest.Config, tests: list[Attempt], renamed: Collection[str]) -> str:
    """Return the command that runs these tests of one process in their order, under the same faults.

    The ids of the `renamed` tests differ between processes. They decide the faults, so such a test needs every seed.
    """
    options, seed = vars(config.option), tests[-1].seed
    changing = [each for each in tests if each.name in renamed or _UUID.search(each.name.partition("[")[2])]
    if changing:
        seed = EVERY_KIND if seed in seeds_in(EVERY_KIND) else f"{seed},{EVERY_KIND}"
    words = ["pytest", f"--kafka-chaos={seed}", *_typed_options(config)]
    if options.get("dist") == "loadgroup":  # it adds the group to a test's id
        words += ["-n1", "--dist=loadgroup"]
    elif options.get("numprocesses") and len(tests) > 1:
        words.append("-n0")
    is_listed = len(addresses := _addresses(tests, changing)) <= _MAX_ADDRESSES
    if "randomly_seed" in options:
        words += [f"--randomly-seed={options['randomly_seed']}", *["--randomly-dont-reorganize"] * is_listed]
    if options.get("random_order_enabled") and len(tests) > 1:
        shuffle = f"--random-order-seed={options['random_order_seed'].removeprefix('default:')}"
        words.append("--random-order-bucket=none" if is_listed else shuffle)
    return shlex.join([*words, *(addresses if is_listed else options["file_or_dir"])])


def _typed_options(config: pytest.Config) -> list[str]:
    """Return the user's options on which a test may depend, such as `-c` and those of a `conftest.py`."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False)
    parser.add_argument(*_OMITTED_FLAGS.split(), action="store_true")
    parser.add_argument(*_OMITTED_OPTIONS.split(), nargs="?")
    for letter in _KEPT_LETTERS:
        parser.add_argument(f"-{letter}", action="append", default=[])
    given = list(itertools.takewhile(lambda each: each != "--", map(str, config.invocation_params.args)))
    try:
        known, words = parser.parse_known_args(given)
    except argparse.ArgumentError:  # a plugin's own letter is joined to a flag
        known, words = parser.parse_known_args([each for each in given if not re.fullmatch(_JOINED_FLAGS, each)])
    for path in config.option.file_or_dir:
        if places := [index for index, each in enumerate(words) if each == path]:
            # After an option, the same word may be that option's value.
            del words[min(places, key=lambda index: index > 0 and words[index - 1].startswith("-"))]
    kept = [(f"-{key}", each) for key in _KEPT_LETTERS for each in vars(known)[key] if each != "no:cacheprovider"]
    return [*words, *itertools.chain(*kept)]


def _addresses(tests: list[Attempt], changing: list[Attempt]) -> list[str]:
    found, wanted = [], set(tests)
    for file, group in itertools.groupby([*tests[-1].history(), tests[-1]], lambda each: each.address.split("::")[0]):
        ran = list(group)
        named = [each for each in ran if each in wanted]
        if len(named) > _MAX_NAMED and [each.position_in_file for each in ran] == list(range(len(ran))):
            found.append(file)
        else:
            found += [re.sub(r"(::\w+)\[.*", r"\1", one.address) if one in changing else one.address for one in named]
    return list(dict.fromkeys(found))
