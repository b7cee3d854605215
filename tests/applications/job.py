"""The scenario that all applications share: a broker is killed in the middle of the job, and comes back."""

import contextlib

from odradek.platform.children.child import ManagedProcess
from tests.applications.records import PARTITIONS, Orders, Results, create_topics
from tests.support import commands
from tests.support.coordinators import GROUP, coordinator_of
from tests.support.polling import eventually
from tests.support.replication import partitions_of, seen_partitions

STEP = 5
"""Inputs written at a time, about ten times a second."""
PHASE = 300
"""Inputs written while the broker is offline, and again after its return. Also the limit of the backlog."""


class Job:
    """An application's processes and the test's clients, all of which `cleanup` ends."""

    def __init__(self, cluster, directory, cleanup):
        self.cluster, self.directory, self.cleanup = cluster, directory, cleanup
        self.written = 0
        self._processes = []

    def start(self, name, command):
        """Start a process that must run until `stop`."""
        log_file = self.directory / f"{name}.log"
        process = ManagedProcess(name, list(map(str, command)), log_file, directory=self.directory)
        self.cleanup.callback(process.stop)
        self._processes.append(process)

    def stop(self):
        """Stop the processes in reverse order, so that no result can follow the final check."""
        while self._processes:
            process = self._processes.pop()
            assert process.is_running, _log_of(process)
            process.stop()

    def wait(self, condition, what, ignoring=()):
        """The first true value of `condition()`. Fails at once if a process exits."""

        def checked():
            for process in self._processes:
                assert process.is_running, f"{process.name} exited with {process.poll()}\n{_log_of(process)}"
            return condition()

        return eventually(checked, lambda: "\n".join([what, *map(_log_of, self._processes)]), ignoring=ignoring)

    def orders(self, cluster=None):
        return self.cleanup.enter_context(contextlib.closing(Orders(cluster or self.cluster)))

    def results(self, topic, cluster=None):
        cluster = cluster or self.cluster
        self.wait(lambda: seen_partitions(cluster.running[0], topic), f"the topic {topic} exists")
        return self.cleanup.enter_context(contextlib.closing(Results(cluster, topic)))

    def coordinator(self, key, key_type=GROUP):
        """A victim: the coordinator of a group or a transactional id."""
        return lambda: coordinator_of(self.cluster, key, key_type)

    def controller(self):
        """A victim: the controller."""
        with self.cluster.client() as client:
            return self.cluster.brokers[client.metadata([]).controller_id]

    def process_orders(self, command, victim):
        """Run a program from the topic `orders` to the topic `results` through a kill; the results by account."""
        create_topics(self.cluster, "orders", "results")
        self.start("application", [*command, self.cluster.bootstrap])
        results = self.results("results")
        self.run_through_a_kill(self.orders().write, results, victim)
        self.stop()
        return results.by_key()

    def run_through_a_kill(self, write, results, victim):
        """Feed the job with `write(numbers)`, each number of which yields one result, and kill the broker `victim()`.

        The kill is in mid-job: every partition has results before it, input is written right up to it, and the
        results of later input must all arrive while the broker is offline.
        """
        unrelated = results.count() - self.written

        def backlog():
            return self.written + unrelated - results.count()

        def feed():
            if backlog() >= PHASE:
                return False
            write(range(self.written + 1, self.written + 1 + STEP))
            self.written += STEP
            return True

        def feed_until(condition, what):
            def step():
                feed()
                return condition()

            self.wait(step, what)

        def complete_phase(what):
            end = self.written + PHASE
            feed_until(lambda: self.written >= end, f"progress {what}")
            self.wait(lambda: backlog() <= 0, f"all results {what}")

        feed_until(lambda: self.written - backlog() >= PHASE // 3, "the first results")
        feed_until(lambda: results.partitions_seen == set(PARTITIONS), "results in every partition")
        broker = victim()
        assert broker.broker_id in {leader for leader, _, _ in partitions_of(broker, results.topic).values()}
        self.wait(feed, "room for more input")
        broker.kill()
        complete_phase(f"without broker {broker.broker_id}")

        broker.start()
        feed_until(lambda: seen_partitions(broker, results.topic) and self._is_in_sync(), "all replicas are in sync")
        elected = commands.run("elect-leaders", "--all", "--bootstrap-server", self.cluster.bootstrap)
        assert elected.code == 0, elected
        complete_phase(f"after the return of broker {broker.broker_id}")

    def _is_in_sync(self):
        with self.cluster.client() as client:
            topics = client.metadata().topics.values()
        return all(len(each.isr) == len(each.replicas) for topic in topics for each in topic.partitions.values())


def _log_of(process):
    return f"--- {process.log_file}\n{process.log_tail(40)}"
