"""Seeded tables with every type that `write_topic` supports, and the same as frames of pandas, Polars and DuckDB."""

import random
import struct
import uuid
from datetime import date, time
from decimal import Decimal

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa

LIBRARIES = {
    "pyarrow": lambda table: pa.concat_tables([table[:3], table[3:]]),
    "pandas": lambda table: table.to_pandas(types_mapper=_unless_numpy_is_exact),
    "polars": pl.DataFrame,
    "duckdb": duckdb.from_arrow,
}
_ZONES = (None, "UTC", "America/St_Johns")
_TIMESTAMPS = [pa.timestamp(unit, zone) for unit in ("s", "ms", "us", "ns") for zone in _ZONES]
_SCALARS = [
    *(getattr(pa, f"{sign}int{bits}")() for sign in ("", "u") for bits in (8, 16, 32, 64)),
    *(pa.bool_(), pa.float32(), pa.float64(), pa.decimal128(9, 2), pa.decimal128(38, 10), pa.date32()),
    *(pa.string(), pa.large_string(), pa.binary(), pa.large_binary(), pa.time64("us"), *_TIMESTAMPS),
    pa.dictionary(pa.int32(), pa.string()),
]
_OF_ARROW = [
    *(pa.string_view(), pa.binary_view(), pa.binary(3), pa.date64(), pa.time32("s"), pa.time64("ns"), pa.uuid()),
    *(pa.decimal256(20, 3), pa.list_view(pa.uint8()), pa.dictionary(pa.int8(), pa.int64())),
]


def table(seed, library, form):
    chance = random.Random(seed)
    scalars = [each for each in _SCALARS if form != "protobuf" or getattr(each, "tz", "UTC")]  # it has no local times
    simple = [each for each in scalars if not pa.types.is_dictionary(each)]
    nested = [
        pa.large_list(chance.choice(simple)),
        pa.list_(chance.choice(simple), 2),
        pa.list_(pa.struct({"a": chance.choice(simple), "b": pa.list_(chance.choice(simple))})),
        pa.struct({"a": chance.choice(simple), "b": pa.struct({"c": chance.choice(simple)})}),
        *[pa.map_(pa.string(), chance.choice(simple))] * (library != "polars"),
    ]
    kinds, count = scalars + nested + _OF_ARROW * (library == "pyarrow"), chance.randint(4, 40)
    columns = {
        f"c{index}": pa.array([_value(chance, kind, is_full=form == "protobuf") for _ in range(count)], kind)
        for index, kind in enumerate(kinds)
    }
    return pa.table({"id": range(count), **columns})


def _value(chance, kind, *, is_full, is_item=False):
    """With `is_full`, no collection and none of its items is null, which Protobuf cannot express."""
    is_collection = pa.types.is_nested(kind) and not pa.types.is_struct(kind)
    if not (is_full and (is_item or is_collection)) and chance.random() < 0.15:
        return None
    if pa.types.is_struct(kind):
        return {each.name: _value(chance, each.type, is_full=is_full) for each in kind}
    if is_collection:
        item = kind.item_type if pa.types.is_map(kind) else kind.value_type
        items = [
            _value(chance, item, is_full=is_full, is_item=True)
            for _ in range(getattr(kind, "list_size", chance.randrange(3)))
        ]
        return [(f"k{n}", each) for n, each in enumerate(items)] if pa.types.is_map(kind) else items
    return _scalar(chance, kind.value_type if pa.types.is_dictionary(kind) else kind)


def _scalar(chance, kind):
    if pa.types.is_integer(kind):
        least = -(2 ** (kind.bit_width - 1)) * pa.types.is_signed_integer(kind)
        return least + chance.choice([0, 2**kind.bit_width - 1, chance.getrandbits(kind.bit_width)])
    if pa.types.is_floating(kind):
        number = chance.choice([0.0, 1.0, chance.uniform(-1, 1) * 10 ** chance.randint(-30, 30)])
        return struct.unpack("f", struct.pack("f", number))[0] if kind == pa.float32() else number
    if pa.types.is_decimal(kind):
        return Decimal(f"{chance.randrange(1 - 10**kind.precision, 10**kind.precision)}e-{kind.scale}")
    if pa.types.is_timestamp(kind):
        micros = chance.randrange(-(10**15), 4 * 10**15)
        return {"s": micros // 10**6, "ms": micros // 1000, "us": micros, "ns": micros * 1000}[kind.unit]
    if pa.types.is_date(kind):
        return chance.randrange(-700_000, 2_000_000) * (86_400_000 if kind == pa.date64() else 1)
    if pa.types.is_time(kind):
        return time(chance.randrange(24), 0, chance.randrange(60), 0 if kind.unit == "s" else chance.randrange(10**6))
    if "binary" in str(kind) or kind == pa.uuid():
        return chance.randbytes({pa.binary(3): 3, pa.uuid(): 16}.get(kind, chance.randrange(20)))
    return (
        chance.random() < 0.5
        if kind == pa.bool_()
        else "".join(chance.choices('a7 "\\\n\0é😀', k=chance.randrange(20)))
    )


def _unless_numpy_is_exact(kind):
    """Leaves to NumPy what users have there: times in all units, floats, categories and strings."""
    is_exact = kind in (*_TIMESTAMPS, pa.float32(), pa.float64(), pa.string()) or pa.types.is_dictionary(kind)
    return None if is_exact else pd.ArrowDtype(kind)


def read_types(schema):
    """The types to read JSON with: the table's own, except for those that `read_topic` does not offer."""
    others = {pa.uuid(): pa.string(), pa.list_view(pa.uint8()): pa.list_(pa.uint8())}
    return {each.name: others.get(each.type, each.type) for each in schema}


def plain(column):
    """The values as Python's. Times of day and UUIDs are written as text, so they are compared as that."""

    def of(value):
        if isinstance(value, dict) and "year" in value:  # Protobuf's date is read as its message, as in Spark
            return date(**value)
        if isinstance(value, dict):
            return {name: of(each) for name, each in value.items()}
        if isinstance(value, list | tuple):
            return [of(each) for each in value]
        if isinstance(value, str) and value[2:6:3] == "::":
            return time.fromisoformat(value)
        if getattr(value, "tzinfo", None):
            return pd.Timestamp(value).tz_convert("UTC")
        return str(value) if isinstance(value, uuid.UUID) else value

    return of(column.to_pylist())
