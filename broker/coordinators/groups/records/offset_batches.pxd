cimport cython

from odradek.log.records.core cimport Writer

cdef object _REST


@cython.locals(
    writer=Writer, delta=Py_ssize_t, start=Py_ssize_t, end=Py_ssize_t, index_at=Py_ssize_t, offset_at=Py_ssize_t,
    has_epoch=bint, encoded=bytes, fields=cython.uchar[::1],
)
cpdef offsets_batch(group_id, offsets, version, now_ms, codec=*)
