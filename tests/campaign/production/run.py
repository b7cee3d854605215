"""One run of the production profile: deploy, write under faults, read back, check."""

from __future__ import annotations

import argparse
import contextlib
import logging
import pickle
import resource
import shutil
import signal
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from tests.campaign import java_client
from tests.campaign.checker import History
from tests.campaign.production.availability import Observer, wait_for_all
from tests.campaign.production.checks import check_records, check_stored, compacted_away
from tests.campaign.production.deployment import Deployment
from tests.campaign.production.faults import Faults
from tests.campaign.production.groups import Groups
from tests.campaign.production.plan import Topic, plan_topics
from tests.campaign.production.read_back import read_with_spark
from tests.campaign.production.transactions import Transactions
from tests.campaign.production.workload import Workload
from tests.campaign.production.writers import Writers
from tests.support.cluster import CLOCK
from tests.support.ensemble import Ensemble
from tests.support.replication import log_content


def report(text: str) -> None:
    """Wall-clock times, to match the brokers' logs."""
    print(time.strftime("%H:%M:%S"), text, flush=True)


def main(options: argparse.Namespace) -> int:
    """The exit code. Logs, data and the clients' history are kept unless the run passes."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    logging.getLogger("kazoo").setLevel(logging.ERROR)
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    directory = Path(tempfile.mkdtemp(prefix="odradek-production-"))
    report(f"{options.topics} topics, {options.groups} groups, seed {options.seed}, in {directory}")
    if reason := java_client.missing():
        report(f"librdkafka replaces the Java client: {reason}")
    history = History()
    with contextlib.ExitStack() as stack:
        try:
            problems = _run(stack, directory, history, options)
            (directory / "problems.txt").write_text("\n".join(problems))
            assert not problems, "\n".join([f"{len(problems)} violations", *problems[:20]])
        except BaseException as error:
            report(f"FAILED: {error}\nlogs and data: {directory}")
            stack.close()
            (directory / "history.pickle").write_bytes(pickle.dumps(history))
            raise
    shutil.rmtree(directory)
    report("PASSED: no record was lost, changed or duplicated")
    return 0


def _run(stack: contextlib.ExitStack, directory: Path, history: History, options: argparse.Namespace) -> list[str]:
    topics, limit_s = plan_topics(options.topics), options.limit_seconds
    deployment = Deployment(directory, stack.enter_context(Ensemble(directory)))
    stack.callback(deployment.cluster.kill)
    _deploy(deployment, topics, limit_s)

    writers = Writers(deployment, topics, history, options.rate, options.seed)
    stack.callback(writers.close)
    transactions = Transactions(deployment, topics, history, options.seed)
    stack.callback(transactions.stop)
    groups = Groups(deployment, topics, history, options.groups)
    stack.callback(groups.close)
    workload = Workload(writers, transactions, groups)
    report("clients started")

    faults = Faults(deployment, workload, options.seed, limit_s, report)
    faults.run(options.minutes)
    workload.finish_writing(limit_s)
    report(f"recovery times (limit {limit_s} s):")
    for (kind, condition), times in faults.times.items():
        figures = f"median {statistics.median(times):5.1f} s, max {max(times):5.1f} s"
        report(f"  {kind:16}{condition:26}{len(times):3} checks, {figures}")
    by_writer = Counter(one.writer for one in history.acknowledged)
    report(f"{by_writer.total()} records acknowledged: {dict(by_writer)}")
    report(f"transactions: {dict(Counter(history.transfers.values()))}, errors {dict(transactions.errors)}")
    return _verify(deployment, topics, history, workload, limit_s)


def _deploy(deployment: Deployment, topics: Sequence[Topic], limit_s: float) -> None:
    observer = Observer(deployment)
    for broker in deployment.cluster.brokers:
        broker.start()
    for broker in deployment.cluster.brokers:
        broker.wait_listening()
    wait_for_all({"registered": observer.unregistered}, CLOCK.monotonic_ms(), limit_s)
    report("brokers started")
    deployment.provision(topics)
    wait_for_all({"users and ACLs": lambda: observer.unpropagated("canary")}, CLOCK.monotonic_ms(), limit_s)
    report(f"created {sum(topic.partitions for topic in topics)} partitions with 3 replicas each")


def _verify(
    deployment: Deployment, topics: Sequence[Topic], history: History, workload: Workload, limit_s: float
) -> list[str]:
    problems = []
    groups = workload.groups
    ends = {one.place: one.offset + 1 for one in history.acknowledged if one.offset is not None}
    try:
        for condition in ({"groups caught up": lambda: groups.behind(ends)}, {"groups": groups.record_offsets}):
            wait_for_all(condition, CLOCK.monotonic_ms(), limit_s, workload.check)
    except AssertionError as error:
        problems.append(str(error))
    groups.close()
    report(f"groups read {len(groups.consumed)} records, committed {len(history.commits)} offsets")
    report(f"consumer errors: {dict(groups.errors)}")
    problems += groups.excess_deadlocks()

    rows = read_with_spark(deployment)
    compacted = {topic.name for topic in topics if topic.compacted}
    removed = compacted_away(history, rows, compacted)
    report(f"Spark read {len(rows)} records; compaction removed {len(removed)}")
    if not removed:
        problems.append("not compacted: the cleaner removed no record")
    problems += check_records(history, rows, groups.consumed, compacted)
    for topic in topics:
        for place in () if topic.compacted else topic.places:
            replicas = [log_content(broker, *place) for broker in deployment.cluster.brokers]
            problems += check_stored(place, topic.config["compression.type"], replicas)
    return problems
