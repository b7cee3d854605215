"""Every codec and level against the Java client's, in both directions."""

from pathlib import Path

from odradek.log.records.compression.codecs import Codec, compress, decompress
from tests.reference import kafka
from tests.support.codec_cases import CODEC_LEVELS, payloads


def test_the_java_client_reads_ours_and_we_read_its(tmp_path):
    cases = []
    for codec, level in CODEC_LEVELS:
        # At these levels Java's writer clears up to 700 MB of tables for each stream.
        costly = codec == Codec.ZSTD and level > 15
        for number, plain in enumerate(payloads(level)[-1:] if costly else payloads(level)):
            path = tmp_path / f"{codec.config_name}_{level}_{number}"
            path.write_bytes(compress(codec, plain, level))
            cases.append((codec, path, plain))
    done = kafka.run_tool(str(Path(__file__).with_name("java") / "Recompress.java"), str(tmp_path), timeout_s=500)
    assert done.returncode == 0, done.stderr
    for codec, path, plain in cases:
        assert path.with_suffix(".plain").read_bytes() == plain, path.name
        assert decompress(codec, path.with_suffix(".packed").read_bytes()) == plain, path.name
