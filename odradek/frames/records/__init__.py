"""Record batches to Arrow columns and back, without a Python object for each record.

`column_loops` has all that is done for each record. `decoder` knows compression, isolation and offset ranges, and
`columns` makes its Arrow arrays. `encoder` goes the other way.
"""
