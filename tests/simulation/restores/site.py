"""One partition on brokers 1, 2 and 3, with the steps that the stories of restores are drawn from."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from itertools import count
from pathlib import Path
from random import Random

from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_controller
from odradek.controller.zk.znodes.restore_mark import try_mark
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from odradek.network.protocol.replica_tags import MARK, HeldBack, carried
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.scripted_site import TP, Site
from tests.simulation.zookeeper import ModelSession, ZooKeeperModel
from tests.support import wire

REPLICAS = (1, 2, 3)
SESSION_MS = 1_000


class DrawnSite(Site):
    """`values` are the acknowledged records, in order. Each value is written once, so no two histories share one."""

    def __init__(self, cluster: Cluster, counts: Counter[str]) -> None:
        super().__init__(cluster, cluster.patch)
        self.rng = Random(f"{cluster.seed} restores")
        self.min_isr = self.rng.choice((1, 1, 2))
        self.counts = counts
        self._numbers = count()

    @property
    def up(self) -> list[int]:
        return [number for number in REPLICAS if self.cluster.brokers[number].up]

    @property
    def controller(self) -> int:
        return decode_controller(self.cluster.zookeeper.nodes[paths.CONTROLLER].data).broker_id

    def shuffled(self, numbers=REPLICAS) -> list[int]:
        return self.rng.sample(list(numbers), len(numbers))

    def pause(self, ms: int) -> None:
        self.cluster.runtime.run_for(ms)

    def create(self, **config: str) -> None:
        """Broker 4 has no replica, and takes no further part."""
        self.begin(0, min_insync_replicas=self.min_isr, **config)
        self.stop(4)
        self.wait(lambda: paths.CONTROLLER in self.cluster.zookeeper.nodes)
        self.write(2)

    def write(self, batches: int) -> None:
        """Each batch is sent once, with `acks=all`, if there is a leader."""

        def attempt(client, values):
            with suppress(ConnectionFailed):
                request = wire.produce_request(TP.topic, wire.batch(values))
                request.timeout_ms = 500
                if not client.ask(leader, request, 9).responses[0].partition_responses[0].error_code:
                    self.values += values
            return True

        for _ in range(batches):
            values = [b"value %d" % next(self._numbers) for _ in range(2)]
            if (leader := self.state.leader) in self.up:
                self.run(lambda client, values=values: attempt(client, values))

    def end(self, *numbers: int) -> None:
        """Each is stopped or killed."""
        for number in numbers:
            is_killed = self.rng.random() < 0.4 or not self.cluster.brokers[number].serving
            self.cluster.note(f"broker {number} is {'killed' if is_killed else 'stopped'}")
            (self.kill if is_killed else self.stop)(number)

    def start(self, *numbers: int) -> None:
        self.cluster.note(f"starting {numbers}")
        super().start(*numbers)

    def start_rest(self) -> None:
        self.start(*self.shuffled([number for number in REPLICAS if number not in self.up]))

    def live(self, steps: int) -> None:
        """Ordinary life: brokers come and go, and the producer writes."""
        for _ in range(steps):
            number = self.rng.choice(REPLICAS)
            if number not in self.up:
                self.start(number)
            elif len(self.up) > 1:
                self.end(number)
            self.pause(400)
            self.write(self.rng.choice((0, 1, 3)))
        self.pause(self.rng.choice((0, 600)))  # for the followers' high watermarks

    def raise_epochs(self, *numbers: int) -> None:
        """These restart in turn, and a record follows."""
        for number in numbers:
            self.stop(number)
            self.start(number)
            self.wait(lambda number=number: number in self.state.isr and self.state.leader > 0)
        self.pause(300)
        self.write(1)

    def restore(self, backup: ZooKeeperModel) -> None:
        """While no broker runs. The sessions in the backup expire together, or in turn."""
        self.cluster.note("ZooKeeper is restored")
        restored = self.cluster.zookeeper = backup.copy()
        spread_ms = self.rng.choice((0, 0, 500))
        for session in restored.session_ids:
            after_ms = SESSION_MS + self.rng.randint(0, spread_ms)
            self.cluster.runtime.after(after_ms, lambda session=session: restored.expire(session))

    def mark_restored(self) -> None:
        """As the command does."""
        zk = ZkClient(ModelSession(self.cluster.zookeeper))
        self.wait(lambda: try_mark(zk))
        zk.close()
        self.cluster.note("ZooKeeper is marked as restored")

    def voidings(self, since: int = 0) -> list[bool]:
        """From a write to ZooKeeper on: whether a voided state (True) or a leader was written, without repetitions."""
        found: list[bool] = []
        for _, write in self.cluster.zookeeper.writes[since:]:
            data = getattr(write, "data", None) or b""
            is_voided = write.path.endswith("/eligible") and b"restored" in data
            is_led = write.path == paths.partition_state(TP) and b'"leader":-1' not in data
            if (is_voided or is_led) and found[-1:] != [is_voided]:
                found.append(is_voided)
        return found

    def reported_ahead(self) -> list[int]:
        """What `odradek cluster health` asks."""
        request = DescribeLogDirsRequest(topics=[], unknown_tags=MARK)
        return [number for number in self.up if carried(self.ask(number, request, 4), HeldBack).outside]

    def segments(self, number: int) -> dict[str, bytes]:
        files = Path(self.cluster.brokers[number].directory).glob(f"*/{TP}/*.log")
        return {file.name: file.read_bytes() for file in files}

    def come_to_rest(self) -> list[int]:
        """Until every replica is in the ISR or reported as ahead. Returns the latter."""
        self.start_rest()
        for _ in range(10):
            self.pause(1_000)
            ahead, state = self.reported_ahead(), self.state
            if state.leader > 0 and sorted([*state.isr, *ahead]) == list(REPLICAS):
                self.pause(500)
                return ahead
        raise InvariantBroken(Invariant.REPLICAS_RECOVER, f"{TP} stays {self.state}, and {ahead} are reported as ahead")

    def served(self) -> list[bytes]:
        return self.stored(self.state.leader, "*.log")

    def set_aside(self) -> set[bytes]:
        return {value for number in REPLICAS for value in self.stored(number, "*.salvaged")}

    def check_served(self, values: list[bytes], invariant: Invariant = Invariant.DURABILITY) -> None:
        served = self.served()
        if lost := [value for value in values if value not in served]:
            raise InvariantBroken(invariant, f"leader {self.state.leader} lacks {len(lost)} records, from {lost[0]} on")

    def check_agreement(self) -> None:
        for number in self.state.isr:
            if self.stored(number, "*.log") != self.served():
                raise InvariantBroken(Invariant.REPLICAS_AGREE, f"broker {number} differs from its leader")
