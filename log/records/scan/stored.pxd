cimport cython
from libc.stdint cimport int64_t

cimport odradek.log.records.slices_in_c as slices
from odradek.log.records.compression.expansion cimport expand
from odradek.log.records.core cimport Reader, Writer

cdef int64_t _LENGTH, _EPOCH, _MAGIC, _CRC, _ATTRIBUTES, _DELTA, _TIMESTAMP, _PRODUCER, _COUNT
cdef int64_t _OVERHEAD, _MIN_MESSAGE, _ORDER_FIELDS, _HEADER, _MAX_INT64, _TWO_TO_32, _SMALL_BATCH
cdef int64_t _STORED, _LIMIT
cdef const unsigned char[::1] _RESTART


@cython.final
cdef class Chunk:
    cdef object view
    cdef const unsigned char[::1] data
    cdef int64_t size

    cdef inline int64_t int32(self, Py_ssize_t at) except? -99
    cdef inline int64_t uint32(self, Py_ssize_t at) except -1
    cdef inline int64_t int64(self, Py_ssize_t at) except? -99

    @cython.locals(at=int64_t, size=int64_t, after=int64_t, is_tried=bint)
    cpdef int64_t intact(self, int64_t end) except -1

    cdef bint _is_intact(self, int64_t at, int64_t size) except -1

    @cython.locals(at=int64_t, last=int64_t, size=int64_t, to=size_t, index=size_t, crc=int64_t, joined=cython.uchar[::1], copy=object)
    cdef int64_t _pass_small(self, int64_t start, int64_t end) except -1


@cython.final
cdef class Order:
    cdef int64_t start, end, until, following, low, high, stop, epoch
    cdef readonly int64_t position, whole_position, whole_offset, count
    cdef readonly bint has_gap
    cdef readonly object fault

    @cython.locals(
        at=int64_t, offset=int64_t, size=int64_t, magic=int, delta=int64_t, epoch=int64_t, needed=int64_t,
        is_framed=bint, is_next=bint,
    )
    cpdef int64_t follow(self, Chunk chunk, int min_magic, bint is_whole, epoch_at) except -1


cdef int64_t _bounded(offset) except -2


@cython.final
cdef class Column:
    cdef object items
    cdef int64_t[::1] numbers
    cdef Py_ssize_t size

    cpdef inline int put(self, int64_t number) except -1
    cdef int _grow(self) except -1


@cython.final
cdef class Columns:
    cdef readonly Column rows, offsets, bases
    cdef readonly Writer heads, kinds
    cdef readonly list keys, values
    cdef readonly int64_t base_offset, attributes

    @cython.locals(
        reader=Reader, parts=list, ends=Column, start=int64_t, records=int64_t, at=int64_t, work=int64_t, first=int64_t, size=int64_t, attributes=int64_t,
        count=int64_t,
    )
    cpdef int64_t add_batches(self, Chunk chunk, int64_t end, bint has_keys, bint has_values, int64_t max_work) except -1

    @cython.locals(
        expanded=Reader, source=Reader, index=Py_ssize_t, at=int64_t, start=int64_t, end=int64_t, base=int64_t,
        count=int64_t,
    )
    cdef int _add_records(self, Chunk chunk, Reader reader, plain, Column ends, bint has_values) except -1

    cpdef inline int add_record(self, int64_t offset, int64_t base, key, bint lacks_value) except -1


@cython.locals(seen=dict, full=int64_t[::1], found=list, index=Py_ssize_t, producer_id=int64_t, count=int64_t)
cpdef list last_of_each(const int64_t[:] producer_ids, int64_t most)


@cython.final
cdef class Indexer:
    cdef int64_t base_offset, interval, indexed, indexed_timestamp
    cdef readonly int64_t size, max_timestamp, offset_of_max_timestamp
    cdef readonly Writer offset_entries, time_entries

    @cython.locals(index=Py_ssize_t, position=int64_t)
    cpdef int add(
        self, const int64_t[:] positions, const int64_t[:] last_offsets, const int64_t[:] timestamps,
        int64_t offset_room, int64_t time_room,
    ) except -1


@cython.locals(
    reader=Reader, writer=Writer, has_base=bint, base=int64_t, largest=int64_t, last_delta=int64_t, delta=int64_t,
    timestamp=int64_t,
)
cpdef tuple copy_records(records, const unsigned char[::1] flags, int64_t old_base, bint has_deltas, new_base)

cdef bint _sum_fits(int64_t base, int64_t delta) noexcept
