"""Files as people save them give the same result as their clean UTF-8 form."""

import base64
import io
import json
import shutil
from types import SimpleNamespace

import pytest

from odradek.broker.config.kafka_config import KafkaConfig, read_properties
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.monitoring.http.login import Login
from odradek.cli.connection.client_settings import read_settings
from odradek.cli.records.lines import TextFormat
from odradek.cli.records.produce_input import LineReader
from odradek.cli.replicas.reassignment_files import read_reassignment, read_topics
from odradek.cli.terminal import config_texts
from odradek.client.errors import CommandError
from odradek.container.configuration import mounted
from odradek.container.plan import read_secret
from odradek.log.files.properties_text import parse_properties
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.librdkafka_keys import with_java_keys
from odradek.network.client.security import client_security
from odradek.network.config_providers import resolve
from odradek.network.inputs import text_files
from odradek.network.inputs.text_files import DOTENV, PEM, PROPERTIES, SLASHES, TOML, XML, TextError, decode, read_text
from odradek.network.sasl.jaas import parse_single
from odradek.network.sasl.java_options import JaasFile
from odradek.schemas.registry.client import FolderRegistry
from odradek.spark_jobs.driver.session import security_options
from tests.support.cluster import ROOT

INPUTS = ROOT / "tests/golden/inputs"
TEXT = "a=päß\n# note\nb=2\n"


@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    ("mark", "encoding"), [("", "utf-8"), ("\ufeff", "utf-8"), ("\ufeff", "utf-16-le"), ("\ufeff", "utf-16-be")]
)
def test_encodings_and_line_endings(encoding, ending, mark):
    assert decode((mark + TEXT.replace("\n", ending)).encode(encoding)) == TEXT


@pytest.mark.parametrize("encoding", ["latin-1", "cp1250", "utf-16-le", "utf-16-be", "utf-32"])
def test_no_other_encoding_is_guessed(encoding):
    with pytest.raises(TextError, match="save the file as UTF-8"):
        decode(TEXT.encode(encoding), PROPERTIES)


@pytest.mark.parametrize("padding", ["", " "])
@pytest.mark.parametrize(
    "appended", ["ssl.client.auth=required\r\n", "a=päß\nb=2\n", "-----BEGIN A-----\nAAAA\n-----END A-----"]
)
def test_utf8_that_was_appended_to_utf16_is_refused(appended, padding):
    with pytest.raises(TextError, match="begins as UTF-16 and continues in another encoding"):
        decode("\ufeffa=1\r\n".encode("utf-16-le") + (padding + appended).encode())


@pytest.mark.parametrize("text", ["ਪਾਸਵਰਡ", "a=1\nb=પાસવર્ડ", "a=1\n上海", "a=1\nਪਾਸਵਰਡ\n"])
def test_utf16_whose_bytes_look_like_line_ends_is_read(text):
    assert decode(f"\ufeff{text}".encode("utf-16-le")) == text


@pytest.mark.parametrize(
    ("syntax", "text"),
    [
        (PROPERTIES, "# @\na=päß\n  ! @ \\\nb=2\\\\\n#@"),
        (TOML, '# @\na = \'päß#\' # @\nb = """x"""" #@'),
        (DOTENV, "# @\nA='päß' # @\nB=it's # @"),
        (SLASHES, '// @ it\'s\nA { /* @\n@ */ password="päß//"; // @'),
        (XML, "<!-- @\n@ --><a>päß</a>"),
        (PEM, "subject=@-@\n-----BEGIN A-----\nAAAA\n-----END A-----@"),
    ],
)
def test_other_bytes_are_harmless_in_a_comment(syntax, text):
    assert decode(text.encode().replace(b"@", b"\xfc"), syntax) == text.replace("@", "?")


