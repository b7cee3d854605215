cimport cython
from libc.stdint cimport int64_t

from odradek.log.records.checked cimport CheckedBatch
from odradek.log.records.core cimport Reader
from odradek.log.records.scan.produced cimport scan_opened

cdef int64_t _PARTITIONS_IN_SLICE, _TRANSACTIONAL


cdef class Scans:
    cdef readonly object routes, work
    cdef object may_block
    cdef Reader reader

    @cython.locals(listed=list, concerning=list, memory=int64_t, batch=CheckedBatch, concerns=int64_t)
    cpdef tuple of_topic(self, key, dict known, dict sent, int64_t stop, dict batches)
