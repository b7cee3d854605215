"""Deletes dynamic broker configs directly in ZooKeeper, for a broker that does not start because of them."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from odradek.broker.admin.configs import BROKER_RESOURCE
from odradek.cli.admin.config_entities import Entity, Part
from odradek.cli.connection.zookeeper_session import FAILURES, connected
from odradek.cli.terminal.output import line, say
from odradek.client.errors import CommandError
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes.configs import without_conflict
from odradek.controller.zk.znodes.machines import processes_beside


def delete_stored(
    entity: Entity,
    keys: Sequence[str],
    *,
    connect: str | None,
    directory: Path | None,
    config_file: Path | None,
    dry_run: bool,
) -> None:
    """Delete the keys and notify the running brokers. No value is shown: any may be a secret. Raises CommandError."""
    if (connect is None) == (directory is None):
        raise CommandError("specify either --zookeeper or --zookeeper-dir", exit_code=2)
    if entity.kind.resource != BROKER_RESOURCE or not entity.is_one:
        raise CommandError("only broker configs can be deleted in ZooKeeper: specify --broker or --broker-defaults", 2)
    if entity.name and not entity.name.isdecimal():
        raise CommandError(f"a broker id is a number, not {entity.name!r}", exit_code=2)
    try:
        with connected(connect, directory, config_file) as (zk, _):
            names = map(str, processes_beside(zk, int(entity.name or ""))) if entity.is_machine else [entity.name]
            for name in names:
                _delete(zk, Entity((Part(entity.kind, name),)), keys, dry_run=dry_run)
    except FAILURES as error:
        raise CommandError(f"cannot change {entity} in ZooKeeper: {error}") from None


def _delete(zk: ZkClient, entity: Entity, keys: Sequence[str], *, dry_run: bool) -> None:
    path = f"brokers/{entity.name or '<default>'}"

    def attempt() -> tuple[dict[str, str], bool]:
        stored, version = zk.versioned_config(path)
        kept = {key: value for key, value in stored.items() if key not in keys}
        if is_changed := kept != stored and not dry_run:
            zk.change_config(path, kept, version, needs_controller=False)
        return stored, is_changed

    stored, is_changed = without_conflict(attempt)
    for key in keys:
        text = f"- {key}" if key in stored else f"  {key} is not set"
        say(text, entity=str(entity), key=key, was_set=key in stored, applied=not dry_run)
    line(f"Changed {entity}." if is_changed else f"Nothing was changed in {entity}.")
