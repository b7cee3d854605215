"""The page of all commands is up to date, and the parser says what it should."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator

import click
import pytest

from odradek.cli import reference_page
from odradek.cli.main import odradek
from tests.support.commands import run
from tests.support.paths import ROOT


def test_the_page_is_what_the_parser_says() -> None:
    assert (ROOT / "docs/reference/commands.md").read_text() == reference_page.page(), "run `make generate`"


def test_every_variable_is_on_the_page() -> None:
    internal = re.compile("ODRADEK_(PARENT_.*|CHART|CONTROL_TOKEN|COMPLETE)")  # between our own processes, and click's
    files = [path for folder in ("broker", "odradek", "spark_jobs") for path in (ROOT / folder).rglob("*.py")]
    read = {name for path in files for name in re.findall(r'"(ODRADEK_[A-Z_]+)"', path.read_text())}
    assert "ODRADEK_PROFILE" in read
    assert {name for name in read if not internal.fullmatch(name)} <= set(reference_page.VARIABLES)


def leaves(command: click.Command, context: click.Context) -> Iterator[tuple[str, click.Command]]:
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            inner = command.get_command(context, name)
            assert inner is not None
            yield from leaves(inner, click.Context(inner, context, info_name=name))
    if not isinstance(command, click.Group) or (command.invoke_without_command and context.parent is not None):
        yield context.command_path.removeprefix("odradek "), command


COMMANDS = dict(leaves(odradek, click.Context(odradek, info_name="odradek")))


@pytest.mark.parametrize("name", sorted(COMMANDS))
def test_every_command_and_option_says_what_it_is(name: str) -> None:
    command = COMMANDS[name]
    assert command.help
    options = [name for each in command.params if isinstance(each, click.Option) for name in each.opts]
    assert len(options) == len(set(options))
    if "--bootstrap-server" in options and not name.startswith(("spark ", "profile ")):
        assert "--profile" in options
        # Its --output names a file, as README says, and what it prints is JSON. A registry has no result to print.
        assert name in ("reassign generate", "registry") or "--json" in options


def test_the_page_names_every_command_and_its_help_every_option() -> None:
    named = set(re.findall(r"^(?:## |- `)([a-z -]+)(?:$|`: \w)", reference_page.page(), re.MULTILINE))
    for name, command in COMMANDS.items():
        if command.hidden:
            continue
        assert name in named
        shown = set(re.findall(r"-[\w.-]+", command.get_help(click.Context(command, info_name=name))))
        options = [each for each in command.params if isinstance(each, click.Option) and not each.hidden]
        assert {flag for each in options for flag in (*each.opts, *each.secondary_opts)} <= shown, name


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion(shell: str) -> None:
    script = run("completion", shell).out
    assert "_ODRADEK_COMPLETE" in script
    assert "odradek" in script


def test_a_shell_gets_commands_and_options() -> None:
    def completed(*words: str) -> list[str]:
        line = {"COMP_WORDS": " ".join(words), "COMP_CWORD": str(len(words) - 1), "_ODRADEK_COMPLETE": "bash_complete"}
        done = run(environment=line)
        return [row.split(",")[1] for row in done.out.split()]

    assert completed("odradek", "conf") == ["configs"]
    assert completed("odradek", "configs", "d") == ["delete", "describe"]
    assert "--entity-type" in completed("odradek", "configs", "describe", "--entity")
    assert completed("odradek", "topics", "list", "--output", "j") == ["json"]
    assert completed("odradek", "configs", "set", "--group", "g", "share.auto") == ["share.auto.offset.reset="]
    assert completed("odradek", "configs", "delete", "--topic", "t", "errors") == [
        "errors.deadletterqueue.group.enable"
    ]
    assert completed("odradek", "configs", "set", "share") == []


def test_zsh_and_fish_get_them_too() -> None:
    """As their scripts ask; each answer is a kind, a word and its help."""
    zsh = run(environment={"COMP_WORDS": "odradek prof", "COMP_CWORD": "1", "_ODRADEK_COMPLETE": "zsh_complete"})
    assert zsh.out.splitlines()[:2] == ["plain", "profile"]
    fish = run(environment={"COMP_WORDS": "odradek prof", "COMP_CWORD": "prof", "_ODRADEK_COMPLETE": "fish_complete"})
    assert fish.out.startswith("plain,profile\t")


def test_bash_reads_the_script() -> None:
    script = run("completion", "bash").out
    environment = {**os.environ, "BASH_ENV": ""}
    done = subprocess.run(
        ["bash", "-c", f"{script}\ncomplete -p odradek"], capture_output=True, text=True, env=environment, check=True
    )
    assert "-F _odradek_completion odradek" in done.stdout


def test_the_help_names_a_first_step_and_groups_every_command():
    context = click.Context(odradek, info_name="odradek")
    head, _, groups = odradek.get_help(context).partition("Run a cluster:\n")
    assert "`odradek dev`" in head
    names = [re.findall(r"^  ([a-z-]+) ", group, re.MULTILINE) for group in groups.split("\n\n")]
    assert max(map(len, names)) < 10
    assert sorted(name for group in names for name in group) == odradek.list_commands(context)