@pytest.mark.parametrize(
    ("syntax", "text"),
    [
        (None, "\n# hush@"),
        (PROPERTIES, "# @\r\na=hush # @"),
        (PROPERTIES, "a=b\\\n  #hush@"),
        (TOML, "# @\na = 'hush # @'"),
        (TOML, 'a = """\n# hush@"""'),
        (DOTENV, "# @\nA=hush#@"),
        (DOTENV, 'A="\n # hush@"'),
        (SLASHES, '// @\npassword="hush//@"'),
        (XML, "<!-- @ -->\n<a>hush@</a>"),
        (PEM, "-----BEGIN A-----\nhush@\n-----END A-----"),
    ],
)
def test_other_bytes_in_a_value_are_refused_by_their_line(syntax, text):
    with pytest.raises(TextError, match=r"^line 2 is not valid UTF-8; save the file as UTF-8$"):
        decode(text.encode().replace(b"@", b"\xfc"), syntax)


def _jaas(file):
    return JaasFile({"KAFKA_OPTS": f"-Djava.security.auth.login.config={file}"}).need("A")[1][0].options["key"]


def _provided(file):
    provider = "org.apache.kafka.common.config.provider.FileConfigProvider"
    settings = {"config.providers": "f", "config.providers.f.class": provider, "key": f"${{f:{file}:key}}"}
    return resolve(settings, parse_properties)["key"]


READERS = {
    "server": (lambda file: read_properties(file)["key"], "# {}\nkey={}"),
    "configs": (lambda file: config_texts.properties(file)["key"], "# {}\nkey={}"),
    "container": (lambda file: mounted.read_properties("the file", file)["key"], "# {}\nkey={}"),
    "client": (lambda file: read_settings(file, str(file))["key"], "# {}\nkey={}"),
    "provider": (_provided, "# {}\nkey={}"),
    "jaas": (_jaas, '// {}\nA {{ M required key="{}"; }};'),
}


@pytest.mark.parametrize("reader", READERS)
def test_each_reader_takes_a_foreign_comment_and_refuses_a_foreign_value(tmp_path, reader):
    (read, text), file = READERS[reader], tmp_path / "file"
    file.write_bytes(text.format("@", "hushč").encode().replace(b"@", "č".encode("cp1250")))
    assert read(file) == "hushč"
    file.write_bytes(text.format("č", "hushč").encode("cp1250"))
    with pytest.raises(Exception, match="line 2 is not valid UTF-8; save the file as UTF-8") as raised:
        read(file)
    assert str(file) in str(raised.value)
    assert "hush" not in str(raised.value)


@pytest.mark.parametrize("value", ["hush\\u12", "hush\\\n\\users"])
def test_a_malformed_escape_is_told_by_its_line(tmp_path, value):
    (file := tmp_path / "file").write_text(f"# note\nssl.key.password={value}\n")
    with pytest.raises(ConfigError) as raised:
        read_properties(file)
    assert str(raised.value) == f"{file}: line 2 has a malformed \\u escape; write a backslash as \\\\"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_password_of_the_http_port(tmp_path, encoding):
    (file := tmp_path / "password").write_text("päß\r\n", encoding)
    header = "Basic " + base64.b64encode("ann:päß".encode()).decode()
    assert Login(str(file))._admits(SimpleNamespace(peer="192.0.2.1", headers={"authorization": header}))
    file.write_text("päß", "latin-1")
    with pytest.raises(ConfigError, match="line 1 is not valid UTF-8"):
        Login(str(file))


def test_a_secret_keeps_its_spaces_but_no_blank_line(tmp_path):
    (file := tmp_path / "password").write_text(" päß \n  \n\n", "utf-8")
    assert read_secret("the file", file) == " päß "


def test_concatenated_files_lose_each_mark():
    assert decode("a=1\n".encode("utf-8-sig") + "b=2\n".encode("utf-8-sig")) == "a=1\nb=2\n"


@pytest.mark.parametrize("data", ["secret".encode("utf-16")[:-1], b"secret\0\0\0", b"\xff\xfe\0\xd8s\0"])
def test_what_is_not_text_is_refused_without_its_content(data):
    with pytest.raises(TextError) as raised:
        decode(data)
    assert "secret" not in str(raised.value)


