"""Runs a broker in which one method blocks for ever once a file exists: `TARGET TRIGGER python -m odradek ...`."""

import pkgutil
import sys
import threading
from pathlib import Path

from odradek.cli.main import main

if __name__ == "__main__":
    target, trigger = sys.argv[1:3]
    path, _, name = target.rpartition(".")
    owner = pkgutil.resolve_name(path)
    original = getattr(owner, name)

    def blocked_by_the_test(*args, **kwargs):
        if Path(trigger).exists():
            Path(trigger).write_text("blocked")
            threading.Event().wait()
        return original(*args, **kwargs)

    setattr(owner, name, blocked_by_the_test)
    del sys.argv[1:6]
    main()
