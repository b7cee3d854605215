cimport cython
from libc.stdint cimport int64_t

cimport odradek.log.records.slices_in_c as slices

cdef int64_t _POSITIONS, _HASHES, _GROUP, _KEYS_IN_SLICE


@cython.final
cdef class KeyTable:
    cdef int64_t[::1] slots, homes
    cdef int64_t capacity, touched
    cdef readonly int64_t size, start, used
    cdef unsigned char[::1] recent
    cdef public object read

    @cython.locals(index=Py_ssize_t, slot=int64_t, key=bytes)
    cpdef Py_ssize_t enter(self, list keys, const int64_t[::1] offsets, Py_ssize_t first, int64_t limit) except -1

    @cython.locals(index=Py_ssize_t, slot=int64_t, key=bytes, flags=cython.uchar[::1], result=object)
    cpdef object are_newest(self, list keys, const int64_t[::1] offsets)

    @cython.locals(count=Py_ssize_t, index=Py_ssize_t, touched=int64_t, at=int64_t)
    cdef int _prepare(self, list keys, Py_ssize_t first) except -1

    cdef inline int64_t _home(self, key) except -1
    cdef inline int64_t _offset_in(self, int64_t slot) except? -2

    @cython.locals(hashed=int64_t, slot=int64_t, content=int64_t)
    cdef int64_t _slot(self, bytes key, int64_t home) except -2

    @cython.locals(size=int64_t, at=int64_t, index=int64_t)
    cdef bint _is_at(self, bytes key, int64_t position) except -1

    @cython.locals(size=int64_t, at=int64_t, index=int64_t)
    cdef int _store(self, bytes key) except -1
