cimport cython
from libc.stdint cimport int64_t

from odradek.client.java_hash cimport murmur2
from odradek.log.records.core cimport Reader, Writer

cdef Py_ssize_t _BUFFERED_BYTES, _DELTA_BYTES, _TEXT_BYTES
cdef int _TEXT, _KEY, _VALUE, _HEADERS, _OFFSET, _TIMESTAMP


@cython.final
cdef class TextFormat:
    cdef object separator, null_marker, encode_key, encode_value

    cdef object _field(self, text, encode, name)


@cython.final
cdef class Pending:
    cdef readonly Writer writer
    cdef readonly list numbers
    cdef readonly int64_t base_timestamp, max_timestamp


@cython.final
cdef class Batcher:
    cdef readonly int64_t partitions
    cdef int64_t sticky
    cdef bint is_fixed
    cdef public bint uses_crc32
    cdef public object before_hashing
    cdef object send, flush
    cdef public Py_ssize_t limit, known_to_fit
    cdef Py_ssize_t buffered
    cdef readonly dict pending
    cdef Writer spare

    @cython.locals(is_sticky=bint, is_untried=bint, batch=Pending, writer=Writer, start=Py_ssize_t)
    cpdef int add(self, key, value, tuple headers, int64_t timestamp, number, int64_t partition, Reader reader=*) except -1


@cython.final
cdef class Intake:
    cdef object parse, key
    cdef tuple headers
    cdef bint is_placed
    cdef public object number
    cdef public bint has_records

    @cython.locals(record=tuple, partition=int64_t)
    cpdef int add(self, Batcher batcher, texts, now, check) except -1


@cython.final
cdef class Part:
    cdef int kind
    cdef bytes text
    cdef object convert


cdef class Walker:
    cdef Reader reader
    cdef object first_time, last_time, accepts, base_offset, base_timestamp
    cdef bint has_deltas
    cdef int64_t first_delta, last_delta
    cdef readonly int64_t count, done

    cpdef int begin(self, Reader reader, offset, timestamp, bint has_deltas) except -1

    @cython.locals(reader=Reader, is_in_time=bint)
    cpdef bint walk(self, int64_t first, int64_t end, int64_t maximum) except -1

    cpdef int add(self) except -1
    cpdef int skip(self) except -1
    cpdef bint is_full(self) except -1
    cpdef object offset(self)
    cdef int64_t timestamp_delta(self) noexcept
    cdef object timestamp(self)

    @cython.locals(reader=Reader)
    cdef object record(self)


cdef class Forwarder(Walker):
    cdef Batcher batcher
    cdef public int64_t partition
    cdef public object shift
    cdef readonly object oldest

    cpdef int add(self) except -1


cdef class Renderer(Walker):
    cdef public list parts
    cdef list texts
    cdef Py_ssize_t size

    cpdef int add(self) except -1

    @cython.locals(texts=list, before=Py_ssize_t, part=Part, text=bytes)
    cpdef int render(self, list parts) except -1

    cpdef bint is_full(self) except -1

    @cython.locals(reader=Reader)
    cdef bytes _text(self, Part part)


@cython.locals(text=str)
cpdef bytes json_field(bytes data)
