"""The lines of `odradek produce --input json`."""

import json

import pytest

from odradek.cli.records.produce_input import BadLine, parse_json


def parse(encode=None, **fields):
    return parse_json(json.dumps(fields).encode(), encode, encode)


def with_schema(value):
    return b"encoded " + json.dumps(value).encode()


@pytest.mark.parametrize("encode", [None, with_schema])
def test_an_undecoded_record_is_sent_as_it_was_stored(encode):
    assert parse(encode, key="k", value={"base64": "AP8="}, undecoded=True) == (b"k", b"\0\xff", (), None, None)


def test_a_decoded_record_is_encoded():
    assert parse(with_schema, value="a", undecoded=False)[1] == b'encoded "a"'


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"undecoded": "no"}, 'has an "undecoded" that is not true or false'),
        ({"value": {"base64": "not base64!"}}, 'has a value whose "base64" is not valid base64 text'),
        ({"key": {"base64": 1}}, 'has a key whose "base64" is not valid base64 text'),
        ({"headers": [{"key": "h", "value": {"base64": "é"}}]}, 'has a header value whose "base64" is not valid'),
        ({"value": "\ud800"}, "has a value that is not Unicode text"),
        ({"timestamp": 1798324648.5}, "has a timestamp that is not an integer number of milliseconds"),
    ],
)
def test_a_bad_field_is_named(fields, message):
    with pytest.raises(BadLine, match=message):
        parse(**{"value": "a", **fields})
