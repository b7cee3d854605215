#!/opt/odradek/bin/python
"""The image's health check. Through a link named after `nc` or one of Kafka's tools, it acts as that tool."""

from __future__ import annotations

import sys

from odradek.container.tools import tool_for


def main() -> int:
    """Exit code 0 when healthy; one line says why not."""
    if tool := tool_for(sys.argv[0]):
        return tool(sys.argv[1:])
    from odradek.container import health

    return health.main()


if __name__ == "__main__":
    sys.exit(main())
