"""The applications' jars and virtual environments, fetched once for each content of `maven/` and `pypi/`."""

import hashlib
import subprocess
import sys
import venv
from pathlib import Path

from odradek.dev.zookeeper.apache import find_java
from tests.reference.kafka import FETCH_TIMEOUT_S, cache_folder
from tests.support.fetched import fetched_once
from tests.support.prerequisites import require, unavailable

HERE = Path(__file__).parent
PROGRAMS = HERE / "programs"
_COPY = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"
_SMALL_JVM = ("-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
_LOGGING = ("-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS")


def _folder_for(manifest):
    digest = hashlib.sha256(manifest.read_bytes()).hexdigest()[:12]
    return cache_folder() / "applications" / f"{manifest.stem}-{digest}"


def _fetch(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=FETCH_TIMEOUT_S, check=False)
    if done.returncode:
        unavailable(f"cannot fetch an application: {(done.stdout + done.stderr)[-1000:]}")


def jars(name: str) -> Path:
    """The folder with the jars of `maven/NAME.xml`."""
    pom = HERE / "maven" / f"{name}.xml"
    folder = _folder_for(pom)
    options = ("-q", "-B", "-ntp", "-DincludeScope=runtime", f"-DoutputDirectory={folder}")
    return fetched_once(folder, lambda: _fetch(require("mvn", "maven"), *options, "-f", pom, _COPY))


def java(name, directory, *arguments):
    """The command that runs a class of `directory` or of `maven/NAME.xml`, with temporary files in `directory`."""
    class_path = f"{directory}:{jars(name)}/*"
    return [find_java(), *_SMALL_JVM, *_LOGGING, f"-Djava.io.tmpdir={directory}", "-cp", class_path, *arguments]


def java_program(name, directory, main_class):
    """Compile a class of `programs/` into `directory`, and return the command that runs it."""
    compiler = [require("javac", "openjdk-17-jdk-headless"), *(f"-J{option}" for option in _SMALL_JVM), "-proc:none"]
    source = PROGRAMS / f"{main_class}.java"
    subprocess.run([*compiler, "-cp", f"{jars(name)}/*", "-d", directory, source], timeout=300, check=True)
    return java(name, directory, f"programs.{main_class}")


def python_program(name, file_name):
    """The command that runs a file of `programs/` with exactly the packages of `pypi/NAME.txt`."""
    requirements = HERE / "pypi" / f"{name}.txt"
    folder = _folder_for(requirements) / sys.implementation.cache_tag
    interpreter = folder / "bin" / "python"

    def install():
        venv.create(folder, symlinks=True)
        pip = (sys.executable, "-m", "pip", "--python", interpreter, "--disable-pip-version-check")
        _fetch(*pip, "install", "--quiet", "--no-compile", "--no-deps", "--requirement", requirements)

    fetched_once(folder, install)
    # -I keeps this checkout's packages, such as `log` and `network`, out of the application's path.
    return [interpreter, "-I", PROGRAMS / file_name]
