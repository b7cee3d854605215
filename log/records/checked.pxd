cimport cython
from libc.stdint cimport int64_t


@cython.final
cdef class CheckedBatch:
    cdef public object data, min_timestamp, max_timestamp, detail
    cdef public int64_t traits, last_offset_delta, producer_id, producer_epoch, base_sequence, memory_bytes

    @cython.locals(other=CheckedBatch)
    cpdef CheckedBatch copy(self)


@cython.locals(batch=CheckedBatch)
cpdef CheckedBatch unread(data, int64_t traits)
