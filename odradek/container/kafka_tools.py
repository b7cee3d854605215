"""Runs one of Kafka's shell tools as a command of `odradek`.

Each tool's function has the behaviour that renaming its flags cannot give, such as the console consumer's format.

In a broker's container, `localhost:9092` may be a listener for the host, through which the container cannot reach
the other brokers. The tools then use the inter-broker listener instead, if both are PLAINTEXT.
"""

from __future__ import annotations

import contextlib
import os
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any, BinaryIO

import click

from odradek.cli.admin.groups import all_names
from odradek.cli.connection.client import TOPIC_PATIENCE_MS, cluster, command_settings
from odradek.cli.connection.client_settings import OPTIONS_OF_TOOL
from odradek.cli.connection.local_broker import reachable
from odradek.cli.connection.presence import no_topics
from odradek.cli.main import errors_reported, odradek
from odradek.cli.records import consume
from odradek.cli.records.consuming.formats import Fields
from odradek.cli.records.consuming.printer import Printer
from odradek.cli.records.consuming.subscription import Subscription
from odradek.cli.records.lines import Part
from odradek.cli.terminal.output import note
from odradek.client.admin.topics import partition_count
from odradek.client.errors import CommandError
from odradek.container.kafka_tool_flags import TOOLS, Line, usage
from odradek.log.records.batch import LOG_APPEND_TIME
from odradek.log.records.record import Header
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.version import VERSION
from odradek.timer.polling import wait_until

_PATIENCE_MS = 60_000
"""How long Kafka's tools wait for a broker. Init services rely on it."""
_CREATION_MS = 5_000
_FAILED = 1
_USAGE = 2
_PACKAGE = "org.apache.kafka.common.serialization."
_STRING = f"{_PACKAGE}StringDeserializer"
_INTEGER_BYTES = {f"{_PACKAGE}{name}Deserializer": size for name, size in (("Short", 2), ("Integer", 4), ("Long", 8))}
_FORMATTERS = ("", "kafka.tools.DefaultMessageFormatter", "org.apache.kafka.tools.consumer.DefaultMessageFormatter")


def run(name: str, arguments: Sequence[str]) -> int:
    """Returns the exit code, which is 1 for a wrong command line too."""
    tool = TOOLS[name]
    try:
        with errors_reported():
            line = Line(tool, arguments)
            if "help" in line.given:
                click.echo(usage(name, tool))
            elif "version" in line.given:
                click.echo(f"{VERSION} (Odradek)")
            else:
                _FUNCTIONS[tool.command](line)
    except SystemExit as ended:
        return _FAILED if ended.code == _USAGE else int(ended.code or 0)
    return 0


@contextlib.contextmanager
def _parsed(line: Line, *more: str) -> Iterator[click.Context]:
    """The context of our command, whose options are checked before anything waits for a broker."""
    words = [*line.words(), f"--bootstrap-server={reachable(line.value(line.one_of('bootstrap-server')))}"]
    words += [f"--command-config={each}" for each in line.given.get("command-config", ())]
    context = click.Context(odradek, info_name="odradek")
    context.meta[OPTIONS_OF_TOOL] = line.tool.settings
    while isinstance(group := context.command, click.Group):
        name, command, words = group.resolve_command(context, words)
        assert command is not None
        if isinstance(command, click.Group):
            context = click.Context(command, context, name)
        else:
            try:
                context = command.make_context(name, [*words, *more], context)
            except click.BadParameter as error:
                error.param_hint = line.typed_as(error.param.opts if error.param else ()) or error.param_hint
                raise
    with context:
        yield context


@contextlib.contextmanager
def _connected(context: click.Context) -> Iterator[ClusterClient]:
    """A client, once the cluster has started."""
    with cluster(context.params["bootstrap_server"]) as client:
        limit_ms = command_settings().times().get("api_timeout_ms", _PATIENCE_MS)
        wait_until(lambda: bool(client.metadata([], limit_ms).brokers), client.clock, limit_ms, interval_ms=200)
        yield client


def _invoke(context: click.Context, **changed: object) -> None:
    context.params.update(changed)
    context.command.invoke(context)


