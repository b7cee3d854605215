"""Layer 0: clock, timing wheel, timer, delayed operations and purgatory, scheduler."""

if __name__ == "timer":  # imported from a directory on sys.path, not as `odradek.timer`
    from _odradek_aliases import redirect

    redirect(__name__, __file__)
