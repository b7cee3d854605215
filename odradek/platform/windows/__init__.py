"""The counterparts for Windows. Only `odradek.platform` and the start of a child process import them.

Each module asserts the platform, so that mypy checks it only with `--platform win32`.
"""
