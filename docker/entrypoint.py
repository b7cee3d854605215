#!/opt/odradek/bin/python
"""The image's entry point; `odradek.container` has the logic, and docs/operations/image.md the rules.

The image also links this file to the start scripts of the other Kafka images.
"""

import sys

from odradek.container import start

if __name__ == "__main__":
    start.main(sys.argv[1:])
