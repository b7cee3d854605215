"""The location of a backup, and the other options that the subcommands of `odradek backup` share."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import click
from rich.filesize import decimal

from odradek.cli.connection.client import F
from odradek.cli.remote.stores import opened, store_settings
from odradek.cli.schemas.registry_options import admin_of, chosen_registry, registry_options
from odradek.cli.terminal.output import is_for_people
from odradek.client.errors import CommandError
from odradek.copying.backup.catalog import CATALOG, Catalog, read_catalog
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.remote.store.interface import NotFound, Store, StoreError
from odradek.log.remote.store.opening import SETTING
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RegistryAdmin

_TRANSFERS = 8


def location_options(function: F) -> F:
    file = click.Path(exists=True, dir_okay=False, path_type=Path)
    help_text = f"Properties file with the options of an S3 store, such as {SETTING}.region."
    return click.argument("location")(click.option("--store-config", type=file, help=help_text)(function))


def schema_options(function: F) -> F:
    without = click.option("--no-schemas", is_flag=True, help="Leave out the schema registry.")
    return registry_options(function, "The cluster's schema registry.", without, metavar="URL", contexts=False)


def run_option(help_text: str) -> Callable[[F], F]:
    return click.option("--run", "number", type=click.IntRange(1), metavar="NUMBER", help=help_text)


@contextmanager
def opened_location(
    location: str, store_config: Path | None, *, creates: bool = False
) -> Iterator[tuple[Store, Executor]]:
    """The store, and threads for its transfers. Failures inside the block become a CommandError."""
    if not location:
        raise CommandError("LOCATION must not be empty", exit_code=2)
    if "://" not in location:
        folder = Path(location).absolute()
        try:
            if creates and not folder.is_dir():
                folder.mkdir(exist_ok=True)  # without its parents, which may be a disk that is not mounted
                with suppress(PermissionError):  # a parent that may be written, but not read
                    fsync_directory(folder.parent)
        except FileNotFoundError:
            raise CommandError(f"cannot create the folder {location}: its parent must exist") from None
        except OSError as error:
            raise CommandError(f"cannot create the folder {location}: {error.strerror}") from None
        location = folder.as_uri()
    with opened(store_settings(location, store_config)) as store:
        transfers = ThreadPoolExecutor(_TRANSFERS, "backup-transfer")
        try:
            yield store, transfers
        except (StoreError, RegistryError) as error:
            raise CommandError(str(error)) from None
        finally:
            transfers.shutdown(cancel_futures=True)


def registry_for(needed_by: str) -> RegistryAdmin:
    return admin_of(chosen_registry(f"without --no-schemas, {needed_by}"))


def catalog_of(store: Store) -> Catalog:
    try:
        return read_catalog(store)[0]
    except NotFound:
        raise CommandError(f"{store} holds no backup: it has no {CATALOG}") from None


def shown_size(size: int) -> object:
    return decimal(size) if is_for_people() else size
