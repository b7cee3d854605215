"""Reads CSV files as people save them, and turns each row into a record.

Cells are read as text. A column has numbers only if every cell is one that JSON's readers take unchanged, and a number
keeps its digits. Whatever could be read in two ways is refused, with the option that settles it.
"""

from __future__ import annotations

import base64
import csv
import io
import itertools
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from json.encoder import encode_basestring as _quoted
from typing import BinaryIO

from odradek.cli.records.produce_input import MAX_LINE_BYTES, BadLine, Encode, Parsed, encoded
from odradek.frames.record_columns import ALL, KEY, TOMBSTONE
from odradek.network.inputs.json_text import RoundedFloat, as_written, parse_number
from odradek.network.inputs.text_files import marked_encoding
from odradek.reporting.plurals import first_few

_DELIMITERS = ",;\t|"
_SAMPLE_LINES = 100
_BLOCK_ROWS = 256
_NOT_TEXT = re.compile("[\0\udc80-\udcff]")
_DECLARATION = re.compile(r'"?sep=(.)"?\s*')
_LITERAL = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:e[+-]?[0-9]+)?|true|false")
_KINDS = re.compile(
    r"""(?P<integer> 0 | -?[1-9][0-9]{0,18})
    | (?P<thousands> -?[1-9][0-9]{0,2}\.[0-9]{3})  # a fraction, unless the point separates thousands
    | (?P<fraction> -?(?:0|[1-9][0-9]{0,19})\.[0-9]{1,40})
    | (?P<boolean> true | false)
    | (?P<separated> -?[0-9]+,[0-9]+  # a decimal comma, or separators of thousands
        | -?[1-9][0-9]{0,2} (?: (?:,[0-9]{3})+(?:\.[0-9]+)? | (?:[.' \xa0\u202f\u2019][0-9]{3})+[.,][0-9]{1,2}))""",
    re.VERBOSE,
)
_EXACT_DIGITS = 15
"""A double keeps any number of so many digits."""
_BASE64 = re.compile(r'\{"base64": "((?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}[A-Za-z0-9+/=]=)?)"\}')
_SWAPPED_MARKS = str.maketrans(",.", ".,")
_ONES = str.maketrans("23456789", "11111111")
_TITLE = "if a title is above the header, remove it or add --header-line"


class BadFile(Exception):
    """A file that cannot be read as rows. The text completes "line N ...", or for line 0 the file's name."""

    def __init__(self, line: int, reason: str) -> None:
        super().__init__(reason)
        self.line = line


