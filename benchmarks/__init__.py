"""Benchmarks, in folders by the question that they answer. Each runs as `python -m benchmarks.FOLDER.NAME`.

`matrix`, `request_path` and `suite` are programs themselves, and `method` has what the benchmarks share.
"""
