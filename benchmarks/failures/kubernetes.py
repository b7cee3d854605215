"""Measures the longest wait of a write while Helm rolls three brokers on a real Kubernetes of one node.

    python -m benchmarks.failures.kubernetes [--rounds 2] [--megabytes 3] [--quick]

A librdkafka producer with acks=all writes to six partitions. The first rollout of each round changes a setting. The
second changes the image's tag, and so also restarts the embedded ZooKeeper. It needs what the suite `kubernetes` needs.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from tests.kubernetes.cluster import kubernetes
from tests.kubernetes.images import OTHER_TAG
from tests.kubernetes.writer import writing

_RECORD_BYTES = 10_000
_HELM = "helm upgrade --install odradek docker/chart --wait --reuse-values --set replicas=3,pods.shareNodes=true"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--megabytes", type=float, default=3, help="written each second")
    parser.add_argument("--quick", action="store_true", help="one rollout, with few records")
    options = parser.parse_args()
    changes = [
        change
        for number in range(options.rounds)
        for change in (
            rf"settings.log\.retention\.hours={number + 1}",
            f"image.tag={(OTHER_TAG, 'latest')[number % 2]}",
        )
    ]
    rate = 20 if options.quick else round(options.megabytes * 1_000_000 / _RECORD_BYTES)
    with tempfile.TemporaryDirectory(prefix="kubernetes-") as folder, kubernetes(Path(folder)) as namespaces:
        streams = namespaces("streams")
        streams.run(_HELM)
        with writing(streams, {"bootstrap.servers": "odradek.streams.svc:9092"}, rate, _RECORD_BYTES) as writer:
            print("| Change | Acknowledged | Errors | Fewest copies in sync | Longest wait, s |\n|---|--:|--:|--:|--:|")
            for change in changes[: 1 if options.quick else None]:
                streams.run(f"{_HELM} --set '{change}'")
                seen = writer.seen()
                counts = f"{seen['acknowledged']:,} | {len(seen['failed'])} | {seen['fewest_in_sync']}"
                print(f"| `{change}` | {counts} | {seen['longest_wait_s']:.2f} |", flush=True)
            compared = writer.finish()
    print(f"\n{compared['missing']} acknowledged records are missing, and {compared['doubled']} are stored twice.")
    sys.exit(any(compared.values()))


if __name__ == "__main__":
    main()