def test_a_file_without_an_end_is_refused(monkeypatch):
    monkeypatch.setattr(text_files, "MAX_BYTES", 1 << 20)
    with pytest.raises(TextError, match="larger than 1 MiB"):
        read_text("/dev/zero")


@pytest.mark.parametrize("form", ["bom", "latin1", "utf16"])
def test_server_properties(form):
    config = KafkaConfig(read_properties(INPUTS / f"{form}-server.properties"))
    assert (config.broker_id, config.rack, config.log_dirs) == (7, "east", ["data"])
    assert config["compression.type"] == "gzip"


def test_the_first_key_of_a_file_with_a_mark():
    assert (
        KafkaConfig(read_properties(INPUTS / "bom-zk-first-server.properties"))["zookeeper.connect"]
        == "127.0.0.1:36523"
    )
    assert security_options(INPUTS / "bom-ssl-client.properties") == {"kafka.security.protocol": "SSL"}


@pytest.mark.parametrize("form", ["bom", "utf16"])
def test_jaas_files_and_plans(form):
    file = JaasFile({"KAFKA_OPTS": f"'-Djava.security.auth.login.config={INPUTS / form}-jaas.conf'"})
    (module,) = file.need("KafkaClient")[1]
    assert module.options == {"username": "demo", "password": "example-pw"}
    assert read_reassignment(INPUTS / f"{form}-plan.json")[TopicPartition("orders", 0)].replicas == (0, 1, 2)
    assert read_topics(INPUTS / "bom-move.json") == ["typed"]


def test_a_folder_of_schemas(tmp_path):
    shutil.copy(INPUTS / "utf16-plan.json", tmp_path / "1.json")
    assert json.loads(FolderRegistry.read(str(tmp_path)).by_id(1).text)["version"] == 1


def records(data, separator=b":"):
    reader, parse, lines = LineReader(io.BytesIO(data)), TextFormat(separator, None).parse, []
    while not reader.is_finished:
        lines += reader.read()
    return [record[:2] for record in map(parse, lines) if record is not None]


def test_lines_to_produce():
    assert records((INPUTS / "bom-lines.txt").read_bytes()) == [(b"alice", b"three apples"), (b"bob", b"a pear")]
    assert records((INPUTS / "trailing-blank-lines.txt").read_bytes()) == [(b"a", b"1"), (b"b", b"2")]
    assert records(b"a\n\nb\n", None) == [(None, b"a"), (None, b""), (None, b"b")]
    with pytest.raises(CommandError, match=r"UTF-16LE.*--input json-values"):
        records((INPUTS / "utf16-lines.txt").read_bytes())


@pytest.mark.parametrize("data", [b"\xff\xfe\x01\x00\x02\x00", b"\xfe\xff\x80\x81", b"\xef\xbb\xbf\xff\x00"])
def test_binary_input_that_begins_like_a_mark_is_untouched(data):
    assert records(data + b"\n", None) == [(None, data)]


def test_a_backslash_in_a_librdkafka_file_is_no_escape(tmp_path):
    file = tmp_path / "kcat.conf"
    file.write_text("sasl.mechanisms=PLAIN\nsasl.password=a\\n\\\nsasl.username=ann\n")
    module = parse_single(security_options(file)["kafka.sasl.jaas.config"])
    assert module.options == {"username": "ann", "password": "a\\n\\"}


def test_a_misspelled_mechanism_in_a_librdkafka_file_is_named():
    given = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanisms": '"PLAIN"', "sasl.username": "ann"}
    with pytest.raises(ValueError, match='unsupported SASL mechanism "PLAIN"'):
        client_security(with_java_keys(given), None)


def test_a_hash_comment_in_a_jaas_file_is_named(tmp_path):
    (file := tmp_path / "jaas.conf").write_text('# logins\nA { M required key="x"; };')
    with pytest.raises(ValueError, match="a comment starts with //"):
        _jaas(file)
