"""Checks for the Java that Spark needs. It imports only the standard library, so it can run before any installation."""

import os
import re
import subprocess


def require_java() -> None:
    home = os.environ.get("JAVA_HOME")
    java = os.path.join(home, "bin", "java") if home else "java"
    try:
        shown = subprocess.run([java, "-version"], capture_output=True, text=True, check=False).stderr
    except OSError:
        shown = ""
    version = re.search(r'version "(\d+)', shown)
    if version is None or int(version[1]) < 17:
        raise SystemExit(
            f"Spark needs Java 17, but `{java}` is {'older' if version else 'missing'}. "
            "Install it (Debian: apt-get install openjdk-17-jre-headless), or set JAVA_HOME."
        )


if __name__ == "__main__":
    require_java()