@dataclass
class CsvInput:
    """Call `survey` for all files, and then `records` for each, so that a column has one type in all of them.

    `is_text` has the columns whose type the user or a schema has chosen. The methods raise `BadFile`.
    """

    delimiter: str | None
    header_line: int | None
    decimal_mark: str | None
    is_text: Mapping[str, bool]
    warn: Callable[[str], None]
    key_column: str | None = None
    encode_key: Encode | None = None
    encode_value: Encode | None = None
    kinds: dict[str, Counter[str]] = field(default_factory=dict)
    """How many cells of each kind a column has had."""

    def survey(self, file: BinaryIO) -> int:
        """Check a file to its end, count the kinds of its cells, and return the line of its last row."""
        first, names, delimiter, rows = self._table(file)
        columns = [(at, name, self.kinds.setdefault(name, Counter())) for at, name in enumerate(names)]
        columns = [each for each in columns if not self.is_text.get(each[1]) and each[1] not in ALL]
        examples: dict[tuple[str, str], tuple[int, str]] = {}
        if self.key_column not in (None, *names):
            others = first_few(names, 30)
            raise BadFile(first, f"has no column {self.key_column!r} for --key-field; it has {others}; {_TITLE}")
        last = first
        for lines, cells in _blocks(rows):
            last = lines[-1]
            for at, name, kinds in columns:
                if name not in self.is_text and 2 * kinds["text"] > max(kinds.total(), _BLOCK_ROWS):
                    continue  # it is plainly text
                shapes = _shapes(cells[at])
                for shape, count in Counter(filter(None, shapes)).items():
                    if (kind := self._kind(shape)) not in kinds:
                        row = shapes.index(shape)
                        examples[name, kind] = lines[row], cells[at][row]
                    kinds[kind] += count
        for (name, kind), (line, cell) in sorted(examples.items(), key=lambda each: each[1][0]):
            kinds, found = self.kinds[name], f"has {cell[:40]!r} in column {name!r}"
            if ("text" not in kinds or name in self.is_text) and (doubt := self._doubt(kind, name, delimiter)):
                raise BadFile(line, f"{found}, {doubt}, or add --text-column to keep it as text")
            is_raw_key = name == self.key_column and self.encode_key is None
            if is_raw_key and kind in ("fraction", "thousands") and self._is_literal(name):
                cure = "save the column as integers, or add --text-column to keep it as text"
                raise BadFile(line, f"{found}, so 7 would become the key 7.0; {cure}")
            is_stray = kind == "text" and 2 * kinds[kind] < kinds.total() and not cell.isdigit()
            if is_stray and name not in self.is_text:  # such as a row of totals or of units
                self.warn(f"line {line} {found}, so all cells of that column are sent as text")
        numeric = [name for name in names if self.kinds[name] and self._is_literal(name)]
        if self.header_line is None and numeric and all(self._kind(name) != "text" for name in numeric):
            raise BadFile(
                first, f"looks like data; add a header, or --header-line {first} if these are the columns' names"
            )
        return last

    def records(self, file: BinaryIO) -> Iterator[tuple[int, Parsed]]:
        """Each row's line and record. An empty cell is null.

        The columns that `consume` adds are left out of the value. They mark tombstones, and give the key if the
        `key_column` does not.
        """
        _, names, _, rows = self._table(file)
        fields = [name for name in names if name not in ALL]
        form = "%s{" + ",".join(_quoted(name).replace("%", "%%") + ":%s" for name in fields) + "}"
        chosen = "" if self.key_column in (None, KEY) else self.key_column
        for lines, block in _blocks(rows):
            blanks: Sequence[str] = [""] * len(lines)
            cells = dict.fromkeys(("", KEY, TOMBSTONE), blanks) | dict(zip(names, block, strict=True))
            texts = {name: self._written(name, cells[name]) for name in {*fields, chosen}}
            values = map(form.__mod__, zip(blanks, *map(texts.get, fields), strict=True))
            for line, cell, text, own, tombstone, members in zip(
                lines, cells[chosen], texts[chosen], cells[KEY], cells[TOMBSTONE], values, strict=True
            ):
                try:
                    if not cell:
                        key = _key(own)
                    elif self.encode_key is None:
                        key = (cell if text[0] == '"' else text).encode()
                    else:
                        key = encoded(text.encode(), self.encode_key, "key", _number)
                    value = None
                    if tombstone.lower() != "true":
                        value = encoded(members.encode(), self.encode_value, "value", _number)
                except BadLine as error:
                    raise BadFile(line, str(error)) from None
                yield line, (key, value, (), None, None)

    def _written(self, name: str, cells: Sequence[str]) -> list[str]:
        """A column's cells as JSON."""
        if name in ("", *ALL) or not self._is_literal(name):
            return [_quoted(each) if each else "null" for each in cells]
        texts = map(str.strip, self._normalized("\0".join(cells)).split("\0"))
        return [
            text if _LITERAL.fullmatch(text) else _quoted(cell) if cell else "null"
            for cell, text in zip(cells, texts, strict=True)
        ]

    def _normalized(self, cell: str) -> str:
        """A number or a boolean as JSON spells it."""
        text = cell.strip().lower()
        return text.translate(_SWAPPED_MARKS) if self.decimal_mark == "comma" else text

    def _kind(self, cell: str) -> str:
        if (found := _KINDS.fullmatch(text := self._normalized(cell))) is None:
            return "text"
        kind = str(found.lastgroup)
        if len(text) > _EXACT_DIGITS and kind == "integer" and abs(whole := int(text)) > 2**53:
            return "long" if -(2**63) <= whole < 2**63 else "text"
        if len(text) > _EXACT_DIGITS and kind == "fraction" and isinstance(parse_number(text), RoundedFloat):
            return "text"
        return kind

    def _doubt(self, kind: str, name: str, delimiter: str) -> str | None:
        """Why a column with this kind of cell may have other numbers than it seems."""
        if kind == "separated" and self.decimal_mark is None:
            return "with a decimal comma or a separator of thousands; add --decimal-mark comma, remove the separators"
        if kind == "separated":
            return f"which is no plain number with a decimal {self.decimal_mark}; remove the separators of thousands"
        if (
            kind == "thousands"
            and delimiter == ";"
            and self.decimal_mark is None
            and "fraction" not in self.kinds[name]
        ):
            return "where the point may separate thousands; remove such separators, add --decimal-mark point"
        return None

    def _is_literal(self, name: str) -> bool:
        """Whether a column has numbers or booleans."""
        allowed = ({"boolean"}, {"integer", "long"}, {"integer", "fraction", "thousands"})
        return not self.is_text.get(name, not any(self.kinds[name].keys() <= each for each in allowed))

    def _table(self, file: BinaryIO) -> tuple[int, list[str], str, Iterator[tuple[int, list[str]]]]:
        """The header's line, its names, the delimiter, and the rows with their lines. Empty columns are left out."""
        skipped = (self.header_line or 1) - 1
        lines = itertools.islice(_lines(file), skipped, None)
        sample, delimiter = list(itertools.islice(lines, _SAMPLE_LINES)), self.delimiter
        if sample and (declared := _DECLARATION.fullmatch(sample[0])):  # Excel's convention
            sample[0], delimiter = "\n", delimiter or declared[1]
        csv.field_size_limit(MAX_LINE_BYTES)
        delimiter = delimiter or _delimiter(sample)
        is_spaced = {each[0] for each in _split(sample, delimiter)[0][1:] if each} == {" "}  # as in "id, name"
        rows = _rows(itertools.chain(sample, lines), skipped, delimiter, is_spaced=is_spaced)
        first, header = next(rows, (skipped + 1, []))
        names = [each.strip() for each in header]
        if not names:
            raise BadFile(first, "should be the header, but the file has no more rows")
        if twice := [name for name, count in Counter(names).items() if name and count > 1]:
            raise BadFile(first, f"names the column {twice[0]!r} twice; rename one, or add a header if this is data")
        return first, list(filter(None, names)), delimiter, _named_cells(rows, first, names, delimiter)


