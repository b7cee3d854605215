cimport cython
from libc.stdint cimport uint64_t

cdef uint64_t _MIX, _SEED, _MASK

@cython.locals(h=uint64_t, k=uint64_t, at=Py_ssize_t, end=Py_ssize_t)
cpdef uint64_t murmur2(const unsigned char[::1] data, Py_ssize_t start, Py_ssize_t size) except? 99
