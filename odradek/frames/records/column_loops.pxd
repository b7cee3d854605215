cimport cython
cimport odradek.log.records.slices_in_c as slices
from libc.stdint cimport int32_t, int64_t

from odradek.client.java_hash cimport murmur2
from odradek.log.records.core cimport Reader, Writer

cdef bytes _FIELD_BYTES
cdef Py_ssize_t _ROWS_IN_SLICE, _RECORD_OVERHEAD, _HEADER_OVERHEAD


@cython.locals(at=Py_ssize_t, end=Py_ssize_t, found=Py_ssize_t, size=int64_t, magic=int, field=int)
cpdef Py_ssize_t find_batches(Reader reader, int64_t[:, ::1] table) except -1

@cython.locals(row=Py_ssize_t, batch=Py_ssize_t)
cpdef int find_records(
    Reader reader,
    const int64_t[:, ::1] batches,
    int64_t[:, ::1] deltas,
    int64_t[:, ::1] keys,
    int64_t[:, ::1] values,
    int64_t[:, ::1] headers,
) except -1

@cython.locals(row=Py_ssize_t, record=Py_ssize_t, _=int64_t)
cpdef int find_headers(
    Reader reader, const int64_t[:, ::1] headers, int64_t[:, ::1] names, int64_t[:, ::1] contents
) except -1


@cython.final
cdef class Fields:
    cdef const unsigned char[::1] data
    cdef const int64_t[:, ::1] edges

    @cython.locals(size=int64_t, nulls=Py_ssize_t, row=Py_ssize_t)
    cpdef Py_ssize_t measure(self, int32_t[::1] offsets) except -1

    @cython.locals(row=Py_ssize_t, start=int64_t, end=int64_t, to=Py_ssize_t)
    cpdef int join(self, unsigned char[::1] target) except -1

    @cython.locals(row=Py_ssize_t, start=int64_t, end=int64_t)
    cpdef int hash(self, int64_t[::1] hashes) except -1

    @cython.locals(end=int64_t)
    cdef inline int64_t size(self, Py_ssize_t row) except? -1

    @cython.locals(start=int64_t, end=int64_t)
    cdef inline int put(self, Writer writer, Py_ssize_t row) except -1


@cython.final
cdef class RowWriter:
    cdef const int64_t[::1] timestamps
    cdef const int64_t[:, ::1] headers
    cdef Fields keys, values, names, contents

    @cython.locals(size=int64_t, index=Py_ssize_t, row=Py_ssize_t, header=int64_t)
    cpdef int64_t room(self, const int64_t[::1] rows) except? -1

    @cython.locals(count=Py_ssize_t, row=Py_ssize_t, size=Py_ssize_t, base=int64_t, largest=int64_t, timestamp=int64_t)
    cpdef tuple fill(self, Writer writer, const int64_t[::1] rows, int64_t limit)

    @cython.locals(first=int64_t, end=int64_t, header=int64_t)
    cdef int _put(self, Writer writer, Py_ssize_t row, int64_t timestamp_delta, int64_t offset_delta) except -1
