"""What a broker reads back before it deletes a local segment is no consumer's download."""

import time

from odradek.dev.ports import free_ports
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.tiering import TIERED_TOPIC, folder_settings, wait_tiered
from tests.tiering.test_reads import metric

QUOTA, SEGMENT = 500_000, 250_000


def test_a_broker_that_tiers_at_three_times_the_fetch_quota_still_serves_old_records(chroot, tmp_path):
    settings = folder_settings(tmp_path / "store") | {
        "odradek.http.port": str(free_ports(1)[0]),
        "remote.log.manager.fetch.max.bytes.per.second": str(QUOTA),
    }
    with running_cluster(["odradek"], tmp_path, chroot, settings) as cluster:
        (broker,) = cluster.brokers
        topic = cluster.create_topic(configs=TIERED_TOPIC | {"segment.bytes": str(SEGMENT + 1_000)})

        def count(name):
            return metric(broker, f"kafka_server_brokertopicmetrics_remote{name}bytes_total")

        def load(seconds):
            for _ in range(seconds * 3 * QUOTA // SEGMENT):
                assert not wire.produce(broker, topic, wire.batch([bytes(SEGMENT)])).error_code
                time.sleep(SEGMENT / (3 * QUOTA))

        load(6)
        wait_tiered([broker], topic, 35)
        fetched_before, served = count("fetch"), []
        for offset in (0, 10, 20):
            answer = wire.fetch(broker, topic, offset, max_wait_ms=3_000, partition_max_bytes=1)
            served += [record.offset for record in wire.records_of(answer)]
            load(1)
        assert served == [0, 10, 20]
        assert (fetched_before, count("readback") > 35 * SEGMENT) == (0, True)
        assert 3 * SEGMENT < count("fetch") < 12 * SEGMENT
