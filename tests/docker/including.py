"""The project of docs/start/compose.md that includes the cluster, beside a copy of our Compose files."""

import re
import shutil

import yaml

from tests.docker.engine import BASE_TAG, Engine
from tests.docker.stack import Stack
from tests.docker.stand_ins import COMPOSE, compose_program
from tests.support.paths import ROOT
from tests.support.prerequisites import require


class Including:
    """`docker` is the copy's folder, which a test may change. The images are built from the repository."""

    def __init__(self, engine, directory):
        require("micromamba", "micromamba")
        self.stack = Stack(engine, base_image=BASE_TAG, zookeeper_image="odradek-test-zookeeper:1")
        self.stack.compose("build")
        self.docker, self._project = directory / "docker", directory / "shop"
        self.docker.mkdir()
        self._project.mkdir()
        for path in (ROOT / "compose.yaml", ROOT / "docker" / ".env", *ROOT.glob("docker/docker-compose*.yml")):
            shutil.copy(path, directory / path.relative_to(ROOT))
        page = (ROOT / "docs/start/compose.md").read_text()
        text = re.search(r"`shop/compose.yaml`:\n\n```yaml\n(.*?)```", page, re.DOTALL)[1]
        (self._project / "compose.yaml").write_text(text.replace("python:3.12-slim", BASE_TAG))

    def override(self, services):
        path = self.docker / "docker-compose.yml"
        content = yaml.safe_load(path.read_text())
        for name, changes in services.items():
            content["services"][name] |= changes
        path.write_text(yaml.safe_dump(content))

    def compose(self, *arguments):
        engine = Engine(self.stack.engine.environment | self.stack.variables)
        return engine.run(str(compose_program(COMPOSE["installed"])), *arguments, cwd=self._project).stdout
