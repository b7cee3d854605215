"""Sizes of the command line."""

import click
import pytest

from odradek.cli.main import odradek
from odradek.cli.terminal.option_types import Bytes, Days
from odradek.client.admin.configs import config_value
from odradek.client.sizes import parse_size


@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("1000", 1000),
        ("7B", 7),
        ("50MB", 50_000_000),
        ("1.5 kB", 1500),
        ("64MiB", 2**26),
        ("64m", 2**26),
        ("1Gi", 2**30),
    ],
)
def test_sizes(text, size):
    assert parse_size(text) == Bytes(1).convert(text, None, None) == size


@pytest.mark.parametrize("text", ["", "MB", "-1k", "1.5", "1,5MB", "50Mbit", "1iB", "٣k", "9" * 5000])
def test_what_is_no_size(text):
    assert parse_size(text) is None
    with pytest.raises(click.BadParameter):
        Bytes(1).convert(text, None, None)


@pytest.mark.parametrize(
    ("key", "text", "value"),
    [
        ("retention.bytes", "50GB", "50000000000"),
        ("retention.bytes", "-1", "-1"),
        ("retention.ms", "1m", "60000"),
        ("segment.bytes", "1m", "1048576"),
        ("compression.type", "1m", "1m"),
    ],
)
def test_configs_take_the_units_of_their_keys(key, text, value):
    assert config_value(key, text) == value


def options_of(command, context):
    yield from command.params
    for name in command.list_commands(context) if isinstance(command, click.Group) else ():
        yield from options_of(command.get_command(context, name), context)


def test_every_option_for_bytes_or_days_takes_units():
    options = list(options_of(odradek, click.Context(odradek)))
    for endings, kind in ((("-bytes", "-size", "-throttle"), Bytes), (("-days",), Days)):
        named = [each for each in options if each.opts[0].endswith(endings)]
        assert named
        assert [each.opts[0] for each in named if not isinstance(each.type, kind)] == []
