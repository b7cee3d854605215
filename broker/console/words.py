"""The protocol's errors in words for the reader of a page."""

from __future__ import annotations

import re
from http import HTTPStatus

from odradek.broker.console.access import Problem
from odradek.client.times import parse_duration
from odradek.network.protocol.errors import ErrorCode

_DENIED = {
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: "topic",
    ErrorCode.GROUP_AUTHORIZATION_FAILED: "group",
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "cluster",
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "transactional id",
}
_TEXTS = {
    **{code: f"You are not authorized to do this: it needs an ACL on the {what}." for code, what in _DENIED.items()},
    ErrorCode.NON_EMPTY_GROUP: "The group has members: stop its consumers before you delete it.",
    ErrorCode.UNKNOWN_MEMBER_ID: "A consumer has joined the group: stop it first.",
    ErrorCode.GROUP_ID_NOT_FOUND: "There is no such group.",
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: "There is no such transactional id.",
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "There is no such topic or partition.",
    ErrorCode.LEADER_NOT_AVAILABLE: "The partition has no leader.",
    ErrorCode.COORDINATOR_NOT_AVAILABLE: "The coordinator is not available. Check that all brokers are online.",
    ErrorCode.OFFSET_OUT_OF_RANGE: "The offset is outside the partition's range.",
}
_RESOURCE = re.compile(r"^Invalid config value for resource ConfigResource\(.*?\): ")
_INVALID = re.compile(r"Invalid value (?P<value>.*) for configuration (?P<key>\S+): (?P<reason>.*?)\.?", re.DOTALL)
_NEEDS = {
    "Not a number of type DOUBLE": "a number",
    "Not a number of type INT": f"a whole number up to {2**31 - 1}",
    "Not a number of type (?:LONG|SHORT)": "a whole number",
    "Expected value to be either (.*)": r"\1",
    "Value must be (.*)": r"\1",
    "String must be one of.*?: (.*)": r"one of \1",
}
_UNITS = {"ms": " It counts milliseconds.", "bytes": " It counts bytes."}


def told(code: int, message: str | None = None) -> str:
    """A sentence and the error's name. A message of one word is only the name of what was asked for."""
    error = ErrorCode.of(code)
    text = _TEXTS.get(error) or (_reworded(message) if message and " " in message else error.message)
    return f"{text} ({error.name})"


def problem_of(code: int, message: str | None = None) -> Problem:
    """What a page is told of an error."""
    error = ErrorCode.of(code)
    return Problem(HTTPStatus.FORBIDDEN if error in _DENIED else HTTPStatus.CONFLICT, error.name, told(code, message))


def _reworded(message: str) -> str:
    """Reword a broker's refusal of a config for the page.

    Brokers refuse a configuration in the words of Kafka's Java code, which clients expect.
    """
    message = _RESOURCE.sub("", message)
    if unknown := re.fullmatch(r"Unknown topic config name: (.*)", message):
        return f"Topics have no setting named {unknown[1]}."
    invalid = _INVALID.fullmatch(message)
    if invalid is None:
        return message
    key, value, reason = invalid.group("key", "value", "reason")
    for pattern, needed in _NEEDS.items():
        if found := re.fullmatch(pattern, reason):
            return f'{key} must be {found.expand(needed)}, not "{value}".{_unit(key, value)}'
    return f'{key} cannot be "{value}". {reason}.'


def _unit(key: str, value: str) -> str:
    unit = key.rpartition(".")[2]
    if unit == "ms" and (milliseconds := parse_duration(value.replace(" ", "").lower())) is not None:
        return f" It counts milliseconds: for {value}, enter {milliseconds}."
    return _UNITS.get(unit, "")
