"""Layer 1: wire protocol, reactor, request channel, handler pool, broker-to-broker client."""

if __name__ == "network":  # imported from a directory on sys.path, not as `odradek.network`
    from _odradek_aliases import redirect

    redirect(__name__, __file__)
