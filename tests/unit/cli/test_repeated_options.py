"""No command drops a value of an option that selects objects."""

import importlib

import click
import pytest

from odradek.cli.main import odradek
from odradek.spark_jobs.jobs import JOBS
from odradek.spark_jobs.jobs.command import JobGroup
from tests.support.commands import run


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (
            "spark archive here --topics a --topics b",
            "--topics can be given only once; separate the values",
        ),
        ("configs set --topic a --topic=b retention.ms=1", "--topic can be given only once; run the command once"),
        ("consume t -p 0 -ep1", "--partition can be given only once"),
        ("consume t -g a --group b", "--group can be given only once"),
        ("get-offsets --partitions 0 --partitions 1", "--partitions can be given only once"),
        ("transactions fence --prefix a --prefix b", "--prefix can be given only once"),
        ("dev faults add Fetch --topic a --topic b", "--topic can be given only once"),
        ("acls add --pattern prefixed --topic a --pattern literal --topic b", "--pattern can be given only once"),
    ],
)
def test_a_second_value_is_refused(line, message):
    done = run(*line.split(), "--help")
    assert (done.code, done.out, done.err.startswith(f"odradek: {message}")) == (2, "", True), done
    assert f"; see `odradek {line.split()[0]}" in done.err


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("consume t --max 1 --max 2", "maximum", 2),
        ("consume t -p 1 -p 1", "partition", 1),
        ("consume t -p 1 --key-separator -p -f -p2", "partition", 1),
        ("consume -p 1 -- -p 2", "topics", ("-p", "2")),
        ("topics create t -p 1 -p 2", "partitions", 2),
        ("acls list --topic a --topic b", "topics", ("a", "b")),
    ],
)
def test_other_repetitions_work(line, name, value, monkeypatch):
    command, words, seen = odradek, line.split(), {}
    while isinstance(command, click.Group):
        command = command.get_command(click.Context(command), words.pop(0))
    monkeypatch.setattr(command, "callback", seen.update)
    assert run(*line.split(), environment={"ODRADEK_BOOTSTRAP_SERVERS": "127.0.0.1:1"}).code == 0
    assert seen[name] == value


@pytest.mark.parametrize("job", JOBS)
def test_a_job_has_the_rule_however_it_is_started(job):
    main = importlib.import_module(f"odradek.spark_jobs.jobs.{job.replace('-', '_')}").main
    for option in {"--topic", "--topics"} & {name for each in main.params if not each.multiple for name in each.opts}:
        for command, words in ((main, []), (JobGroup(), [job])):
            with pytest.raises(click.UsageError, match="only once"):
                command.make_context("job", [*words, option, "a", option, "b"])
