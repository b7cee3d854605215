"""Rewords errors for callers of the Python API. The supervisor and the client word theirs for the command line."""

from __future__ import annotations

import re

_REWORDED = {
    # Commands do not find a program's cluster by themselves, so they would show another one.
    r"; (?:`odradek [^`]*` shows|see `odradek )[^;\n]*": "",
    r" \(`odradek produce --compression zstd`\)": "",
    r"or use --if-not-exists to keep the existing topic": "or remove the topic first with delete_topic() or reset()",
    r"start more brokers, or use a smaller --replication-factor": "use more brokers, or a smaller replication_factor",
    r"first port with --port": "first port with port=, or free ports with port=0",
    r"choose another --port": "choose another port with port=, or free ports with port=0",
    r"--port (\d+) is too high": r"port=\1 is too high",
    r"--data-dir (.*) cannot be written": r"data_dir \1 cannot be written",
    r"with --brokers (\d+)": r"with brokers=\1",
    r"another --data-dir": "another data_dir",
    r"; use --restart to restart brokers that exit": "; start_broker() starts one again",
    r"--override (.*) is not KEY=VALUE": r"config has an empty key: \1",
    r"Invalid value for '--(brokers|port)'": r"Invalid value for \1",
    r"Invalid value for '--data-dir'": "Invalid value for data_dir",
    r"Invalid value for '--log-level'": "Invalid value for log_level",
    r"Invalid value for '--ready-timeout-ms'": "Invalid value for timeout, in milliseconds",
}


def for_python(text: str) -> str:
    for pattern, replacement in _REWORDED.items():
        text = re.sub(pattern, replacement, text)
    return text
