"""A real broker whose `log.dirs` names one directory twice, and the strays that release b436027 made of that."""

from __future__ import annotations

from odradek.log.files.names import DirectoryKind, renamed_dir_name
from odradek.log.files.partition_metadata import PartitionMetadataFile
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import SystemChance
from tests.support import wire
from tests.support.commands import run
from tests.support.polling import eventually

VALUES = [b"%d" % number for number in range(10)]


def test_the_start_is_refused_and_strays_are_restored(make_cluster):
    cluster = make_cluster(["odradek"])
    broker = cluster.brokers[0]
    expected = {"intact": VALUES, "hidden": VALUES, "x" * 249: VALUES, "recreated": []}
    for topic in expected:
        cluster.create_topic(topic)
        assert wire.produce(broker, topic, wire.batch(VALUES)).error_code == 0
    assert broker.stop() == 0

    link = broker.directory / "link"
    link.symlink_to(broker.data)
    broker.settings["log.dirs"] = f"{broker.data},{link}"
    broker.fail_to_start()
    assert f"{broker.data} and {link} are the same directory; list each directory once" in broker.log_tail()

    broker.settings["log.dirs"] = str(broker.data)
    PartitionMetadataFile(broker.replica("recreated", 0)).write(b"an earlier topic")
    for topic in expected.keys() - {"intact"}:
        name = renamed_dir_name(TopicPartition(topic, 0), DirectoryKind.STRAY, SystemChance())
        broker.replica(topic, 0).rename(broker.data / name)
    broker.start()
    eventually(lambda: "lacks the only copy of 1 partition: recreated-0." in broker.log_file.read_text())
    assert run("log", "give-up", "--missing", "-b", cluster.bootstrap).code == 0
    for topic, values in expected.items():
        cluster.wait_topic(topic, 1)
        wire.wait_for_end(broker, topic, len(VALUES))  # the one that is given up reuses no offset
        assert [record.value for record in wire.records_of(wire.fetch(broker, topic, 0))] == values
