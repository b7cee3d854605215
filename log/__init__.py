"""Layer 1: record batches, segments, indexes, partition logs, recovery, cleaner, log manager."""

if __name__ == "log":  # imported from a directory on sys.path, not as `odradek.log`
    from _odradek_aliases import redirect

    redirect(__name__, __file__)
