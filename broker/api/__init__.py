"""One handler for each API of Kafka's protocol."""

from __future__ import annotations

import functools
import importlib
import pkgutil


@functools.cache
def import_handlers() -> None:
    """Import every module of this package, each of which adds itself to the handler table."""
    for module in pkgutil.iter_modules(__path__):
        importlib.import_module(f"{__name__}.{module.name}")
