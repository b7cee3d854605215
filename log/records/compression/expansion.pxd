cimport cython
from libc.stdint cimport int64_t

cimport odradek.log.records.slices_in_c as slices
from odradek.log.records.core cimport Reader

cdef int64_t _FREE_PIECES, _BYTES_PER_PIECE, _GZIP, _SNAPPY, _LZ4, _ZSTD, _MAX_PIECE, _LZ4_BLOCK
cdef int64_t _XERIAL_MAGIC, _PLAIN_LZ4, _MAX_COPIED, _PRODUCED, _MAGIC_0
cdef int64_t _ZSTD_MAGIC, _ZSTD_SKIPPABLE, _ZSTD_LONGEST_HEADER, _ZSTD_LAST, _ZSTD_TYPE, _ZSTD_ONE_BYTE
cdef int64_t _ZSTD_BLOCK, _ZSTD_MAX_KEPT
cdef object _snappy_block, _lz4_block, _zstd_parameters, _zstd_header_size, _ZSTD_UNKNOWN_SIZE


@cython.final
@cython.no_gc
cdef class Pieces:
    cdef Reader reader
    cdef int64_t start, codec, limit, origin, block_max, lowest_kept
    cdef bint has_checksums, ends_with_checksum, had_empty_block
    cdef object stream, rest, context, frame

    cdef int open(self, Reader reader, int64_t codec, int64_t limit, int64_t origin) except -1
    cpdef object next(self)

    @cython.locals(parts=list, size=int64_t, index=Py_ssize_t)
    cdef object join(self, bint is_quick)

    cdef object _next(self)
    cdef object _damage(self, error)

    @cython.locals(at=Py_ssize_t)
    cdef object _take(self, int64_t size)

    cdef int _spend(self, int64_t size) except -1

    @cython.locals(reader=Reader, size=int64_t)
    cdef object _next_snappy(self)

    cdef int _end_xerial_header(self, bint has_magic) except -1

    @cython.locals(reader=Reader, start=Py_ssize_t, announced=int64_t, plain=object)
    cdef object _snappy(self, int64_t size)

    @cython.locals(reader=Reader, header=int64_t, word=int64_t, size=int64_t)
    cdef object _next_lz4(self)

    @cython.locals(
        reader=Reader, start=Py_ssize_t, blocks=int64_t, is_last=bint, word=int64_t, size=int64_t, piece=object
    )
    cdef object _next_zstd(self)

    @cython.locals(reader=Reader, start=Py_ssize_t, magic=int64_t, window=object)
    cdef bint _open_zstd_frame(self) except -1

    @cython.locals(at=Py_ssize_t, word=int64_t, index=Py_ssize_t)
    cdef int64_t _little_endian(self, Py_ssize_t size) except -1


@cython.locals(pieces=Pieces)
cpdef object expand(Reader reader, int64_t codec, int64_t limit, int64_t origin, bint is_quick)