def _pattern(text: str) -> re.Pattern[str]:
    """Compile a tool's pattern of topic names.

    Commas separate alternatives. Unlike in Kafka, a plain name is literal, so `a.b` does not delete `a-b`.
    """
    parts = text.replace(" ", "").strip("\"'").split(",")
    try:
        return re.compile("|".join(re.escape(each) if re.fullmatch(r"[\w.-]+", each) else each for each in parts))
    except (re.error, OverflowError) as error:
        raise CommandError(f"{text!r} is not a regular expression: {error}") from None


def _topics(line: Line) -> None:
    action, topic = line.one_of(*line.tool.actions), line.value("topic")
    named = [] if action in ("list", "describe") else ["--", line.value(line.one_of("topic"))]
    with _parsed(line, *named) as context:
        with _connected(context) as client:
            names = [topic] if action == "create" else _matching(client, line, topic if named else topic or ".*")
        if action == "list":
            click.echo("".join(f"{name}\n" for name in names), nl=False)
        elif not names:
            if (topic or named) and "if-exists" not in line.given:
                raise CommandError(no_topics([topic]))
        elif action in ("create", "alter"):
            for name in names:
                _invoke(context, topic=name)
        else:
            _invoke(context, topics=tuple(names))


def _matching(client: ClusterClient, line: Line, text: str) -> list[str]:
    """Return the topics that match a pattern.

    Unlike in Kafka, only its own name alters or deletes an internal topic.
    """
    pattern = _pattern(text)

    def is_spared(name: str) -> bool:
        return "exclude-internal" in line.given or (name != text and bool(line.given.keys() & {"alter", "delete"}))

    def matches() -> list[str]:
        topics = client.metadata().topics
        names = sorted(filter(pattern.fullmatch, topics))
        return [name for name in names if not (topics[name].internal and is_spared(name))]

    if line.value("topic") and line.given.keys().isdisjoint(("list", "if-exists")):
        wait_until(lambda: bool(matches()), client.clock, TOPIC_PATIENCE_MS, interval_ms=200)
    return matches()


def _produce(line: Line) -> None:
    more = ["--key-separator=" + line.properties.get("key.separator", "\t")] if line.is_true("parse.key") else []
    more += [f"--null-marker={line.properties['null.marker']}"] if "null.marker" in line.properties else []
    with _parsed(line, *more, "--", line.value(line.one_of("topic"))) as context, _connected(context):
        if sys.stdin.isatty():
            note("Type one record on each line, and end with Ctrl-D.")
        _invoke(context)


def _consume(line: Line) -> None:
    topic = (
        line.value("topic") if line.one_of("topic", "include") == "topic" else _pattern(line.value("include")).pattern
    )
    offset = line.value("offset", "latest").lower()
    if "offset" in line.given:
        line.one_of("partition")
        line.one_of("offset", "from-beginning")
    start = {"earliest": ["--from-beginning"], "latest": []}.get(offset, [f"--offset={offset}"])
    # As in Kafka, -1 messages and any negative timeout mean no limit.
    maximum, timeout_ms = line.number("max-messages", -1), line.number("timeout-ms", -1)
    timeout = [f"--timeout-ms={max(timeout_ms, 1)}"] if timeout_ms >= 0 else []
    with _parsed(line, *start, *timeout, "--", topic) as context:
        options: dict[str, Any] = context.params | {"maximum": None if maximum == -1 else max(maximum, 0)}
        if options["group"] is None:
            options["group_protocol"] = None
        if "partition" in line.given and "from-beginning" not in line.given:  # auto.offset.reset does not apply
            options["from_beginning"] = offset == "earliest"
        options["read_committed"] = bool(options["read_committed"])  # Kafka's default is read_uncommitted
        consume.check_options(options)
        printer = _make_printer(line, sys.stdout.buffer, options["maximum"])
        with _connected(context) as client:
            if not options["regex"] and not _is_provided(client, topic):
                topic, options["regex"] = re.escape(topic), True  # a pattern waits for its topics
        subscription = Subscription([topic], options["partition"], is_regex=options["regex"])
        signal = consume.print_records(subscription, options["bootstrap_server"], options, printer)
    click.echo(f"Processed a total of {printer.count} messages", err=True)
    if signal is not None:
        sys.exit(128 + signal)


