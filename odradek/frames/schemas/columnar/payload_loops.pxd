# A method that returns nothing is an `int` here, so that its callers notice an exception without asking Python.

cimport cython
cimport odradek.log.records.slices_in_c as slices
from libc.stdint cimport int64_t as i64, uint8_t as u8, uint64_t as u64

cdef i64 BOOLEAN, BYTES, ENUM, FIXED, FIXED32, FIXED64, INT, LONG, NOTHING, RECORD, REFUSED, REPEATED, REST, STRING
cdef i64 UNION, VARINT
cdef i64 _MAX_DEPTH, _SLICE_BYTES, _INT32_MAX, _INT64_MAX, _HIGH_BITS, _NULL, _TRUE, _ALSE
cdef u64 _EACH_BYTE, _UINT64_MAX, _GOLDEN_RATIO, _FNV_PRIME

cdef struct Row:  # nodes.Node
    i64 op, child, next, cell, used, room
    i64 extent
    i64 number, oneof, is_closed
    i64 if_null, if_boolean, if_integer, if_float, if_string, if_array, if_object
    i64 name_start, name_end, label_end, is_required, least, most, key, others

cdef struct Cell:
    i64 first, second

cdef packed struct Word:
    i64 bits


@cython.locals(printable=u64, no_quote=u64, no_backslash=u64, others=u64, before=u64)
cdef inline i64 _plain_bytes(u64 bits) noexcept


cdef class Loop:
    cdef const u8[::1] data
    cdef const Word[:] words
    cdef const i64[:, ::1] spans
    cdef Row[::1] nodes
    cdef Cell[::1] cells
    cdef u8[::1] refused
    cdef i64 at, end

    @cython.locals(budget=i64)
    cpdef i64 read(self, i64 root, i64 row) except -1
    cdef int payload(self, i64 root, i64 row) except -1
    @cython.locals(cell=i64)
    cdef inline int put(self, i64 node, i64 index, i64 first, i64 second) except -1
    @cython.locals(cell=i64)
    cdef inline bint is_written(self, i64 node, i64 index) except -1
    @cython.locals(cell=i64, item=i64)
    cdef inline i64 new_item(self, i64 node, i64 index) except -1
    @cython.locals(child=i64, room=i64, op=i64, item=i64, first=i64, cell=i64)
    cdef int numbers(self, i64 node, i64 index, i64 count) except -1
    @cython.locals(start=i64)
    cdef inline i64 skip(self, i64 size) except -1
    @cython.locals(at=i64)
    cdef inline i64 byte(self) except -1
    @cython.locals(at=i64, end=i64, value=i64, shift=int, byte=i64)
    cdef inline i64 varint(self) except? -99
    @cython.locals(byte=i64)
    cdef i64 with_sign(self, i64 value) except? -99
    @cython.locals(bits=i64)
    cdef inline i64 zigzag(self) except? -99
    @cython.locals(start=i64, value=i64, place=int, byte=i64)
    cdef i64 fixed32(self) except -1
    @cython.locals(start=i64, value=i64)
    cdef inline i64 number(self, i64 node, i64 op) except? -99
    @cython.locals(at=i64, end=i64)
    cdef inline int span(self, i64 node, i64 index, i64 size) except -1
    @cython.locals(lead=int, low=int, high=int, after=i64, position=i64)
    cdef inline i64 character(self, i64 at, i64 end) except -1


cdef class AvroLoop(Loop):
    cdef int payload(self, i64 root, i64 row) except -1
    @cython.locals(node=i64, op=i64)
    cdef int values(self, i64 following, i64 index, i64 depth) except -1
    @cython.locals(number=i64, node=i64)
    cdef inline i64 branch(self, i64 union, i64 index) except -1
    @cython.locals(count=i64, _=i64)
    cdef int blocks(self, i64 node, i64 index, i64 depth) except -1


cdef class ProtobufLoop(Loop):
    cdef int payload(self, i64 root, i64 row) except -1
    @cython.locals(last=i64, tag=i64, node=i64, wire=i64, oneof=i64)
    cdef int fields(self, i64 message, i64 index, i64 depth) except -1
    @cython.locals(start=i64, value=i64)
    cdef inline i64 short_varint(self) except -1
    @cython.locals(node=i64)
    cdef inline i64 field(self, i64 message, i64 last, i64 number) except -1
    @cython.locals(item=i64, op=i64, outer_end=i64)
    cdef int items(self, i64 node, i64 index, i64 wire, i64 depth) except -1
    @cython.locals(op=i64, outer_end=i64)
    cdef inline int value(self, i64 node, i64 index, i64 wire, i64 depth) except -1
    @cython.locals(outer_end=i64, start=i64)
    cdef inline i64 enter(self) except -1
    cdef inline int scalar(self, i64 node, i64 index, i64 wire) except -1


cdef class JsonLoop(Loop):
    cdef u8[::1] writable
    cdef i64 text_start, text_end

    cdef int payload(self, i64 root, i64 row) except -1
    cdef inline int peek(self) except -1
    @cython.locals(byte=int)
    cdef inline int token(self) except -1
    cdef inline bint takes(self, int byte) except -1
    cdef inline int expect(self, int byte) except -1
    cdef inline int keep(self, i64 part, i64 index, i64 first, i64 second) except -1
    @cython.locals(byte=int, start=i64)
    cdef int value(self, i64 node, i64 index, i64 depth) except -1
    @cython.locals(count=i64)
    cdef int items(self, i64 node, i64 index, i64 depth) except -1
    @cython.locals(count=i64, required=i64, expected=i64, child=i64, item=i64)
    cdef int properties(self, i64 node, i64 index, i64 depth) except -1
    @cython.locals(label=i64, size=i64)
    cdef inline bint takes_label(self, i64 node) except -1
    cdef inline bint are_same(self, i64 one, i64 other, i64 size) except -1
    @cython.locals(node=i64, size=i64, name=i64)
    cdef i64 named(self, i64 parent, i64 expected) except -1
    @cython.locals(has_f=bint, letters=i64)
    cdef int word(self, i64 node, i64 index) except -1
    @cython.locals(start=i64, is_negative=bint, first=i64, size=i64, is_small=bint, value=i64)
    cdef inline int numeral(self, i64 node, i64 index) except -1
    @cython.locals(start=i64, at=i64)
    cdef inline i64 digits(self) except -1
    @cython.locals(value=i64, at=i64, fitting=i64, digit=i64)
    cdef inline i64 integer(self) except -2
    cdef inline int string(self) except -1
    @cython.locals(at=i64, byte=int, plain=i64)
    cdef inline i64 characters(self) except -1
    @cython.locals(start=i64, out=i64)
    cdef int unescape(self) except -1
    @cython.locals(more=int, place=int)
    cdef inline i64 write_character(self, i64 out, i64 code) except -1
    @cython.locals(byte=i64, code=i64, low=i64)
    cdef inline i64 escaped(self) except -1
    @cython.locals(code=i64, byte=i64, start=i64, at=i64)
    cdef inline i64 hexadecimal(self) except -1


@cython.locals(row=i64, start=i64, end=i64, sign=u8, place=i64)
cpdef widen_integers(const u8[::1] data, const i64[:, ::1] spans, u8[::1] out)

@cython.locals(row=i64, found=u64, at=i64)
cpdef hash_keys_of_maps(const u8[::1] data, const i64[::1] offsets, const i64[::1] owners, i64[::1] out)
