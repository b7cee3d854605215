# Compiled code cimports this file as `slices`. What is not declared here still comes from `slices.py`.

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport int32_t, int64_t, uint32_t
from libc.string cimport memcmp, memmove

# The checks of indexes make even the shortest method look too long for a plain `inline`.
cdef extern from *:
    """
    #undef CYTHON_INLINE
    #define CYTHON_INLINE inline __attribute__((always_inline))
    """


cdef inline int copy(
    unsigned char[::1] target, Py_ssize_t to, const unsigned char[::1] source, Py_ssize_t at, Py_ssize_t size
) except -1:
    if to < 0 or at < 0 or not 0 < size <= min(target.shape[0] - to, source.shape[0] - at):
        raise IndexError("a copy lies outside its buffer")
    memmove(&target[to], &source[at], size)
    return 0


cdef inline int copy_bytes(unsigned char[::1] target, Py_ssize_t to, bytes content) except -1:
    cdef Py_ssize_t size = len(content)
    if to < 0 or size > target.shape[0] - to:
        raise IndexError("a copy lies outside its buffer")
    if size:
        memmove(&target[to], <const char*>content, size)
    return 0


cdef inline bint has_at(const unsigned char[::1] source, Py_ssize_t at, bytes content) except -1:
    cdef Py_ssize_t size = len(content)
    return not size or (0 <= at <= source.shape[0] - size and memcmp(&source[at], <const char*>content, size) == 0)


cdef inline int32_t int32(const unsigned char[::1] source, Py_ssize_t at) except? -99:
    if not 0 <= at <= source.shape[0] - 4:
        raise IndexError("a number lies outside its buffer")
    cdef const unsigned char* first = &source[at]
    return <int32_t>(<uint32_t>first[0] << 24 | first[1] << 16 | first[2] << 8 | first[3])


cdef inline int64_t fixed(const unsigned char[::1] source, Py_ssize_t at, int size) except? -99:
    if at < 0 or not 0 < size <= source.shape[0] - at:
        raise IndexError("a number lies outside its buffer")
    cdef const unsigned char* first = &source[at]
    cdef int64_t value = <signed char>first[0]
    cdef int index
    for index in range(1, size):
        value = value * 0x100 + first[index]
    return value


cdef inline bytes copy_of(const unsigned char[::1] source, Py_ssize_t at, Py_ssize_t size):
    if at < 0 or not 0 <= size <= source.shape[0] - at:
        raise IndexError("a copy lies outside its buffer")
    return (<const char*>&source[at])[:size] if size else b""


cdef inline int put_fixed(unsigned char[::1] target, Py_ssize_t to, int64_t value, int size) except -1:
    if to < 0 or not 0 < size <= target.shape[0] - to:
        raise IndexError("a number lies outside its buffer")
    cdef unsigned char* first = &target[to]
    cdef int index
    for index in range(size):
        first[size - 1 - index] = value & 0xFF
        value >>= 8
    return 0


cdef inline bint is_writable(buffer) except -1:
    cdef Py_buffer view
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    cdef bint writable = not view.readonly
    PyBuffer_Release(&view)
    return writable


cdef inline Py_ssize_t copy_all(unsigned char[::1] target, source) except -1:
    cdef Py_buffer view
    PyObject_GetBuffer(source, &view, PyBUF_SIMPLE)
    cdef Py_ssize_t size = view.len
    if 0 < size <= target.shape[0]:
        memmove(&target[0], view.buf, size)
    PyBuffer_Release(&view)
    if size > target.shape[0]:
        raise IndexError("a copy lies outside its buffer")
    return size
