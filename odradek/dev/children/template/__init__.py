"""Starts the servers of test clusters as forks of a process that has imported their code: the template.

    a user's program ── template ─┬─ keeper ── supervisor
                                  ├─ keeper ── ZooKeeper
                                  └─ keeper ── broker

The owner of a server is the process that has asked for it. Only a parent learns an exit status, and the template may
die, so each server has a parent of its own. This keeper reports the status to the owner, and kills the server when the
owner has gone. A user's process is never forked.
"""
