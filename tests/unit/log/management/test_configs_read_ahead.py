"""The configs of a request's new topics are read together, and never outlive a change or the request."""

from odradek.log.config import LogConfig
from odradek.log.management.topic_configs import TopicConfigs


def retention(ms):
    return {"retention.ms": str(ms)}


def test_a_change_during_or_after_the_read_wins_and_nothing_is_kept_for_a_topic_without_a_log():
    def read_together(topics):
        configs.update("during", retention(2))
        return dict.fromkeys(topics, retention(1))

    configs = TopicConfigs(lambda _: retention(9), LogConfig())
    configs.read_together = read_together
    with configs.reading_ahead(["plain", "during", "after", "deleted", "unused"]):
        configs.update("after", retention(3))
        configs.forget("deleted")
        assert [configs.get(each).retention_ms for each in ("plain", "during", "after", "deleted")] == [1, 2, 3, 9]
    assert configs.get("unused").retention_ms == 9
