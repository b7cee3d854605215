"""Opens the store that a command's options name."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path

from odradek.cli.terminal.config_texts import properties
from odradek.client.errors import CommandError
from odradek.log.files.properties_text import parse_properties
from odradek.log.remote.store.interface import Store, StoreError
from odradek.log.remote.store.opening import PATIENCE_MS, SETTING, open_store, options_in
from odradek.network.config_providers import is_provider_key, resolve


def store_settings(url: str | None, file: Path | None) -> dict[str, str]:
    """The store's keys in a properties file, which may be a broker's, with `url` on top. Raises CommandError.

    The options keep their placeholders, so that a long command can read temporary keys again.
    """
    found = {} if file is None else properties(file)
    wanted = {key: text for key, text in found.items() if _is_of_store(key) or is_provider_key(key)}
    try:
        settings = wanted | {key: text for key, text in resolve(wanted, parse_properties).items() if key == SETTING}
    except ValueError as error:
        raise CommandError(f"{file}: {error}", exit_code=2) from None
    return settings if url is None else {**settings, SETTING: url}


def target_settings(url: str | None, file: Path | None, source_file: Path | None) -> dict[str, str]:
    """Without its own file, the target has the options of the source. A folder does not: they are those of S3."""
    is_folder = url is not None and not url.strip().lower().startswith("s3:")
    return store_settings(url, file or (None if is_folder else source_file))


def _folder_hint(url: str) -> str:
    """The URL of a folder that was given as a path, or as a relative URL."""
    path = url.removeprefix("file:").removeprefix("//")
    if url.startswith("file:///") or not os.path.isdir(path):
        return ""
    return f"; this folder is {Path(path).resolve().as_uri()}"


def _is_of_store(key: str) -> bool:
    return key == SETTING or key.startswith(f"{SETTING}.")


@contextlib.contextmanager
def opened(settings: Mapping[str, str]) -> Iterator[Store]:
    """A store; its failures inside the block become a CommandError."""
    if SETTING not in settings:
        raise CommandError(f"specify the store's URL with --store, or as {SETTING} in --store-config", exit_code=2)
    read = partial(resolve, {key: text for key, text in settings.items() if key != SETTING}, parse_properties)
    try:
        store = open_store(settings[SETTING], options_in(read()), reread=read, patience_ms=PATIENCE_MS)
    except ValueError as error:
        raise CommandError(f"{error}{_folder_hint(settings[SETTING])}", exit_code=2) from None
    with contextlib.closing(store):
        try:
            yield store
        except StoreError as error:
            raise CommandError(f"the remote store failed: {error}") from None
