"""``odradek delete-records``: records before an offset go, for good."""

from __future__ import annotations

import re
from functools import partial

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.replicas.reassignment_files import read_offsets
from odradek.cli.replicas.reassignments import current_replicas
from odradek.cli.terminal.output import note, rows
from odradek.client.admin.records import TO_THE_END, delete_records
from odradek.client.cures import describe, out_of_range
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import list_offsets
from odradek.client.offsets import EARLIEST, LATEST
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode

TIMEOUT_MS = 30_000


@click.command("delete-records")
@click.argument("offsets", nargs=-1, metavar="[TOPIC:PARTITION:OFFSET]...")
@bootstrap_option
@click.option(
    "--offset-json-file",
    metavar="FILE",
    help='Read the offsets from a kafka-delete-records file: {"partitions": [{"topic": "t", "partition": 0, '
    '"offset": 10}]}',
)
@click.option("--dry-run", is_flag=True, help="Show what would be deleted, without deleting it.")
def command(offsets: tuple[str, ...], bootstrap_server: str, offset_json_file: str | None, dry_run: bool) -> None:
    """Delete the records before an offset in each given partition. The offset -1 deletes all records."""
    if bool(offsets) == (offset_json_file is not None):
        raise CommandError("specify either TOPIC:PARTITION:OFFSET or --offset-json-file", exit_code=2)
    wanted = read_offsets(offset_json_file) if offset_json_file is not None else _parsed(offsets)
    with cluster(bootstrap_server) as client:
        current_replicas(client, wanted)  # names those that do not exist, before anything goes
        if dry_run:
            _show(client, wanted)
            return
        results = [delete_before(client, tp, offset) for tp, offset in sorted(wanted.items())]
    done = [[*tp, mark] for tp, mark, error in results if not error]
    if done:
        rows(["TOPIC", "PARTITION", "LOW-WATERMARK"], done)
    failed = [f"{tp}: {error}" for tp, _, error in results if error]
    if failed:
        raise CommandError("; ".join(failed))


def _parsed(items: tuple[str, ...]) -> dict[TopicPartition, int]:
    found: dict[TopicPartition, int] = {}
    for text in items:
        match = re.fullmatch(r"([^:]+):(\d+):(\d+|-1)", text)
        if match is None:
            raise CommandError(f"{text!r} is not TOPIC:PARTITION:OFFSET", exit_code=2)
        tp = TopicPartition(match[1], int(match[2]))
        if tp in found:
            raise CommandError(f"{tp} is specified twice", exit_code=2)
        found[tp] = int(match[3])
    return found


def _show(client: ClusterClient, wanted: dict[TopicPartition, int]) -> None:
    first, end = (list_offsets(client, wanted, mark) for mark in (EARLIEST, LATEST))
    found: list[list[object]] = []
    for tp, offset in sorted(wanted.items()):
        if tp not in first or tp not in end:
            raise CommandError(f"no leader is available for {tp}; check `odradek cluster health`")
        until = end[tp] if offset == TO_THE_END else offset
        if until > end[tp]:
            raise CommandError(
                f"cannot delete before offset {until}: {tp} ends at offset {end[tp]}; use -1 to delete all records"
            )
        found.append([*tp, first[tp], max(until, first[tp])])
    rows(["TOPIC", "PARTITION", "FIRST-OFFSET", "NEW-FIRST-OFFSET"], found)
    note("Nothing was deleted.")


def delete_before(client: ClusterClient, tp: TopicPartition, offset: int) -> tuple[TopicPartition, int, str | None]:
    """The partition, its first offset afterwards, and what went wrong."""
    call = partial(client.call_leader, *tp, timeout_ms=TIMEOUT_MS + 5_000)
    result = delete_records(call, {tp: offset}, TIMEOUT_MS)[tp]
    error = describe(result.error_code, None) if result.error_code else None
    if result.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
        error = _valid_range(client, tp, offset) or error
    return tp, result.low_watermark, error


def _valid_range(client: ClusterClient, tp: TopicPartition, offset: int) -> str | None:
    """The error with the partition's range; None if the range cannot be read or has grown to include the offset."""
    try:
        first, end = (list_offsets(client, [tp], mark) for mark in (EARLIEST, LATEST))
    except (CommandError, ApiError, OSError):  # the results of the other partitions must still be shown
        return None
    if tp not in first or tp not in end or first[tp] <= offset <= end[tp]:
        return None
    return out_of_range(offset, first[tp], end[tp])
