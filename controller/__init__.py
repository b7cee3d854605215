"""Layer 2: ZooKeeper access, election, the event thread, state machines, broker channels."""

if __name__ == "controller":  # imported from a directory on sys.path, not as `odradek.controller`
    from _odradek_aliases import redirect

    redirect(__name__, __file__)
