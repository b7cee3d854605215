"""A condition on a field of a JSON value, such as `customer.city = Berlin` or `items[*].count > 2`."""

from __future__ import annotations

import json
import operator
import re
from collections.abc import Callable, Iterator
from decimal import Decimal, InvalidOperation
from typing import Any

_STEP = re.compile(r'\.?(?P<name>[^\s.\[\]"=!<>~]+)|\.?\[(?:(?P<index>[0-9]+|\*)|(?P<quoted>"(?:[^"\\]|\\.)*"))\]')
_CONDITION = re.compile(r"\s*(==|=|!=|<=|>=|<|>|~)\s*(.+?)\s*", re.DOTALL)
_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
_LOOSE_NUMBER = re.compile(r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?")
_AMOUNT = re.compile(
    r"[+-]?[$€£¥₹]?\s?[+-]?(?:[0-9]+(?:[.,_' ][0-9]{3})*(?:[.,][0-9]+)?|[.,][0-9]+)\s?(?:[$€£¥₹%kM]|[A-Z]{3})?"
)
"""A number as people write it: with separators, a decimal comma or a unit."""
_ORDERS: dict[str, Callable[[Any, Any], bool]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_LITERALS = {"true": True, "false": False, "null": None}
_SYNTAX = "Write the JSON field filter as a path, optionally with =, !=, <, <=, >, >= or ~ and a value: order.id = 42"
_CONJUNCTION = re.compile(r"\s(?:and|or)\s|&&|\|\|", re.IGNORECASE)
_EVERY_ITEM = -1


class NotJson(Exception):
    """The text in which a field is looked for is not JSON."""


class _Number(str):
    """A JSON number as it was written."""

    __slots__ = ()


# An object is a tuple of its pairs, which keeps duplicate keys.
_DECODER = json.JSONDecoder(parse_int=_Number, parse_float=_Number, object_pairs_hook=tuple)


class JsonFilter:
    """Tests a field of a JSON value. Raises ValueError for a text that is not a filter."""

    def __init__(self, text: str) -> None:
        text = re.sub(r"^\$(?=[.\[])", "", text.strip())
        self._path: list[str | int] = []
        position = 0
        while step := _STEP.match(text, position):
            if step["index"]:
                self._path.append(_EVERY_ITEM if step["index"] == "*" else int(step["index"]))
            else:
                self._path.append(step["name"] or _string(step["quoted"]))
            position = step.end()
        condition = _CONDITION.fullmatch(text, position)
        if not self._path or (condition is None and position < len(text)):
            raise ValueError(_SYNTAX)
        self._operator, operand = condition.groups() if condition else ("", "")
        is_quoted = operand.startswith('"')
        if condition and not is_quoted:
            _refuse_other_syntax(condition)
        self._text = _string(operand) if is_quoted else operand
        self._number = None if is_quoted else _decimal(operand, _LOOSE_NUMBER)
        self._is_literal = not is_quoted and operand in _LITERALS
        is_text = not is_quoted and not self._is_literal and self._number is None and self._operator != "~"
        self._is_amount = is_text and bool(_AMOUNT.fullmatch(operand))
        self._orders_text = is_text and self._operator in _ORDERS
        if self._is_amount and self._orders_text:
            raise self._no_number()

    def matches(self, text: str) -> bool:
        """Whether some value at the path meets the condition.

        Raises `NotJson`, and ValueError if that value is a number, and the operand was probably meant as one.
        """
        try:
            values = [_DECODER.decode(text.removeprefix("\ufeff"))]
        except (ValueError, RecursionError):
            raise NotJson from None
        for step in self._path:
            values = [child for value in values for child in _children(value, step)]
        return any(map(self._holds, values))

    def _holds(self, value: object) -> bool:
        if not self._operator:
            return True
        if self._operator == "~":
            return isinstance(value, str) and self._text in value
        pair = self._comparable(value)
        if self._operator in _ORDERS:
            return pair is not None and not self._is_literal and _ORDERS[self._operator](*pair)
        return (pair is not None and pair[0] == pair[1]) != (self._operator == "!=")

    def _comparable(self, value: object) -> tuple[object, object] | None:
        """The value and the operand as one type; None if their types differ."""
        if self._is_literal:
            return (value, _LITERALS[self._text]) if value is None or isinstance(value, bool) else None
        if not isinstance(value, str):
            return None
        # Also a string: Protobuf's 64-bit integers and decimals are strings in JSON.
        number, is_number = _decimal(value), isinstance(value, _Number)
        if (self._is_amount and number is not None) or (self._orders_text and is_number):
            raise self._no_number()
        # Among strings, 01067 is a postcode, which 1067 does not equal.
        if self._number is not None and (is_number or _NUMBER.fullmatch(self._text) or self._operator in _ORDERS):
            number = number if _NUMBER.fullmatch(self._text) else _decimal(value, _LOOSE_NUMBER)
            return None if number is None else (number, self._number)
        return None if is_number else (value, self._text)

    def _no_number(self) -> ValueError:
        return ValueError(
            f"The JSON field filter cannot compare numbers with {self._text}. Write a number as 1234.5, without a unit "
            "or commas. To search for text, put it in double quotes."
        )


def _refuse_other_syntax(condition: re.Match[str]) -> None:
    """Raise ValueError for a condition that looks like another language's.

    An unquoted operand is text, so the syntax of SQL or JavaScript would silently match the wrong records.
    """
    operand = condition[2]
    if condition.end(1) == condition.start(2) and operand[0] in "=<>~":
        problem = f"The JSON field filter has no operator {condition[1]}{operand[0]}, or its value is missing."
    elif len(operand) > 1 and operand[0] == operand[-1] == "'":
        problem = "The JSON field filter does not use single quotes."
    elif (found := _CONJUNCTION.search(operand)) and set(operand[found.end() :]) & set("=<>~"):
        problem = "The JSON field filter takes only one condition."
    else:
        return
    raise ValueError(f"{problem} To search for text, put it in double quotes.")


def _children(value: object, step: str | int) -> Iterator[object]:
    if isinstance(step, str) and isinstance(value, tuple):
        yield from (child for name, child in value if name == step)
    elif isinstance(step, int) and isinstance(value, list):
        yield from value if step == _EVERY_ITEM else value[step : step + 1]


def _string(quoted: str) -> str:
    try:
        return str(json.loads(quoted))
    except ValueError:
        raise ValueError(f"{quoted} in the JSON field filter is not a valid JSON string.") from None


def _decimal(text: str, form: re.Pattern[str] = _NUMBER) -> Decimal | None:
    try:
        return Decimal(text) if form.fullmatch(text) else None
    except InvalidOperation:  # an exponent of more than 18 digits
        return None
