"""The rows and dead letters that docs/spark/tables.md promises, in plain Python. Rows omit their nulls."""

import copy
import json
from dataclasses import dataclass, field

from tests.spark.histories.generate import Array, Record, Union

_NUMBERS = {"bigint", "double"}


class ConflictError(Exception):
    pass


@dataclass
class Column:
    """`form` is plain, members (created for an Avro union) or text (created for several JSON types)."""

    form: str
    types: dict = field(default_factory=dict)
    """For each type that it has met, in order: the columns inside that type, by name."""


def _branches(kind):
    return kind.branches if isinstance(kind, Union) else (kind,)


def _label(kind):
    if isinstance(kind, Record | Array):
        return kind.name if isinstance(kind, Record) else "array"
    return "bigint" if kind in ("int", "long") else kind.rstrip("0123456789")


def _inside(kind):
    return kind.fields if isinstance(kind, Record) else {"item": kind.item} if isinstance(kind, Array) else {}


def _grow(columns, fields, form):
    for name, kind in fields.items():
        several = "members" if form == "avro" else "text"
        column = columns.setdefault(name, Column(several if len(_branches(kind)) > 1 else "plain"))
        for branch in _branches(kind):
            label = _label(branch)
            is_widening = isinstance(kind, Union) or {label, *column.types} <= _NUMBERS
            if column.types and label not in column.types and column.form == "plain" and not is_widening:
                raise ConflictError(name)
            _grow(column.types.setdefault(label, {}), _inside(branch), form)


def _row(columns, fields, values):
    row = {}
    for name, kind in fields.items():
        if (value := values[name]) is None:
            continue
        branch, value = value if isinstance(kind, Union) else (kind, value)
        column, label = columns[name], _label(branch)
        labels, inner = list(column.types), column.types[label]
        if isinstance(branch, Record):
            value = _row(inner, branch.fields, value)
        elif isinstance(branch, Array):
            value = [_row(inner, _inside(branch), {"item": each})["item"] for each in value]
        if column.form == "text" or label == "struct":
            row[name] = json.dumps(value, ensure_ascii=False)
        elif column.form == "members":
            row[name] = {f"member{labels.index(label)}": value}
        elif label == labels[0] or ({label, labels[0]} == _NUMBERS and value == int(value)):
            row[name] = value
        else:
            row[f"{name}__{label}"] = value
    return row


class Model:
    def __init__(self, history):
        self._history = history
        self.columns = {}
        self.rows = {}
        """By partition and offset."""
        self.rejected = set()
        self._by_key = {}

    def read(self, records):
        """Apply one run's new (partition, offset, message) records. A crash or a lost checkpoint changes nothing."""
        for partition, offset, message in sorted(records, key=lambda each: each[:2]):
            place, row = (partition, offset), self._decoded(message)
            if row is None:
                self.rejected.add(place)
                continue
            if self._history.upsert:
                self.rows.pop(self._by_key.get(message.key), None)
                self._by_key[message.key] = place
            if message.value is not None or not self._history.upsert:
                self.rows[place] = row

    def _decoded(self, message):
        """The values of its row; None if it is rejected."""
        if message.poison or (self._history.upsert and message.key is None):
            return None
        if message.value is None:
            return {}
        fields, columns = self._history.versions[message.version].fields, copy.deepcopy(self.columns)
        try:
            _grow(columns, fields, self._history.format)
        except ConflictError:
            return None
        self.columns = columns
        return _row(columns, fields, message.value)
