cimport cython
from libc.stdint cimport int64_t

cimport odradek.log.records.slices_in_c as slices
from odradek.log.records.checked cimport CheckedBatch

cdef int64_t _MAX_JOINED_BYTES, _MAX_BATCHES, _LOG_OVERHEAD, _NOT_AS_SENT, _TRANSACTIONAL, _CONTROL, _MAX_INT64
cdef object _join


cdef class SharedWrite:
    cdef readonly int64_t first_offset, offset, offset_of_max
    cdef readonly object max_timestamp
    cdef readonly list batches
    cdef readonly dict continued
    cdef public int64_t room
    cdef int64_t last_indexable
    cdef object latest, producers

    cpdef int limit(self, int64_t room, latest, last_indexable) except -1

    @cython.locals(sent=CheckedBatch, batch=CheckedBatch, size=int64_t, last_offset=int64_t)
    cpdef take(self, batches, dict offsets)

    @cython.final
    cdef bint _fits(self, CheckedBatch batch, int64_t size, int64_t last_offset) except -1

    @cython.final
    @cython.locals(producer=object, is_transactional=bint)
    cdef bint _passes_producer(self, sender, CheckedBatch batch, int64_t last_offset) except -1

    @cython.locals(
        parts=list, batch=CheckedBatch, target=cython.uchar[::1], at=Py_ssize_t, size=Py_ssize_t, offset=int64_t
    )
    cpdef numbered(self, int64_t leader_epoch)
