"""JSON schemas with exact numbers, translated for comparison."""

from __future__ import annotations

from decimal import Decimal

from odradek.registry.formats import json_text
from odradek.registry.formats.values import InvalidSchemaError, Parsed, Source, in_reference
from odradek.schemas.json_schema.nodes import Translation, TranslationError

_MAX_EXPONENT = 1000


class JsonSchema:
    """A valid schema. Raises InvalidSchemaError."""

    def __init__(self, source: Source) -> None:
        references = []
        for name, text in source.references:
            with in_reference(name):
                references.append((name, json_text.read(text, _number)))
        self._document = json_text.read(source.text, _number)
        try:
            translation = Translation(self._document, references)
        except TranslationError as error:
            raise InvalidSchemaError(str(error)) from None
        self.root, self.encodings = translation.root, translation.encodings

    def printed(self) -> Parsed:
        """The canonical and the normalized text."""
        return Parsed(json_text.write(self._document), json_text.write(json_text.with_sorted_keys(self._document)))


def _number(text: str) -> Decimal:
    number = Decimal(text)
    if abs(number.adjusted()) > _MAX_EXPONENT:
        raise InvalidSchemaError(f"the schema has a number with an exponent beyond {_MAX_EXPONENT}")
    return number
