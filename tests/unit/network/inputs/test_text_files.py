"""Files as people save them give the same result as their clean UTF-8 form."""

import io
import json
import shutil

import pytest

from odradek.broker.config.kafka_config import KafkaConfig, read_properties
from odradek.cli.records.produce_input import LineReader, TextFormat
from odradek.cli.replicas.reassignment_files import read_reassignment, read_topics
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.inputs import text_files
from odradek.network.inputs.text_files import TextError, decode, read_text
from odradek.network.sasl.jaas import parse_single
from odradek.network.sasl.java_options import JaasFile
from odradek.schemas.registry.client import FolderRegistry
from odradek.spark_jobs.driver.session import security_options
from tests.support.cluster import ROOT

INPUTS = ROOT / "tests/golden/inputs"
TEXT = "a=päß\n# note\nb=2\n"


@pytest.mark.parametrize("mark", ["\ufeff", ""])
@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_encodings_and_line_endings(encoding, ending, mark):
    assert decode((mark + TEXT.replace("\n", ending)).encode(encoding)) == TEXT


@pytest.mark.parametrize("encoding", ["latin-1", "utf-32"])
def test_other_encodings(encoding):
    assert decode(TEXT.encode(encoding)) == TEXT


def test_a_latin_1_comment_does_not_change_a_utf_8_value():
    assert decode("# für\n".encode("latin-1") + "a=päß".encode()) == "# für\na=päß"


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
    with pytest.raises(CommandError, match="UTF-16LE"):
        records((INPUTS / "utf16-lines.txt").read_bytes())


@pytest.mark.parametrize("data", [b"\xff\xfe\x01\x00\x02\x00", b"\xfe\xff\x80\x81", b"\xef\xbb\xbf\xff\x00"])
def test_binary_input_that_begins_like_a_mark_is_untouched(data):
    assert records(data + b"\n", None) == [(None, data)]


def test_a_backslash_in_a_librdkafka_file_is_no_escape(tmp_path):
    file = tmp_path / "kcat.conf"
    file.write_text("sasl.mechanisms=PLAIN\nsasl.password=a\\n\\\nsasl.username=ann\n")
    module = parse_single(security_options(file)["kafka.sasl.jaas.config"])
    assert module.options == {"username": "ann", "password": "a\\n\\"}
