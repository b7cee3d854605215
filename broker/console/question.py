"""A page's question: parameters of an address or of a body, read with their bounds."""

from __future__ import annotations

from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

from odradek.broker.console.access import Problem
from odradek.network.inputs.json_text import parse_json
from odradek.reporting.audit import Actor

MAX_TEXT = 1_024


class Question:
    """The parameters of a page's request.

    Each reader raises `Problem` for what is missing, of another type or out of its bounds.
    """

    def __init__(self, values: Mapping[str, Any]) -> None:
        self._values = values
        self.asker: Actor | None = None
        """Who has posted it, for the audit log."""

    @classmethod
    def of_body(cls, body: bytes) -> Question:
        """Parse a request's body, which must be a JSON object."""
        try:
            values = parse_json(body)
        except ValueError:
            values = None
        if not isinstance(values, dict):
            raise refused("the request body must be a JSON object")
        return cls(values)

    def text(self, name: str, default: str | None = None, maximum: int = MAX_TEXT) -> str:
        value = self._values.get(name, default)
        if not isinstance(value, str) or len(value) > maximum:
            raise refused(f"{name} must be a string of at most {maximum} characters")
        return value

    def number(self, name: str, default: int | None = None, low: int = 0, high: int = 2**63 - 1) -> int:
        value = self._values.get(name, default)
        if isinstance(value, str):
            try:
                value = int(value) if len(value) <= 20 else None
            except ValueError:
                value = None
        if isinstance(value, bool) or not isinstance(value, int) or not low <= value <= high:
            raise refused(f"{name} must be a number from {low} to {high}")
        return value

    def one_of(self, name: str, choices: tuple[str, ...], default: str | None = None) -> str:
        value = self._values.get(name, default)
        if value not in choices:
            raise refused(f"{name} must be one of {', '.join(choices)}")
        return str(value)

    def texts(self, name: str, maximum: int) -> list[str]:
        """A list, or its items behind each other with a line feed between."""
        value = self._values.get(name, [])
        if isinstance(value, str):
            value = value.split("\n")
        is_list = isinstance(value, list) and all(isinstance(item, str) and len(item) <= MAX_TEXT for item in value)
        if not is_list or len(value) > maximum:
            raise refused(f"{name} must be a list of at most {maximum} strings")
        return list(value)

    def objects(self, name: str, maximum: int) -> list[Question]:
        """A list of objects, empty if there is none."""
        value = self._values.get(name, [])
        if not isinstance(value, list) or len(value) > maximum or not all(isinstance(item, dict) for item in value):
            raise refused(f"{name} must be a list of at most {maximum} objects")
        return [Question(item) for item in value]

    def is_null(self, name: str) -> bool:
        """Whether a parameter is null or missing."""
        return self._values.get(name) is None

    def map(self, name: str, maximum: int) -> dict[str, Any]:
        """An object, empty if there is none."""
        value = self._values.get(name) or {}
        if not isinstance(value, dict) or len(value) > maximum:
            raise refused(f"{name} must be an object of at most {maximum} entries")
        return value


def refused(text: str) -> Problem:
    """Return the `Problem` for a question that cannot be answered as it is."""
    return Problem(HTTPStatus.BAD_REQUEST, "question", text)


def cluster_refused(text: str) -> Problem:
    """Return the `Problem` for something that the cluster refuses to do."""
    return Problem(HTTPStatus.CONFLICT, "refused", text)


def outcome_unknown(text: str) -> Problem:
    """Return the `Problem` for a change that the cluster may have made."""
    return Problem(HTTPStatus.GATEWAY_TIMEOUT, "unknown", text)
