cimport cython
from libc.stdint cimport int64_t, uint64_t

cimport odradek.log.records.slices_in_c as slices

cdef int _STEPS_IN_SLICE
cdef object _MIN_INT64, _MAX_INT64


@cython.final
cdef class Reader:
    cdef readonly object source
    cdef const unsigned char[::1] data
    cdef unsigned char[::1] room
    cdef Py_ssize_t room_size
    cdef bint is_in_room
    cdef readonly Py_ssize_t at, end
    cdef int steps
    cdef public object meter
    cdef readonly int64_t count, index, timestamp_delta, offset_delta, header_count
    cdef readonly Py_ssize_t records_end, record_at, record_end, fields_at, headers_at
    cdef readonly Py_ssize_t key_at, key_size, value_at, value_size, name_at, name_size, content_at, content_size

    cpdef int open(self, data) except -1
    cpdef inline int seek(self, Py_ssize_t start, Py_ssize_t end) except -1
    cdef inline int step(self) except -1

    @cython.locals(at=Py_ssize_t)
    cpdef inline Py_ssize_t skip(self, int64_t size) except -1

    @cython.locals(at=Py_ssize_t)
    cpdef inline int64_t fixed(self, int size) except? -99

    @cython.locals(at=Py_ssize_t, value=uint64_t, byte=uint64_t, shift=int)
    cpdef uint64_t groups(self, int bits) except? 99

    @cython.locals(at=Py_ssize_t, value=uint64_t, high=uint64_t, half=int64_t)
    cpdef inline int64_t number(self, int bits) except? -99

    @cython.locals(size=int64_t)
    cpdef inline Py_ssize_t field(self) except -2

    cpdef inline bytes bytes_at(self, Py_ssize_t at, Py_ssize_t size)

    cpdef int begin(self, Py_ssize_t start, Py_ssize_t end, int64_t count) except -1

    @cython.locals(size=int64_t)
    cpdef bint next(self) except -1

    @cython.locals(_=int64_t)
    cdef int _check_headers(self) except -1

    @cython.locals(size=Py_ssize_t)
    cpdef int next_header(self) except -1

    cpdef bytes key(self)
    cpdef bytes value(self)

    @cython.locals(_=int64_t, headers=list, name=bytes)
    cpdef tuple headers(self)


@cython.final
cdef class Writer:
    cdef readonly object buffer
    cdef unsigned char[::1] data
    cdef public Py_ssize_t size
    cdef Py_ssize_t body_at
    cdef int length_size

    @cython.locals(at=Py_ssize_t)
    cpdef inline Py_ssize_t reserve(self, Py_ssize_t size) except -1

    cdef int _grow(self, Py_ssize_t size) except -1

    @cython.locals(at=Py_ssize_t)
    cpdef inline int put_byte(self, uint64_t byte) except -1

    @cython.locals(at=Py_ssize_t, index=Py_ssize_t)
    cpdef inline int put_fixed(self, int64_t value, int size) except -1

    cpdef inline int put_groups(self, uint64_t value) except -1

    @cython.locals(half=uint64_t)
    cpdef inline int put_number(self, int64_t value) except -1

    @cython.locals(to=Py_ssize_t)
    cpdef inline int put_slice(self, const unsigned char[::1] source, Py_ssize_t at, Py_ssize_t size) except -1

    cpdef inline int put(self, const unsigned char[::1] source) except -1
    cpdef object view(self)

    @cython.locals(size=Py_ssize_t)
    cpdef bytes take(self)

    cpdef int begin_record(self, int64_t timestamp_delta, int64_t offset_delta) except -1
    cpdef int put_field(self, const unsigned char[::1] source, Py_ssize_t at, Py_ssize_t size) except -1

    @cython.locals(size=Py_ssize_t, to=Py_ssize_t)
    cpdef int put_nullable(self, content) except -1

    @cython.locals(size=int64_t, record_at=Py_ssize_t, to=Py_ssize_t)
    cpdef int end_record(self) except -1

    @cython.locals(size=Py_ssize_t)
    cpdef int put_record(self, timestamp_delta, int64_t offset_delta, key, value, headers) except -1

    cpdef int copy_record(self, Reader reader, int64_t timestamp_delta, int64_t offset_delta) except -1


@cython.locals(rest=int64_t, size=int)
cpdef int number_size(int64_t value) noexcept
