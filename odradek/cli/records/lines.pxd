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
    cdef object send, flush
    cdef public Py_ssize_t limit, known_to_fit
    cdef Py_ssize_t buffered
    cdef readonly dict pending
    cdef Writer spare

    @cython.locals(is_sticky=bint, is_untried=bint, batch=Pending, writer=Writer, start=Py_ssize_t)
    cpdef int add(self, key, value, tuple headers, int64_t timestamp, number, int64_t partition) except -1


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


@cython.final
cdef class Renderer:
    cdef Reader reader
    cdef list texts
    cdef object base_offset, base_timestamp
    cdef bint has_deltas
    cdef Py_ssize_t size
    cdef readonly int64_t count, done

    cpdef int begin(self, Reader reader, offset, timestamp, bint has_deltas) except -1

    @cython.locals(reader=Reader)
    cpdef bint render(self, list parts, int64_t first, int64_t end, int64_t maximum) except -1

    @cython.locals(texts=list, before=Py_ssize_t, part=Part, text=bytes)
    cpdef int add(self, list parts) except -1

    cpdef int skip(self) except -1
    cpdef bint is_full(self) except -1
    cpdef object offset(self)
    cdef object _timestamp(self)

    @cython.locals(reader=Reader)
    cdef bytes _text(self, Part part)


@cython.locals(text=str)
cpdef bytes json_field(bytes data)
