"""``odradek consume TOPIC...``: print records, alone or as a member of a consumer group."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.records.consuming.formats import Fields, Format, json_format, literal, parse_format
from odradek.cli.records.consuming.printer import Printer
from odradek.cli.records.consuming.ranges import Range
from odradek.cli.records.consuming.receipts import Receipts
from odradek.cli.records.consuming.session import MEMBERS, Session
from odradek.cli.records.consuming.share_session import ShareSession
from odradek.cli.records.consuming.subscription import Subscription
from odradek.cli.records.files import require_arrow
from odradek.cli.records.filter_options import chosen_filter, filter_options, judge
from odradek.cli.records.range_options import check_range, chosen_range, given_options, range_options
from odradek.cli.records.schema_options import Decode, decoders, decoding_options
from odradek.cli.schemas.registry_options import given as kept
from odradek.cli.terminal.option_types import Milliseconds
from odradek.cli.terminal.output import is_for_people, item_text, note, own_form, prefer, warn
from odradek.cli.terminal.signals import Interrupts
from odradek.client.errors import CommandError
from odradek.client.offsets import LATEST
from odradek.log.records.record import Record
from odradek.network.inputs.json_text import as_written
from odradek.reporting.plurals import counted
from odradek.timer.clock import SystemClock

_AFTER_SIGNAL_MS = 1_000
"""How long the command still waits for the reader of its output."""
_SET_CONFIG = "set the group config {} with `odradek configs set --group`"
_NOT_IN_SHARE_GROUPS = {
    "from_beginning": _SET_CONFIG.format("share.auto.offset.reset=earliest"),
    **{level: _SET_CONFIG.format(f"share.isolation.level={level}") for level in ("read_committed", "read_uncommitted")},
    **dict.fromkeys(("exit_at_end", "until"), "use --timeout-ms or --max"),
    "to_file": "use a consumer group",
}


@click.command("consume")
@click.argument("topics", metavar="TOPIC...", nargs=-1, required=True)
@bootstrap_option
@click.option("--regex", "-r", is_flag=True, help="Each TOPIC is a regular expression for whole topic names.")
@range_options
@click.option("--group", "-g", "-G", help="Join this consumer group, start at its offsets, and commit what is printed.")
@click.option(
    "--group-protocol", type=click.Choice(["classic", "consumer", "share"]),
    help="Join --group with the classic protocol, with the consumer protocol (KIP-848), or as a share group (KIP-932), "
    "in which printed records are accepted. Default: classic.",
)  # fmt: skip
@click.option(
    "--exit-at-end", "-e", is_flag=True,
    help="Exit after the records that exist now. The default start is then the earliest record.",
)  # fmt: skip
@click.option("--timeout-ms", type=Milliseconds(1), help="Exit when no record has arrived for this long.")
@filter_options
@click.option(
    "--format", "-f", metavar="FORMAT",
    help="Print this for each record: %t topic, %p partition, %o offset, %T timestamp, %k key, %s value, "
    "%K and %S their sizes, %h headers, \\n newline. Also %T{iso}, %s{hex} and %s{base64}.",
)  # fmt: skip
@click.option("--print-key", is_flag=True, help="Print KEY, the separator, VALUE.")
@click.option("--key-separator", default="\t", help="The separator of --print-key. Default: a tab.")
@click.option("--print-offset", is_flag=True, help="Print PARTITION:OFFSET before each record.")
@click.option("--null-marker", default="null", show_default=True, help="The text for a null key or value.")
@decoding_options
@click.option(
    "--on-decode-error", type=click.Choice(["fail", "skip", "raw"]),
    help="For a record that cannot be decoded or judged: exit, skip it, or print it undecoded. The last two warn. "
    "Default: fail.",
)  # fmt: skip
@click.option(
    "--to-file", type=click.Path(dir_okay=False, path_type=Path), metavar="FILE",
    help="Write the records that exist now as the rows of this .parquet or .csv file, which appears when it is whole.",
)  # fmt: skip
@click.option(
    "--values", type=click.Choice(["json", "text", "bytes"]),
    help="How --to-file reads values. Default: with the subject TOPIC-value if the registry has it, otherwise json.",
)  # fmt: skip
@click.option(
    "--keep-formulas", is_flag=True, help="In a CSV file, put no apostrophe before text that looks like a formula."
)
def command(topics: tuple[str, ...], bootstrap_server: str, **options: Any) -> None:
    """Print the records of the topics, one on each line, until Ctrl-C or one of the options ends it.

    By default, only new records are printed. --until implies --exit-at-end.

    The records of a partition are printed in order; those of different partitions are not. Keys and values go to a
    pipe or file unchanged, and to a terminal with control characters escaped.
    """
    check_options(options)
    if options["to_file"] is not None:
        _export(topics, bootstrap_server, options)
        return
    if options["values"] or options["keep_formulas"]:
        raise CommandError("--values and --keep-formulas need --to-file", exit_code=2)
    subscription = Subscription(topics, options["partition"], is_regex=options["regex"])
    chosen, (decode_key, decode_value) = chosen_filter(options), decoders()
    if options["on_decode_error"] is not None and not (chosen or decode_key or decode_value):
        raise CommandError("--on-decode-error needs --schema-registry or --decode, or a filter", exit_code=2)
    printer = _printer(options, subscription, decode_key, decode_value)
    number = print_records(subscription, bootstrap_server, options, printer, judge(chosen, decode_key, decode_value))
    if number is not None and number != signal.SIGINT:
        sys.exit(128 + number)
    maximum, has_end = options["maximum"], options["exit_at_end"] or options["until"] is not None
    if maximum is not None and printer.count < maximum and not has_end and not printer.pipe.is_closed():
        raise CommandError(f"received only {printer.count} of {counted(maximum, 'record')}")


def _export(topics: tuple[str, ...], bootstrap_server: str, options: dict[str, Any]) -> None:
    check_range(
        options, *(("to_file", each) for each in ("regex", "format", "print_key", "print_offset", "timeout_ms"))
    )
    if options["to_file"].suffix.lower() not in (".parquet", ".csv") or len(topics) > 1:
        raise CommandError("--to-file takes one topic, and a name that ends with .parquet or .csv", exit_code=2)
    chosen = chosen_filter(options)
    if options["on_decode_error"] == "raw" or (not chosen and kept("decode") in ("key", "both")):
        raise CommandError("a file has the keys as bytes, and the raw values only with --values bytes", exit_code=2)
    require_arrow("--to-file")
    from odradek.cli.records.files.export import export

    export(topics[0], bootstrap_server, options, judge(chosen, *decoders()) if chosen else None)


def print_records(
    subscription: Subscription,
    bootstrap_server: str,
    options: dict[str, Any],
    printer: Printer,
    accepts: Callable[[Record], bool] | None = None,
) -> int | None:
    """Returns the number of the signal that ended it, if one did. Raises CommandError."""
    clock = SystemClock()
    wanted = chosen_range(options, clock.wall_ms(), exits_at_end=options["exit_at_end"])
    printer.walker.select(wanted.first_time, wanted.last_time, accepts)
    interrupts, receipts = Interrupts(), Receipts(printer.pipe, clock)
    with interrupts.caught(), cluster(bootstrap_server) as client:
        group, protocol, timeout_ms = options["group"], options["group_protocol"], options["timeout_ms"]
        session: Session | ShareSession
        if protocol == "share":
            session = ShareSession(client, clock, subscription, receipts, interrupts, group, printer.room, timeout_ms)
        else:
            member = None if group is None else MEMBERS[protocol or "classic"](client, clock, group)
            session = Session(client, clock, subscription, wanted, receipts, warn, member, timeout_ms)
        with contextlib.closing(session), contextlib.suppress(KeyboardInterrupt):
            with contextlib.suppress(KeyboardInterrupt):
                session.start()
                if wanted == Range(LATEST, isolation_level=wanted.isolation_level) and sys.stderr.isatty():
                    note(_waiting(group, protocol))
                _print(session, printer, receipts, interrupts)
            if group is not None and not receipts.settle(_AFTER_SIGNAL_MS):
                warn(f"the last records are still in the pipe, so group {group} will deliver them again")
    if printer.failure is not None:
        raise printer.failure
    return interrupts.number


def _waiting(group: str | None, protocol: str | None) -> str:
    if protocol == "share":
        return "Waiting for the group's records; end with Ctrl-C."
    if group is not None:
        return "Reading from the group's offsets; without any, it waits at the end unless you add --from-beginning."
    return "Waiting at the end for new records; add --from-beginning for the earlier ones, or end with Ctrl-C."


def _print(session: Session | ShareSession, printer: Printer, receipts: Receipts, interrupts: Interrupts) -> None:
    for fetched in session.fetch(printer.wants_more):
        with interrupts.deferred():  # so that exactly the printed records are committed
            receipts.add(fetched.partition, fetched.first, printer.print(fetched))
        if interrupts.number is not None:
            return
        if not printer.wants_more():
            break
    session.drain(receipts)


def check_options(options: dict[str, Any]) -> None:
    check_range(options, ("format", "print_key"), ("format", "print_offset"))
    given = given_options(options) | ({"read_uncommitted"} if options["read_committed"] is False else set())
    for name, advice in _NOT_IN_SHARE_GROUPS.items():
        if options["group_protocol"] == "share" and name in given:
            raise CommandError(f"--{name.replace('_', '-')} does not apply to a share group; {advice}", exit_code=2)
    if options["format"] == "":
        raise CommandError("--format cannot be empty", exit_code=2)


def _printer(
    options: dict[str, Any], subscription: Subscription, decode_key: Decode | None, decode_value: Decode | None
) -> Printer:
    out, text, maximum = sys.stdout.buffer, options["format"], options["maximum"]
    fields = Fields(os.fsencode(options["null_marker"]), out.isatty(), decode_key, decode_value)
    undecoded = Fields(fields.null_marker, fields.is_terminal)
    if text is not None:
        prefer(click.get_current_context(), "table")
        if not is_for_people():
            raise CommandError("--format cannot be combined with --json or --output", exit_code=2)
    elif is_for_people():
        has_one_topic = len(subscription.names) == 1 and not options["regex"]
        offset = ("%p:%o\t" if has_one_topic else "%t-%p:%o\t") if options["print_offset"] else ""
        key = "%k" + literal(options["key_separator"]) if options["print_key"] else ""
        text = f"{offset}{key}%s\\n"

    def form(chosen: Fields, more: bytes = b"") -> Format:
        return json_format(chosen, subscription.partition_counts, more) if text is None else parse_format(text, chosen)

    return Printer(
        out,
        form(fields),
        maximum,
        on_error=options["on_decode_error"],
        raw=form(undecoded, b', "undecoded": true'),
        finish=_as_yaml if text is None and own_form() == "yaml" else bytes,
    )


def _as_yaml(lines: bytes) -> bytes:
    documents = (item_text(json.loads(each, parse_float=as_written)) for each in lines.splitlines())
    return "".join(documents).encode(errors="backslashreplace")
