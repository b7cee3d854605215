"""A broker's log directories.

One `LogDir` owns each directory: its files (`files.py`), its state, the rules that admit work to it (`admission.py`),
and the threads that do that work (`log_dir.py`). `watch.py` finds the calls that hang, and updates the states.
"""
