"""The application's topics."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Self

FILE = Path(__file__).with_name("topics.yaml")


class Topics:
    def __init__(self, servers: str, name: str = "orders") -> None:
        self.servers = servers
        self.placed = name
        self.accepted = f"{name}-accepted"
        self.dead_letters = f"{name}-dead-letters"
        self.revenue = f"{name}-revenue"
        self.group = f"{name}-service"
        # Below level 3, librdkafka does not log each attempt to reach a broker that is down.
        self.client_config = {"bootstrap.servers": servers, "log_level": "2"}

    @classmethod
    def from_command_line(cls, description: str | None) -> Self:
        """The topics, created if necessary, on the cluster that the program's argument names."""
        parser = argparse.ArgumentParser(description=description)
        parser.add_argument("address", help="HOST:PORT of a broker")
        topics = cls(parser.parse_args().address)
        topics.create()
        return topics

    def create(self) -> None:
        """Apply topics.yaml to the cluster, with this instance's names."""
        with tempfile.TemporaryDirectory() as directory:
            file = Path(directory, FILE.name)
            file.write_text(FILE.read_text().replace("orders", self.placed))
            command = [sys.executable, "-m", "odradek", "apply", str(file), "-b", self.servers, "--force"]
            if subprocess.run(command, stdout=subprocess.DEVNULL).returncode:
                raise SystemExit(f"The topics cannot be created at {self.servers}.")
