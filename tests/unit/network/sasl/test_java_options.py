"""System properties, and their expansion in a JAAS file."""

import os

import pytest

from odradek.network.sasl.jaas import JaasError
from odradek.network.sasl.java_options import JaasFile, java_property


def read(tmp_path, value, form="{}"):
    file = tmp_path / "jaas.conf"
    file.write_text(f'Empty {{}}; Client {{ Module required password="{value}"; }};')
    return JaasFile({"KAFKA_OPTS": f"-Djava.security.auth.login.config={form.format(file)} -Da=s3cret -Dempty="})


@pytest.mark.parametrize(
    ("value", "expanded"),
    [
        ("${a}", "s3cret"),
        ("${user.home}${/}x${empty}", os.path.expanduser("~/x")),
        ("$a ${{a}} ${a", "$a ${{a}} ${a"),
        ("", ""),
    ],
)
def test_properties_are_expanded(tmp_path, value, expanded):
    assert read(tmp_path, value).need("Client")[1][0].options == {"password": expanded}


@pytest.mark.parametrize("value", ["${unset}", "${env:HOME}", "${empty}", "my${s3cret}"])
def test_a_missing_or_empty_property_is_an_error(tmp_path, value):
    with pytest.raises(JaasError, match="option password of Client") as raised:
        read(tmp_path, value)
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize("form", ["{}", "={}", "file:{}", "file://{}"])
def test_the_file_is_named_as_for_java_and_an_empty_section_is_absent(tmp_path, form):
    file = read(tmp_path, "x", form)
    assert file.context("Empty") is None
    assert file.context("Empty", "Client") is not None


def test_precedence_of_variables():
    assert java_property({"JAVA_TOOL_OPTIONS": "-Da=1", "KAFKA_OPTS": "-Da=2 -Da=3"}, "a") == "3"
    assert java_property({"EXTRA_ARGS": "-Db=1", "KAFKA_OPTS": "-Da=2"}, "b") == "1"
