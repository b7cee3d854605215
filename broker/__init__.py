"""Layer 3: the daemon: configuration, request handlers, replication, coordinators."""

if __name__ == "broker":  # imported from a directory on sys.path, not as `odradek.broker`
    from _odradek_aliases import redirect

    redirect(__name__, __file__)
