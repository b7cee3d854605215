"""Compares the two decoders on more seeds.

python -m tests.spark.decoders FIRST COUNT [avro] [protobuf] [json]
"""

import sys
from collections import Counter

from tests.spark.decoders.compare import FORMATS, compare

first, count = map(int, sys.argv[1:3])
for name in sys.argv[3:] or FORMATS:
    counts = Counter()
    for seed in range(first, first + count):
        try:
            counts += compare(name, seed)
        except Exception as error:
            error.add_note(f"{name}, seed {seed}")
            raise
    print(name, *(f"{key}={value}" for key, value in sorted(counts.items())), sep="\t")