def _make_printer(line: Line, out: BinaryIO, maximum: int | None) -> Printer:
    """Create the printer for a console consumer's options.

    Raises CommandError for a Java class that has no counterpart.
    """
    if (formatter := line.value("formatter")) not in _FORMATTERS:
        raise CommandError(f"--formatter {formatter} is not supported in this image; use `odradek consume --format`")
    defaults = {"null.literal": "null", "key.separator": "\t", "line.separator": "\n", "headers.separator": ","}
    null, tab, end, comma = (os.fsencode(line.properties.get(name, text)) for name, text in defaults.items())
    fields = Fields(null, out.isatty())
    key, value, header = (_deserializer(line, part, fields) for part in ("key", "value", "headers"))

    def timestamp(number: int) -> bytes:
        kind = b"LogAppendTime" if printer.timestamp_type == LOG_APPEND_TIME else b"CreateTime"
        return b"NO_TIMESTAMP" if printer.timestamp_type < 0 else b"%b:%d" % (kind, number)

    def headers(pairs: Sequence[Header]) -> bytes:
        return comma.join(b"%b:%b" % (fields.text(name.encode()), header(data)) for name, data in pairs)

    names = ("timestamp", "partition", "offset", "headers", "key", "value")
    shown = [name for name in names if line.is_true(f"print.{name}", str(name == "value"))]

    def form(partition: TopicPartition) -> list[Part]:
        columns = {
            "timestamp": [Part("timestamp", convert=timestamp)],
            "partition": [Part("text", b"Partition:%d" % partition.partition)],
            "offset": [Part("text", b"Offset:"), Part("offset")],
            "headers": [Part("headers", b"NO_HEADERS", headers)],
            "key": [Part("key", key(None), key)],
            "value": [Part("value", value(None), value)],
        }
        return [part for name in shown for part in (*columns[name], Part("text", end if name == shown[-1] else tab))]

    printer = Printer(out, form, maximum)
    return printer


def _deserializer(line: Line, part: str, fields: Fields) -> Callable[[bytes | None], bytes]:
    name = line.value(f"{part}-deserializer", line.properties.get(f"{part}.deserializer", _STRING))
    if name == _STRING:
        return fields.text
    if name not in _INTEGER_BYTES:
        raise CommandError(
            f"the deserializer {name} is not supported in this image; use `odradek consume` with --schema-registry "
            "or --format '%s{hex}\\n'"
        )

    def integer(data: bytes | None) -> bytes:
        if data is None:
            return fields.null_marker
        if len(data) != _INTEGER_BYTES[name]:
            raise CommandError(f"{name.removeprefix(_PACKAGE)} needs {_INTEGER_BYTES[name]} bytes, not {len(data)}")
        return b"%d" % int.from_bytes(data, signed=True)

    return integer


def _is_provided(client: ClusterClient, topic: str) -> bool:
    """Whether the topic exists, after the brokers were asked to create it, as Kafka's consumer asks them."""
    try:
        return partition_count(client, client.clock, topic, _CREATION_MS) > 0
    except ApiError as error:
        if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise
        return False


def _groups(line: Line) -> None:
    action = line.one_of(*line.tool.actions)
    is_for_all = action != "list" and line.one_of("group", "all-groups") == "all-groups"
    if action == "list":
        filters = (("state", "--in-state"), ("type", "--type"))
        more = [f"{ours}={each.strip()}" for name, ours in filters for each in line.value(name).split(",") if each]
    elif is_for_all:
        more = {"reset-offsets": ["--all-groups"], "delete": ["GROUP"]}.get(action, [])  # the names follow below
    else:
        more = ["--", *line.given["group"]]
    with _parsed(line, *more) as context, _connected(context) as client:
        if is_for_all and action == "delete":
            context.params["groups"] = all_names(client, share=False)
        _invoke(context)


_FUNCTIONS: dict[str, Callable[[Line], None]] = {
    "topics": _topics,
    "produce": _produce,
    "consume": _consume,
    "groups": _groups,
}
