"""``odradek remote``: verify and repair the store of tiered topics, and restore topics from it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click
from rich.filesize import decimal

from odradek.cli.connection.client import F, bootstrap_option, cluster
from odradek.cli.remote import recovery, verification
from odradek.cli.remote.stores import opened, store_settings, target_settings
from odradek.cli.remote.verification import ARCHIVED, DAMAGED, MISSING, UNLISTED, Report
from odradek.cli.terminal.config_texts import key_value
from odradek.cli.terminal.option_types import Seconds
from odradek.cli.terminal.output import is_for_people, item, note, output_option, rows, warn
from odradek.cli.terminal.progress import ByteProgress
from odradek.client.admin.configs import config_value
from odradek.client.admin.topics import BROKER_DEFAULT
from odradek.client.errors import CommandError
from odradek.log.remote.intent import TIERED
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.layout import PRESENCE, Place, clusters, id_text
from odradek.log.remote.store.opening import SETTING
from odradek.platform.chance import SystemChance
from odradek.remote_restore.displaced import Displaced
from odradek.remote_restore.restoring import Order, restore_topic
from odradek.remote_restore.sources import Source
from odradek.remote_restore.target import Target
from odradek.reporting.plurals import counted

_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.group("remote")
def command() -> None:
    """Verify and repair the store of tiered topics, and restore topics from it."""


def _store_options(function: F) -> F:
    function = click.option("--cluster-id", metavar="ID", help="Use only this cluster's part of the store.")(function)
    function = click.option(
        "--store-config",
        type=_FILE,
        help=f"Properties file with {SETTING} and its options, such as a broker's server.properties.",
    )(function)
    url_help = "The store: s3://BUCKET/PREFIX or file:///PATH. Overrides the file."
    return click.option("--store", "url", metavar="URL", help=url_help)(function)


@command.command("verify")
@click.argument("topics", nargs=-1, metavar="[TOPIC]...")
@_store_options
@click.option("--strict", is_flag=True, help="Also fail if there are objects that no manifest lists.")
@output_option
def verify(
    topics: tuple[str, ...], url: str | None, store_config: Path | None, cluster_id: str | None, strict: bool
) -> None:
    """Read every object that the manifests list, and verify its checksums. Default: all topics.

    It changes nothing, needs no broker, and may run while brokers upload and delete. The exit code is 1 if an object
    is missing, damaged or archived. Unlisted objects are normal while an upload or a deletion is in progress.
    """
    seen: set[str] = set()
    totals: Counter[str] = Counter()
    with opened(store_settings(url, store_config)) as store:
        for each in verification.clusters_in(store) if cluster_id is None else [cluster_id]:
            for report in verification.verify(store, each, topics):
                _show(report)
                seen.add(report.place.topic)
                totals.update(finding.kind for finding in report.findings)
                totals["intact"] += report.objects
    if absent := [name for name in topics if name not in seen]:
        raise CommandError(f"the store {store} has no manifest of {', '.join(absent)}")
    if not seen:
        chosen = "" if cluster_id is None else f" of cluster {cluster_id}"
        raise CommandError(f"the store {store} has no manifests{chosen}; check the URL, or wait for the first upload")
    summary = ", ".join(f"{totals[kind]} {kind}" for kind in ("intact", MISSING, DAMAGED, UNLISTED))
    summary += f", {totals[ARCHIVED]} {ARCHIVED}" if totals[ARCHIVED] else ""
    if totals[MISSING] or totals[DAMAGED] or totals[ARCHIVED] or (strict and totals[UNLISTED]):
        raise CommandError(f"the verification failed; objects: {summary}")
    note(f"Objects: {summary}.")


def _show(report: Report) -> None:
    place, manifest = report.place, report.manifest
    topic_id = id_text(place.topic_id)
    held = "no readable manifest" if manifest is None else "no segments"
    if manifest is not None and manifest.segments:
        offsets = f"offsets {manifest.log_start_offset} to {manifest.end_offset - 1}"
        held = f"{offsets} in {counted(len(manifest.segments), 'segment')}, {decimal(manifest.size)}"
    name = place if place.topic else f"partition {place.partition} of an unknown topic"
    lines = [f"{name} (cluster {place.cluster_id}, topic id {topic_id}): {held}"]
    lines += [f"\t{kind}: {key}" + (f" ({detail})" if detail else "") for kind, key, detail in report.findings]
    facts = {
        "cluster_id": place.cluster_id,
        "topic": place.topic or None,
        "topic_id": topic_id,
        "partition": place.partition,
        "first_offset": manifest and manifest.log_start_offset,
        "end_offset": manifest and manifest.end_offset,
        "segments": manifest and len(manifest.segments),
        "size": manifest and manifest.size,
        "findings": [each._asdict() for each in report.findings],
    }
    item("\n".join(lines), facts)


def _partition_options(function: F) -> F:
    function = click.option(
        "--partition", "-p", "partitions", type=click.IntRange(0), multiple=True, help="Only this one. Repeatable."
    )(function)
    function = click.option("--topic-id", metavar="ID", help="Select the topic by its id.")(function)
    return _store_options(function)


@contextmanager
def _selected(options: Mapping[str, Any]) -> Iterator[tuple[Store, list[Place]]]:
    chosen = (options[name] for name in ("topic", "cluster_id", "topic_id", "partitions"))
    with opened(store_settings(options["url"], options["store_config"])) as store:
        yield store, recovery.find_places(store, *chosen)


@command.command("rebuild")
@click.argument("topic")
@_partition_options
@click.option("--allow-gaps", is_flag=True, help="Give up the offsets that no intact segment has. Readers skip them.")
@click.option("--dry-run", is_flag=True, help="Show the result, without changing anything.")
@output_option
def rebuild(allow_gaps: bool, dry_run: bool, **options: Any) -> None:
    """Rewrite the manifests of TOPIC from its segments, where they are lost, damaged or outdated.

    It downloads the segments that the present manifest lacks, deletes nothing, and may run beside the brokers.
    """
    with _selected(options) as (store, places):
        recovery.rebuild(store, places, allow_gaps, dry_run)


@command.command("accept")
@click.argument("topic", required=False)
@_partition_options
@click.option("--force", is_flag=True, help="Do not ask for confirmation.")
def accept(force: bool, **options: Any) -> None:
    """Let a cluster delete again, after a copy of it has used the store, or ZooKeeper has gone back.

    Stop the copy first. With TOPIC, it also shows and accepts how the topic's settings differ from the last ones that
    the store has seen. Correct its configs first.
    """
    if options["topic"] is None:
        if options["topic_id"] or options["partitions"]:
            raise CommandError("--topic-id and --partition need a TOPIC", exit_code=2)
        with opened(store_settings(options["url"], options["store_config"])) as store:
            chosen = [options["cluster_id"]] if options["cluster_id"] else clusters(store, f"{PRESENCE}/")
            if not recovery.accept_sole_use(store, chosen, force):
                note("No cluster has met a copy of itself in this store. To accept a topic's settings, name the topic.")
        return
    with _selected(options) as (store, places):
        recovery.accept_sole_use(store, [places[0].cluster_id], force)
        recovery.accept(store, places, force)


@command.command("displace")
@click.argument("topic")
@_partition_options
@click.option("--force", is_flag=True, help="Do not ask for confirmation.")
def displace(force: bool, **options: Any) -> None:
    """Let the leader of a partition replace the uploaded records that differ from its own. Requires --partition.

    Their segments stay for retention.ms, and at least 7 days. Stop any other cluster that writes to the store first.
    It applies only to the difference that a leader has recorded, and fails if there is none.
    """
    if not options["partitions"]:
        raise CommandError("name the partition with --partition", exit_code=2)
    with _selected(options) as (store, places):
        recovery.displace(store, places, force)


@command.command("restore")
@click.argument("topic")
@_store_options
@click.option("--topic-id", metavar="ID", help="Select the topic, if the store holds several of this name.")
@click.option("--as", "new_name", metavar="NAME", help="Name of the new topic. Default: TOPIC.")
@click.option("--to-store", metavar="URL", help="The store of the target cluster. Default: the same store.")
@click.option(
    "--to-store-config", type=_FILE, help="Properties file for the target cluster's store. Default: --store-config."
)
@click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(1, 32767),
    help="Replicas of each partition. Default: the broker's default.replication.factor.",
)
@click.option(
    "--config", "-c", "configs", multiple=True, metavar="KEY=VALUE", help="Override a topic config. Repeatable."
)
@click.option("--displaced", is_flag=True, help="Restore the uploaded records that an unclean election has dropped.")
@click.option(
    "--displaced-by",
    type=click.IntRange(0),
    metavar="EPOCH",
    help="Like --displaced, for the election that began this leader epoch.",
)
@click.option(
    "--displaced-from",
    type=click.IntRange(0),
    metavar="OFFSET",
    help="Like --displaced, for the records that begin at this offset.",
)
@click.option(
    "--allow-gaps", is_flag=True, help="Restore what is left of missing or damaged objects, and list the lost offsets."
)
@click.option(
    "--timeout",
    type=Seconds(1),
    default=300,
    show_default=True,
    help="How long to wait for the brokers after the copy.",
)
@click.option("--dry-run", is_flag=True, help="Read all records and show what would be restored. Changes nothing.")
@bootstrap_option
def restore(topic: str, bootstrap_server: str, **options: Any) -> None:
    """Copy the uploaded records of TOPIC into a new tiered topic, with the same offsets, timestamps and configs.

    The source is not changed. Transactions that are open at the end of the uploads are aborted. The result states for
    each partition what was not uploaded. Run an interrupted restore again to continue it.

    Without --allow-gaps, the exit code is 0 only if every uploaded record has been restored.
    """
    given = {key: config_value(key, text) for key, text in map(key_value, options["configs"])}
    if TIERED in given:
        raise CommandError(f"--config cannot set {TIERED}: a restored topic is tiered", exit_code=2)
    settings = to_settings = store_settings(options["url"], options["store_config"])
    if has_own_store := bool(options["to_store"] or options["to_store_config"]):
        to_settings = target_settings(options["to_store"], options["to_store_config"], options["store_config"])
    displaced = Displaced(options["displaced_by"], options["displaced_from"])
    order = Order(
        topic=topic,
        cluster_id=options["cluster_id"],
        topic_id=options["topic_id"],
        displaced=displaced if options["displaced"] or displaced != Displaced() else None,
        allows_gaps=options["allow_gaps"],
        configs=given,
        replication_factor=options["replication_factor"] or BROKER_DEFAULT,
        to_url=to_settings[SETTING],
        names_to_store=has_own_store,
        is_dry_run=options["dry_run"],
    )
    with opened(settings) as store, opened(to_settings) as to_store, cluster(bootstrap_server) as client:
        target = Target(client, options["new_name"] or topic, options["timeout"] * 1000)
        source, first_offsets = restore_topic(order, store, to_store, target, SystemChance(), ByteProgress, warn)
    _report(source, first_offsets, order.displaced is not None)
    if order.is_dry_run:
        note("Nothing was changed.")
    else:
        note(f"Restored topic {target.name}{' with gaps' if any(each.gaps for each in source.partitions) else ''}.")


def _report(source: Source, first_offsets: list[int], is_displaced: bool) -> None:
    found = []
    for each, first in zip(source.partitions, first_offsets, strict=True):
        manifest = each.manifest
        lost: list[object] = [None, None]
        if each.as_of_ms is not None and not is_displaced:
            as_of = datetime.fromtimestamp(each.as_of_ms // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
            lost = [max(manifest.high_watermark - manifest.end_offset, 0), as_of]
        aborted = len(each.open_transactions)
        for fault in each.faults:
            warn(f"{each.place}: {fault}")
        gaps = each.merged_gaps
        listed = (",".join(map(str, gaps)) or None) if is_for_people() else [gap._asdict() for gap in gaps]
        found.append([each.place.partition, first, manifest.end_offset, aborted, each.restored_end, *lost, listed])
    rows(["PARTITION", "FIRST-OFFSET", "UPLOADED-END", "ABORTED", "END-OFFSET", "NOT-UPLOADED", "AS-OF", "GAPS"], found)
    note("Offsets from UPLOADED-END on are not in the store. NOT-UPLOADED counts those that existed at AS-OF.")
