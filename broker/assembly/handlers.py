"""Finds the handler modules: every module of `broker.api` registers itself when it is imported."""

from __future__ import annotations

import functools
import importlib
import pkgutil

from odradek.broker import api


@functools.cache
def import_handlers() -> None:
    """Import every module of `broker.api`, and with it fill the handler table."""
    for module in pkgutil.iter_modules(api.__path__):
        importlib.import_module(f"{api.__name__}.{module.name}")
