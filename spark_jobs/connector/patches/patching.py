"""How a function of PySpark is wrapped, so that a build with other private names loses only that patch."""

from __future__ import annotations

import contextlib
import functools
import inspect
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from odradek.spark_jobs.options.checks import OptionError

logger = logging.getLogger("spark_jobs.connector.patches.patching")


@dataclass
class Call:
    """One call of a wrapped function."""

    function: Callable[..., Any]
    arguments: list[Any]
    keywords: dict[str, Any]
    result: Any = None
    """Set when the function has returned."""

    def argument(self, name: str) -> Any:
        """Return an argument that was given by position or by its name in any case, or else None."""
        given = dict(zip(_parameters(self.function), self.arguments, strict=False)) | self.keywords
        return next((value for each, value in given.items() if each.lower() == name.lower()), None)

    def extra_keywords(self) -> dict[str, Any]:
        """Return the keyword arguments that the function collects, as in `**options`."""
        return {name: value for name, value in self.keywords.items() if name not in _parameters(self.function)}


@functools.cache
def _parameters(function: Callable[..., Any]) -> list[str]:
    return list(inspect.signature(function).parameters)


class Patch:
    """One correction to PySpark. `loss` is the sentence that tells the user what changes without it."""

    def __init__(self, name: str, loss: str) -> None:
        self._name = name
        self._loss = loss
        self._has_warned = False

    @contextlib.contextmanager
    def guard(self) -> Iterator[None]:
        """Leave the block at any error but OptionError, and warn of the first."""
        try:
            yield
        except OptionError:
            raise
        except ConnectionError:
            pass  # the JVM is lost, which the program's own call reports
        except Exception as error:
            if not self._has_warned:
                self._has_warned = True
                reason = f"{type(error).__name__}: {error}".splitlines()[0]
                logger.warning('Odradek\'s patch "%s" does not fit this Spark (%s). %s', self._name, reason, self._loss)

    def wrap(self, owner: Any, name: str, around: Callable[[Call], Iterator[None]]) -> None:
        """Run a generator up to its `yield`, if any, before each call of a function, and the rest after any outcome.

        The function is called exactly once, unless the generator raises OptionError.
        """
        with self.guard():
            function = getattr(owner, name)

            @functools.wraps(function)
            def patched(*arguments: Any, **keywords: Any) -> Any:
                call = Call(function, list(arguments), keywords)
                steps = around(call)
                with self.guard():
                    next(steps, None)
                try:
                    call.result = function(*call.arguments, **call.keywords)
                    return call.result
                finally:
                    with self.guard():
                        next(steps, None)

            setattr(owner, name, patched)