def _blocks(rows: Iterator[tuple[int, list[str]]]) -> Iterator[tuple[Sequence[int], list[Sequence[str]]]]:
    """Some rows at a time, as their lines and the cells of each column. No cell has a NUL."""
    while block := list(itertools.islice(rows, _BLOCK_ROWS)):
        lines, cells = zip(*block, strict=True)
        yield lines, list(zip(*cells, strict=True))


def _shapes(cells: Sequence[str]) -> Sequence[str]:
    """Texts of the same kinds as the cells, but with few distinct ones. Only a long number's kind needs its digits."""
    is_short = max(map(len, cells)) <= _EXACT_DIGITS
    return "\0".join(cells).translate(_ONES).split("\0") if is_short else cells


def _number(text: str) -> float:
    """A fraction for a schema's encoder. A long one keeps its digits, since it may be meant for a decimal."""
    return as_written(text) if len(text) > _EXACT_DIGITS else parse_number(text)


def _key(cell: str) -> bytes | None:
    found = _BASE64.fullmatch(cell)
    return base64.b64decode(found[1]) if found else cell.encode() or None


def _lines(file: BinaryIO) -> Iterator[str]:
    file.seek(0)
    mark, encoding = marked_encoding(file.read(4))
    file.seek(len(mark))
    text, number = io.TextIOWrapper(file, encoding or "UTF-8", "surrogateescape", newline=""), 0
    try:
        while line := text.readline(MAX_LINE_BYTES):
            number += 1
            if found := _NOT_TEXT.search(line):
                cause = "has NUL bytes, as a workbook or UTF-16 without a byte order mark does"
                raise BadFile(
                    number, f"{cause if found[0] == chr(0) else 'is not valid UTF-8'}; save it as CSV in UTF-8"
                )
            if len(line) == MAX_LINE_BYTES:
                raise BadFile(number, f"is longer than {MAX_LINE_BYTES} characters")
            yield line
    except UnicodeDecodeError as error:
        raise BadFile(number + 1, f"or a later one is not valid {encoding}: {error.reason}") from None
    finally:
        if not file.closed:
            text.detach()


