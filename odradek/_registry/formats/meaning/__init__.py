"""Changes that a format's own rules allow, but under which a reader silently takes a writer's value for another.

Each module's `changes` leaves out what makes a reader fail, since that is for the compatibility level to judge.
"""
