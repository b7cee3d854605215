cimport cython
from libc.stdint cimport int64_t

cimport odradek.log.records.slices_in_c as slices
from odradek.log.records.checked cimport CheckedBatch, unread
from odradek.log.records.compression.expansion cimport expand
from odradek.log.records.core cimport Reader

cdef int64_t _STEP_COST, _HEADER_SIZE, _LOG_OVERHEAD, _CODEC_MASK, _UINT32
cdef int64_t _APPEND_TIME, _FIRST_CODEC, _OF_ATTRIBUTES, _NO_WALK, _NULL_KEY, _UNORDERED
cdef int64_t _ODD_TIMESTAMP, _WRONG_MAX_TIMESTAMP, _QUICK_LIMIT, _SMALL_BYTES, _SMALL_EXPANSION
cdef int64_t _CHECKED_AT, _MAX_COPIED
cdef object _MAX_INT64, _CHECKED, _crc32c


cpdef scan(records, int64_t max_size, int64_t stop, budget)

@cython.locals(
    size=int64_t, base=int64_t, length=int64_t, magic=int64_t, crc=int64_t, attributes=int64_t,
    delta=int64_t, earliest=int64_t, latest=int64_t, producer=int64_t, epoch=int64_t, sequence=int64_t, count=int64_t,
    codec=int64_t, found=int64_t, most=int64_t, least=int64_t, largest=object, smallest=object,
    computed=int64_t, is_odd=bint, is_wrong=bint, checked=CheckedBatch,
)
cpdef CheckedBatch scan_opened(Reader reader, int64_t max_size, int64_t stop, budget)

@cython.locals(left=int64_t, limit=int64_t, highest=int64_t, spent=int64_t)
cpdef expand_within(budget, int64_t codec, Reader payload)
