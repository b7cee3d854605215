"""All machines lose their power at once, in the middle of one broker's round, checkpoint or replay."""

from __future__ import annotations

from collections import Counter
from random import Random

from tests.simulation.real.brokers import Cluster
from tests.simulation.real.crash_points import WORK, crash_in
from tests.simulation.real.stories import STORIES, Repertoire

POWER_CUT = "power cut"
_JOURNAL_WORK = {
    "a round": r"pwrite .*\.odradek_journal$",
    "a join of the journal": r"open .*journal-link\.deleted$",
    "a checkpoint of the journal": r"open .*\.odradek_journal$",
}


class Blackouts:
    def __init__(self, cluster: Cluster) -> None:
        self.counts: Counter[str] = Counter()
        self.repertoire = Repertoire(stories=(*STORIES, *[POWER_CUT] * 2 * len(STORIES)), own={POWER_CUT: self._cut})
        self._cluster = cluster

    def _cut(self, _: object, rng: Random) -> bool:
        cluster = self._cluster
        work, beginning = rng.choice(list(rng.choice((_JOURNAL_WORK, _JOURNAL_WORK, WORK)).items()))
        crash_in(cluster, work, beginning, rng.randint(0, rng.choice((3, 16))))
        self._cut_all()
        while rng.random() < 0.4:
            self.counts["power cuts in a replay"] += 1
            crash_in(cluster, "its replay", r"open .*\.odradek_journal$", rng.randint(0, 120))
            self._cut_all()
        return True

    def _cut_all(self) -> None:
        """They start again at once. ZooKeeper syncs its own writes, and has lost the sessions."""
        cluster = self._cluster
        self.counts["power cuts"] += 1
        for broker in cluster.brokers.values():
            broker.lose_power()
        cluster.note(f"all machines lose their power, and {cluster.disk.lost_bytes} bytes so far")
        for broker in cluster.brokers.values():
            if broker.session is not None:
                cluster.zookeeper.expire(broker.session.session_id)
            broker.start()