def _rows(lines: Iterable[str], before: int, delimiter: str, *, is_spaced: bool) -> Iterator[tuple[int, list[str]]]:
    """The rows that are not empty, each with the line at which it begins."""
    reader, line = csv.reader(lines, delimiter=delimiter, skipinitialspace=is_spaced, strict=True), before + 1
    try:
        for cells in reader:
            if "".join(cells).strip():
                yield line, cells
            line = before + reader.line_num + 1
    except csv.Error as error:
        raise BadFile(line, f'has a misplaced or unclosed quote ({error}); write a quote in a cell as ""') from None


def _split(sample: list[str], delimiter: str) -> list[list[str]]:
    return [cells for cells in csv.reader(sample, delimiter=delimiter) if any(map(str.strip, cells))] or [[""]]


def _delimiter(sample: list[str]) -> str:
    fits = {each: _fit(sample, each) for each in _DELIMITERS}
    best, second, *_ = sorted(fits, key=fits.__getitem__, reverse=True)
    if fits[best][0] == fits[second][0] > 0:  # as with "price, EUR" above decimal commas
        raise BadFile(0, f"could have either {best!r} or {second!r} between its cells; add --delimiter")
    return best


def _fit(sample: list[str], delimiter: str) -> tuple[int, int]:
    """How many rows a delimiter splits as it does the header, and into how many cells.

    If it splits most rows but not the first, that is a title, and the delimiter at least leads to the right message.
    """
    widths = list(map(len, _split(sample, delimiter)))
    if widths[0] > 1:
        return widths.count(widths[0]), widths[0]
    return 0, len(widths) > 1 and widths.count(1) <= len(widths) // 2


def _named_cells(
    rows: Iterator[tuple[int, list[str]]], first: int, names: list[str], delimiter: str
) -> Iterator[tuple[int, list[str]]]:
    """Check the rows against the header, and drop the empty cells of columns without a name."""
    width, is_named = max(index for index, name in enumerate(names) if name) + 1, all(names)
    for line, cells in rows:
        if is_named and len(cells) == width and cells[-1] != names[-1]:  # as nearly all are
            yield line, cells
            continue
        if len(cells) < width or any(cells[len(names) :]):
            raise BadFile(
                line,
                f"has {len(cells)} cells between {delimiter!r}, but the header in line {first} has {width}; quote a "
                f"cell that contains the delimiter, or choose another with --delimiter; {_TITLE}",
            )
        if cells[0].lstrip("\ufeff").strip() == names[0] and width > 1 and cells[1:width] == names[1:width]:
            raise BadFile(line, "repeats the header; remove it, or give each part its own --file")
        if not is_named and (unnamed := [n for n, name in enumerate(names) if not name and any(cells[n : n + 1])]):
            raise BadFile(
                first,
                f"has no name for column {unnamed[0] + 1}; name it, or save pandas' frame with index=False; {_TITLE}",
            )
        yield line, cells[:width] if is_named else [cell for name, cell in zip(names, cells, strict=False) if name]
