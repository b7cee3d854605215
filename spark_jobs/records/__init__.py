"""Record batches to Arrow columns and back, without a Python object for each record.

`decode_loop` finds batches and records in raw bytes, and `columns` gathers them into Arrow arrays. `decoder` joins the
two, and knows compression, isolation and offset ranges. `encoder` and `encode_loop` go the other way. `loops` compiles
both loops where llvmlite is installed.
"""
