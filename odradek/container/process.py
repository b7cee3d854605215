"""The program of each broker in a container with several processes. The first one also runs the container's monitor."""

from __future__ import annotations

import sys

from odradek.broker.server.broker_server import BrokerServer
from odradek.container.plan import Plan
from odradek.container.service import Service
from odradek.platform.children.parent import end_with_parent
from odradek.processes.child import run_child
from odradek.processes.messages import Order


def _attend(order: Order, server: BrokerServer) -> None:
    layout, topics, is_kraft, server.zookeeper_directory = order.for_program
    if order.number == 0:
        Service(Plan(layout, {}, {}, topics=topics, is_kraft=is_kraft)).start_monitor(server)


if __name__ == "__main__":
    end_with_parent()
    sys.exit(run_child(int(sys.argv[1]), _attend))
