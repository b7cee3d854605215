/* Reads Produce requests and their batches, and returns summaries. It keeps no state and decides nothing.
 *
 * Its twins in Python are `python_walk.py`, `python_scan.py` and `broker/requests/produce/wire.py`.
 *
 * Another thread may write to the buffer while the GIL is released. Each byte is therefore read once, through a
 * volatile pointer, and every length is compared with the remaining space before the cursor moves.
 */

#define Py_LIMITED_API 0x030B0000
#include <Python.h>

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

/* Up to this size a walk takes about a millisecond at worst, which is less than waiting to get the GIL back. */
#define MAX_BYTES_WITH_GIL (1024 * 1024)

#define VARINT_BYTES 5
#define VARLONG_BYTES 10

#define HEADER_SIZE 61
#define LOG_OVERHEAD 12
#define ATTRIBUTES_OFFSET 21
#define CODEC_MASK 0x07
#define SNAPPY 2
#define LZ4 3
#define TOPIC_ID_BYTES 16

/* As in `log/records/traits.py`. */
enum {
    SENT_WITH_APPEND_TIME = 0x08,
    TRANSACTIONAL = 0x10,
    CONTROL = 0x20,
    FIRST_CODEC = 1 << 8,
    UNKNOWN_CODEC = 0xE0 << 8,
    MISFRAMED = 1 << 16,
    OVERSIZED = 1 << 17,
    WRONG_CHECKSUM = 1 << 18,
    NUMBERED = 1 << 19,
    MISCOUNTED = 1 << 20,
    NULL_KEY = 1 << 21,
    UNORDERED = 1 << 22,
    ODD_TIMESTAMP = 1 << 23,
    WRONG_MAX_TIMESTAMP = 1 << 24,
};

typedef struct {
    const volatile uint8_t *at;
    const volatile uint8_t *end;
} Cursor;

typedef struct {
    int64_t max_timestamp_delta;
    int64_t min_timestamp_delta;
    bool offsets_in_sequence;
    bool null_keys;
} Summary;

typedef enum { VALID, BAD_LENGTH, BAD_SIZE, BAD_FIELDS, BAD_HEADER_COUNT, NO_HEADER_KEY, BYTES_LEFT } Fault;

/* The position of a fault: the record's index, the number that it declared, and the bytes that remained. */
typedef struct {
    long long index;
    long long declared;
    long long remaining;
} Place;

typedef struct {
    int64_t base_offset, length, magic, crc, attributes, last_offset_delta, base_timestamp, max_timestamp;
    int64_t producer_id, producer_epoch, base_sequence, count;
} Header;

/* The result of a scan. The records' timestamps are `base_timestamp` plus a delta, which may not fit in 64 bits. */
typedef struct {
    long long traits;
    Header header;
    long long memory;
    int64_t base_timestamp;
    Summary summary;
} Scan;

typedef struct {
    PyObject *invalid_record_error, *crc32c, *snappy_decompress, *lz4_decompress, *checked_batch;
    PyObject *expand, *free_bytes; /* names in a budget */
} State;

#define FOR_EACH_OBJECT(act, state) \
    for (PyObject **each = (PyObject **)(state); each < (PyObject **)((State *)(state) + 1); each++) act(*each)

/* Reads groups of seven bits, low group first. Bits beyond the 64th are dropped. */
static inline bool read_groups(Cursor *cursor, int max_bytes, uint64_t *result)
{
    uint64_t value = 0;
    for (int shift = 0; shift < 7 * max_bytes && cursor->at < cursor->end; shift += 7) {
        uint8_t byte = *cursor->at++;
        value |= (uint64_t)(byte & 0x7F) << shift;
        if (byte < 0x80) {
            *result = value;
            return true;
        }
    }
    return false;
}

static inline int64_t from_zigzag(uint64_t value)
{
    return (int64_t)(value >> 1) ^ -(int64_t)(value & 1);
}

/* As in Kafka, the bits of a fifth byte that do not fit in 32 are dropped. */
static inline bool read_varint(Cursor *cursor, int64_t *result)
{
    uint64_t value;
    if (!read_groups(cursor, VARINT_BYTES, &value))
        return false;
    *result = from_zigzag(value & UINT32_MAX);
    return true;
}

static inline bool read_varlong(Cursor *cursor, int64_t *result)
{
    uint64_t value;
    if (!read_groups(cursor, VARLONG_BYTES, &value))
        return false;
    *result = from_zigzag(value);
    return true;
}

static inline bool skip(Cursor *cursor, int64_t size)
{
    if (size > cursor->end - cursor->at)
        return false;
    cursor->at += size;
    return true;
}

/* Skips a length and as many bytes. Every negative length means null. */
static inline bool skip_field(Cursor *cursor, bool *is_null)
{
    int64_t length;
    if (!read_varint(cursor, &length))
        return false;
    *is_null = length < 0;
    return length < 0 || skip(cursor, length);
}

static inline Fault skip_headers(Cursor *record, Place *place)
{
    int64_t count;
    bool is_null;
    if (!read_varint(record, &count))
        return BAD_FIELDS;
    if (count < 0 || count > record->end - record->at) {
        place->declared = count;
        return BAD_HEADER_COUNT;
    }
    for (; count > 0; count--) {
        if (!skip_field(record, &is_null))
            return BAD_FIELDS;
        if (is_null)
            return NO_HEADER_KEY;
        if (!skip_field(record, &is_null))
            return BAD_FIELDS;
    }
    return VALID;
}

/* Walks the fields of one record, which must fill `record` exactly. */
static inline Fault walk_record(Cursor record, Summary *summary, Place *place)
{
    int64_t timestamp_delta, offset_delta;
    bool null_key, null_value;
    if (!skip(&record, 1) /* attributes */
        || !read_varlong(&record, &timestamp_delta) || !read_varint(&record, &offset_delta)
        || !skip_field(&record, &null_key) || !skip_field(&record, &null_value))
        return BAD_FIELDS;
    Fault fault = skip_headers(&record, place);
    if (fault != VALID)
        return fault;
    if (place->index == 0 || timestamp_delta > summary->max_timestamp_delta)
        summary->max_timestamp_delta = timestamp_delta;
    if (place->index == 0 || timestamp_delta < summary->min_timestamp_delta)
        summary->min_timestamp_delta = timestamp_delta;
    summary->offsets_in_sequence &= offset_delta == place->index;
    summary->null_keys |= null_key;
    return record.at == record.end ? VALID : BAD_FIELDS;
}

/* Walks `count` records, which must fill `batch` exactly. Uses no Python object. */
static Fault walk(Cursor batch, long long count, Summary *summary, Place *place)
{
    for (place->index = 0; place->index < count; place->index++) {
        int64_t length;
        if (!read_varint(&batch, &length))
            return BAD_LENGTH;
        const volatile uint8_t *fields = batch.at;
        if (length < 0 || !skip(&batch, length)) {
            place->declared = length;
            place->remaining = batch.end - batch.at;
            return BAD_SIZE;
        }
        Fault fault = walk_record((Cursor){fields, batch.at}, summary, place);
        if (fault != VALID)
            return fault;
    }
    place->remaining = batch.end - batch.at;
    return place->remaining ? BYTES_LEFT : VALID;
}

static PyObject *raise_fault(PyObject *error, Fault fault, const Place *place)
{
    switch (fault) {
    case BAD_LENGTH:
        return PyErr_Format(error, "the length of record %lld is cut off or too long", place->index);
    case BAD_SIZE:
        return PyErr_Format(error, "record %lld declares %lld bytes, but only %lld remain", place->index,
                            place->declared, place->remaining);
    case BAD_HEADER_COUNT:
        return PyErr_Format(error, "invalid header count %lld in a record", place->declared);
    case NO_HEADER_KEY:
        return PyErr_Format(error, "a header has no key");
    case BYTES_LEFT:
        return PyErr_Format(error, "%lld bytes remain after the %lld declared records", place->remaining, place->index);
    default:
        return PyErr_Format(error, "the fields of record %lld do not match its declared size", place->index);
    }
}

static PyObject *as_tuple(const Summary *summary)
{
    PyObject *largest = PyLong_FromLongLong(summary->max_timestamp_delta);
    PyObject *smallest = largest ? PyLong_FromLongLong(summary->min_timestamp_delta) : NULL;
    PyObject *result = NULL;
    if (smallest)
        result = PyTuple_Pack(4, largest, smallest, summary->offsets_in_sequence ? Py_True : Py_False,
                              summary->null_keys ? Py_True : Py_False);
    Py_XDECREF(largest);
    Py_XDECREF(smallest);
    return result;
}

/* Like every function below that returns bool, it returns false with an exception set. */
static bool summarize_buffer(PyObject *error, const Py_buffer *data, long long count, long long start, long long end,
                             Summary *summary)
{
    if (start < 0 || start > end || end > data->len)
        return PyErr_Format(error, "the records lie outside the %zd bytes of data", data->len);
    if (count < 0)
        return PyErr_Format(error, "record count %lld is negative", count);

    const uint8_t *bytes = data->len ? data->buf : (const void *)""; /* an empty buffer may have no address */
    Place place = {0, 0, 0};
    *summary = (Summary){0, 0, true, false};
    PyThreadState *released = end - start > MAX_BYTES_WITH_GIL ? PyEval_SaveThread() : NULL;
    Fault fault = walk((Cursor){bytes + start, bytes + end}, count, summary, &place);
    if (released)
        PyEval_RestoreThread(released);
    return fault == VALID || raise_fault(error, fault, &place);
}

/* Converts an int. One beyond 64 bits becomes the nearest that fits, which no data satisfies either. */
static bool as_number(PyObject *object, long long *result)
{
    int overflow;
    *result = PyLong_AsLongLongAndOverflow(object, &overflow);
    if (overflow)
        *result = overflow > 0 ? LLONG_MAX : LLONG_MIN;
    return *result != -1 || !PyErr_Occurred();
}

static PyObject *summarize(PyObject *module, PyObject *const *args, Py_ssize_t nargs)
{
    long long count, start, end;
    Py_buffer data;
    if (nargs != 4)
        return PyErr_Format(PyExc_TypeError, "summarize() takes 4 positional arguments but %zd were given", nargs);
    if (!as_number(args[1], &count) || !as_number(args[2], &start) || !as_number(args[3], &end))
        return NULL;
    /* While the buffer is exported, its owner cannot resize or free it. */
    if (PyObject_GetBuffer(args[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;
    State *state = PyModule_GetState(module);
    Summary summary;
    bool is_valid = summarize_buffer(state->invalid_record_error, &data, count, start, end, &summary);
    PyBuffer_Release(&data);
    return is_valid ? as_tuple(&summary) : NULL;
}

/* A signed big-endian number of `size` bytes. */
static inline int64_t read_fixed(const volatile uint8_t *at, int size)
{
    uint64_t value = (uint64_t)(int64_t)(int8_t)*at;
    while (--size)
        value = value << 8 | *++at;
    return (int64_t)value;
}

static Header read_header(const volatile uint8_t *at)
{
    return (Header){
        .base_offset = read_fixed(at, 8),
        .length = read_fixed(at + 8, 4),
        .magic = read_fixed(at + 16, 1),
        .crc = read_fixed(at + 17, 4) & UINT32_MAX,
        .attributes = read_fixed(at + ATTRIBUTES_OFFSET, 2),
        .last_offset_delta = read_fixed(at + 23, 4),
        .base_timestamp = read_fixed(at + 27, 8),
        .max_timestamp = read_fixed(at + 35, 8),
        .producer_id = read_fixed(at + 43, 8),
        .producer_epoch = read_fixed(at + 51, 2),
        .base_sequence = read_fixed(at + 53, 4),
        .count = read_fixed(at + 57, 4),
    };
}

/* Calls a library with some bytes and an optional argument. The view has no owner, but the library does not keep it. */
static PyObject *call_with_bytes(PyObject *function, const volatile uint8_t *at, Py_ssize_t size, PyObject *argument)
{
    PyObject *view = PyMemoryView_FromMemory((char *)at, size, PyBUF_READ);
    PyObject *result = view ? PyObject_CallFunctionObjArgs(function, view, argument, NULL) : NULL;
    Py_XDECREF(view);
    return result;
}

static bool compare_checksum(const State *state, const Py_buffer *data, Scan *scan)
{
    const uint8_t *checked = (const uint8_t *)data->buf + ATTRIBUTES_OFFSET;
    PyObject *checksum = call_with_bytes(state->crc32c, checked, data->len - ATTRIBUTES_OFFSET, NULL);
    long long value;
    bool is_done = checksum && as_number(checksum, &value);
    Py_XDECREF(checksum);
    if (is_done && value != scan->header.crc)
        scan->traits |= WRONG_CHECKSUM;
    return is_done;
}

static bool scan_header(const State *state, const Py_buffer *data, long long max_size, Scan *scan)
{
    Header header = data->len < HEADER_SIZE ? (Header){0} : read_header(data->buf);
    if (header.magic != 2 || header.length + LOG_OVERHEAD != data->len) {
        scan->traits = MISFRAMED | (header.magic == 2 ? header.attributes & TRANSACTIONAL : 0);
        return true;
    }
    scan->header = header;
    scan->base_timestamp = header.max_timestamp;
    scan->traits = header.attributes & (SENT_WITH_APPEND_TIME | TRANSACTIONAL | CONTROL);
    scan->traits |= FIRST_CODEC << (header.attributes & CODEC_MASK);
    if (header.base_offset)
        scan->traits |= NUMBERED;
    if (header.last_offset_delta < 0 || header.last_offset_delta != header.count - 1
        || (header.base_sequence < 0 && header.producer_id >= 0))
        scan->traits |= MISCOUNTED;
    if (data->len <= max_size)
        return compare_checksum(state, data, scan);
    scan->traits |= OVERSIZED;
    return true;
}

static inline bool begins_with(Cursor cursor, const char *bytes, Py_ssize_t size)
{
    return cursor.end - cursor.at >= size && memcmp((const void *)cursor.at, bytes, size) == 0;
}

/* One block of snappy, bare or in version 1 of the xerial framing. It begins with the size of its content. */
static PyObject *expand_snappy_block(const State *state, Cursor block, long long limit)
{
    uint64_t size;
    if (begins_with(block, "\x82SNAPPY", 8)
        && !(skip(&block, 20) && read_fixed(block.at - 12, 4) == 1
             && read_fixed(block.at - 4, 4) == block.end - block.at))
        return NULL;
    Cursor start = block;
    if (!read_groups(&start, VARINT_BYTES, &size) || size > (uint64_t)limit)
        return NULL;
    return call_with_bytes(state->snappy_decompress, block.at, block.end - block.at, NULL);
}

/* One block of lz4, compressed or stored, between the frame header without options and the end mark. */
static PyObject *expand_lz4_block(const State *state, Cursor frame, long long limit, PyObject *as_object)
{
    if (!begins_with(frame, "\x04\x22\x4d\x18\x60\x40\x82", 7) || !skip(&frame, 11))
        return NULL;
    const volatile uint8_t *block = frame.at;
    int size = block[-4] | block[-3] << 8, flags = block[-2] | block[-1] << 8;
    if (!size || size > limit || flags & 0x7FFF || !skip(&frame, size) || !begins_with(frame, "\0\0\0", 4))
        return NULL;
    return flags ? PyBytes_FromStringAndSize((const char *)block, size)
                 : call_with_bytes(state->lz4_decompress, block, size, as_object);
}

/* For a small block the libraries take less time than their framing takes in Python, so they are called from here.
 * Whatever that does not yield, every fault included, is left to the budget and its readers. */
static PyObject *expand(const State *state, PyObject *records, const Py_buffer *data, int codec, PyObject *budget)
{
    Cursor payload = {(const uint8_t *)data->buf + HEADER_SIZE, (const uint8_t *)data->buf + data->len};
    PyObject *free_bytes = PyObject_GetAttr(budget, state->free_bytes), *plain = NULL;
    long long limit;
    if (free_bytes && as_number(free_bytes, &limit) && limit > 0 && data->len - HEADER_SIZE <= limit)
        plain = codec == SNAPPY ? expand_snappy_block(state, payload, limit)
                : codec == LZ4  ? expand_lz4_block(state, payload, limit, free_bytes)
                                : NULL;
    Py_XDECREF(free_bytes);
    if (plain || (PyErr_Occurred() && !PyErr_ExceptionMatches(PyExc_Exception)))
        return plain;
    PyErr_Clear();
    PyObject *number = PyLong_FromLong(codec);
    PyObject *slice = number ? PySequence_GetSlice(records, HEADER_SIZE, data->len) : NULL;
    plain = slice ? PyObject_CallMethodObjArgs(budget, state->expand, number, slice, NULL) : NULL;
    Py_XDECREF(number);
    Py_XDECREF(slice);
    return plain;
}

static bool summarize_compressed(const State *state, PyObject *records, const Py_buffer *data, PyObject *budget,
                                 Scan *scan)
{
    PyObject *expanded = expand(state, records, data, scan->header.attributes & CODEC_MASK, budget);
    Py_buffer plain;
    bool is_valid = expanded && PyObject_GetBuffer(expanded, &plain, PyBUF_SIMPLE) == 0;
    if (is_valid) {
        scan->memory = HEADER_SIZE + plain.len;
        is_valid =
            summarize_buffer(state->invalid_record_error, &plain, scan->header.count, 0, plain.len, &scan->summary);
        PyBuffer_Release(&plain);
    }
    Py_XDECREF(expanded);
    return is_valid;
}

static inline bool sum_fits(int64_t base, int64_t delta)
{
    return delta < 0 ? base >= INT64_MIN - delta : base <= INT64_MAX - delta;
}

static bool scan_records(const State *state, PyObject *records, const Py_buffer *data, PyObject *budget, Scan *scan)
{
    const Header *header = &scan->header;
    Summary *summary = &scan->summary;
    if (header->attributes & CODEC_MASK
            ? !summarize_compressed(state, records, data, budget, scan)
            : !summarize_buffer(state->invalid_record_error, data, header->count, HEADER_SIZE, data->len, summary))
        return false;
    if (header->attributes & SENT_WITH_APPEND_TIME)
        summary->max_timestamp_delta = summary->min_timestamp_delta = 0;
    else
        scan->base_timestamp = header->base_timestamp;
    int64_t base = scan->base_timestamp, most = summary->max_timestamp_delta, least = summary->min_timestamp_delta;
    if (summary->null_keys)
        scan->traits |= NULL_KEY;
    if (!summary->offsets_in_sequence)
        scan->traits |= UNORDERED;
    if (!sum_fits(base, least) || !sum_fits(base, most) || base + least < 0)
        scan->traits |= ODD_TIMESTAMP;
    if (!sum_fits(base, most) || base + most != header->max_timestamp)
        scan->traits |= WRONG_MAX_TIMESTAMP;
    return true;
}

static PyObject *as_sum(int64_t base, int64_t delta)
{
    if (sum_fits(base, delta))
        return PyLong_FromLongLong(base + delta);
    PyObject *left = PyLong_FromLongLong(base);
    PyObject *right = left ? PyLong_FromLongLong(delta) : NULL;
    PyObject *sum = right ? PyNumber_Add(left, right) : NULL;
    Py_XDECREF(left);
    Py_XDECREF(right);
    return sum;
}

/* A `CheckedBatch`, filled in place: its constructor would copy a plain tuple. */
static PyObject *as_batch(const State *state, PyObject *records, const Scan *scan)
{
    const Header *header = &scan->header;
    const int64_t sums[][2] = {
        {scan->traits, 0},
        {header->last_offset_delta, 0},
        {scan->base_timestamp, scan->summary.max_timestamp_delta},
        {header->producer_id, 0},
        {header->producer_epoch, 0},
        {header->base_sequence, 0},
        {scan->memory, 0},
        {scan->base_timestamp, scan->summary.min_timestamp_delta},
    };
    const Py_ssize_t count = sizeof sums / sizeof *sums;
    PyObject *batch = PyType_GenericAlloc((PyTypeObject *)state->checked_batch, count + 2);
    if (!batch)
        return NULL;
    PyTuple_SetItem(batch, 0, Py_NewRef(records));
    PyTuple_SetItem(batch, count + 1, Py_NewRef(Py_None));
    for (Py_ssize_t index = 0; index < count; index++) {
        PyObject *number = as_sum(sums[index][0], sums[index][1]);
        if (!number) {
            Py_DECREF(batch);
            return NULL;
        }
        PyTuple_SetItem(batch, index + 1, number);
    }
    return batch;
}

static PyObject *scan(PyObject *module, PyObject *const *args, Py_ssize_t nargs)
{
    long long max_size, stop;
    Py_buffer data;
    if (nargs != 4)
        return PyErr_Format(PyExc_TypeError, "scan() takes 4 positional arguments but %zd were given", nargs);
    if (!as_number(args[1], &max_size) || !as_number(args[2], &stop))
        return NULL;
    if (PyObject_GetBuffer(args[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;
    const State *state = PyModule_GetState(module);
    Scan found = {0};
    bool is_done = scan_header(state, &data, max_size, &found);
    if (is_done && !(found.traits & (stop | MISFRAMED | OVERSIZED | UNKNOWN_CODEC)))
        is_done = scan_records(state, args[0], &data, args[3], &found);
    PyBuffer_Release(&data);
    return is_done ? as_batch(state, args[0], &found) : NULL;
}

/* The library's checksum is faster, but needs the GIL for each call. So from the first small batch on, `follow` uses
 * the processor's instruction, if there is one, and releases the GIL. */
#define SMALL_BATCH_BYTES 8192
#if defined(__x86_64__) && !defined(NO_CRC_INSTRUCTION)
#include <nmmintrin.h>
#define HAS_CRC_INSTRUCTION __builtin_cpu_supports("sse4.2")
#define CRC_TARGET __attribute__((target("sse4.2")))
#define CRC_OF_8 _mm_crc32_u64
#define CRC_OF_1 _mm_crc32_u8
#elif defined(__ARM_FEATURE_CRC32) && defined(__AARCH64EL__) && !defined(NO_CRC_INSTRUCTION)
#include <arm_acle.h>
#define HAS_CRC_INSTRUCTION true
#define CRC_TARGET
#define CRC_OF_8 __crc32cd
#define CRC_OF_1 __crc32cb
#else
#define HAS_CRC_INSTRUCTION false
#define CRC_TARGET
#define CRC_OF_8(crc, bytes) 0
#define CRC_OF_1(crc, byte) 0
#endif

CRC_TARGET static uint32_t crc_by_instruction(const uint8_t *at, const uint8_t *end)
{
    uint64_t crc = UINT32_MAX, word;
    for (; end - at >= 8; at += 8) {
        memcpy(&word, at, 8);
        crc = CRC_OF_8(crc, word);
    }
    for (; at < end; at++)
        crc = CRC_OF_1(crc, *at);
    return ~crc;
}

static PyObject *follow(PyObject *module, PyObject *const *args, Py_ssize_t nargs)
{
    long long at, until, offset, stop, epoch;
    Py_buffer data;
    if (nargs != 6)
        return PyErr_Format(PyExc_TypeError, "follow() takes 6 positional arguments but %zd were given", nargs);
    if (!as_number(args[1], &at) || !as_number(args[2], &until) || !as_number(args[3], &offset)
        || !as_number(args[4], &stop) || !as_number(args[5], &epoch) || PyObject_GetBuffer(args[0], &data, 0) < 0)
        return NULL;
    until = until < 0 ? 0 : until < data.len ? until : data.len;
    PyThreadState *thread = NULL;
    while (0 <= at && at <= until - HEADER_SIZE && 0 <= offset) {
        uint8_t *start = (uint8_t *)data.buf + at;
        int64_t first = read_fixed(start, 8), size = read_fixed(start + 8, 4) + LOG_OVERHEAD;
        int64_t delta = read_fixed(start + 23, 4);
        if (first < offset || first >= stop || delta < 0 || delta >= stop - first || size < HEADER_SIZE
            || size > until - at || read_fixed(start + 12, 4) != epoch || start[16] != 2)
            break;
        if (!thread && size < SMALL_BATCH_BYTES && until - at > 2 * SMALL_BATCH_BYTES && HAS_CRC_INSTRUCTION)
            thread = PyEval_SaveThread();
        Scan found = {.header.crc = read_fixed(start + 17, 4) & UINT32_MAX};
        Py_buffer batch = {.buf = start, .len = size};
        if (thread ? crc_by_instruction(start + ATTRIBUTES_OFFSET, start + size) != found.header.crc
                   : !compare_checksum(PyModule_GetState(module), &batch, &found) || found.traits)
            break;
        at += size;
        offset = first + delta + 1;
    }
    if (thread)
        PyEval_RestoreThread(thread);
    PyBuffer_Release(&data);
    return PyErr_Occurred() ? NULL : Py_BuildValue("LL", at, offset);
}

/* The body of a Produce request. A function below that fails without an exception leaves it to the protocol codec. */
typedef struct {
    Cursor in;
    const volatile uint8_t *start;
    PyObject *frame;
    bool is_flexible, has_ids;
    long long entries_left;
} Body;

/* A length or a count, negative for null. A varint must have its shortest form, as the response repeats some. */
static bool read_length(Body *body, int fixed_size, int64_t *length)
{
    const volatile uint8_t *at = body->in.at;
    uint64_t value;
    if (!body->is_flexible)
        return skip(&body->in, fixed_size) && (*length = read_fixed(at, fixed_size)) >= -1;
    if (!read_groups(&body->in, 4, &value) || (body->in.at - at > 1 && !body->in.at[-1]))
        return false;
    *length = (int64_t)value - 1;
    return fixed_size > 2 || *length <= INT16_MAX;
}

static inline bool skip_empty_tags(Body *body)
{
    return !body->is_flexible || (body->in.at < body->in.end && *body->in.at++ == 0);
}

static PyObject *read_text(Body *body, bool may_be_null)
{
    int64_t length;
    if (!read_length(body, 2, &length))
        return NULL;
    if (length < 0)
        return may_be_null ? Py_NewRef(Py_None) : NULL;
    return skip(&body->in, length) ? PyUnicode_DecodeASCII((const char *)body->in.at - length, length, NULL) : NULL;
}

/* The records of `count` distinct partitions, by index. */
static PyObject *read_partitions(Body *body, int64_t count)
{
    PyObject *batches = PyDict_New();
    for (int64_t number = 1, length; batches && number <= count; number++) {
        const volatile uint8_t *at = body->in.at;
        PyObject *index = NULL, *records = NULL;
        if (skip(&body->in, 4) && read_length(body, 4, &length) && length >= 0 && skip(&body->in, length))
            index = PyLong_FromLongLong(read_fixed(at, 4));
        if (index)
            records = PySequence_GetSlice(body->frame, body->in.at - length - body->start, body->in.at - body->start);
        if (!records || PyDict_SetItem(batches, index, records) < 0 || PyDict_Size(batches) != number
            || !skip_empty_tags(body))
            Py_CLEAR(batches);
        Py_XDECREF(index);
        Py_XDECREF(records);
    }
    return batches;
}

static PyObject *read_topic(Body *body)
{
    const char *start = (const char *)body->in.at;
    PyObject *key = !body->has_ids                    ? read_text(body, false)
                    : skip(&body->in, TOPIC_ID_BYTES) ? PyBytes_FromStringAndSize(start, TOPIC_ID_BYTES)
                                                      : NULL;
    PyObject *head = NULL, *batches = NULL, *topic = NULL;
    int64_t count;
    if (key && read_length(body, 4, &count) && count >= 0 && (body->entries_left -= 1 + count) >= 0)
        head = PyBytes_FromStringAndSize(start, (const char *)body->in.at - start);
    if (head && (batches = read_partitions(body, count)) && skip_empty_tags(body))
        topic = PyTuple_Pack(3, key, head, batches);
    Py_XDECREF(key);
    Py_XDECREF(head);
    Py_XDECREF(batches);
    return topic;
}

static PyObject *read_request(Body *body)
{
    PyObject *transactional_id = read_text(body, true), *topics = NULL;
    const volatile uint8_t *at = body->in.at;
    int64_t count = 0;
    /* A flexible response is encoded with one byte for the number of topics. */
    if (transactional_id && skip(&body->in, 6) && read_length(body, 4, &count) && count >= 0
        && (count < 127 || !body->is_flexible))
        topics = PyList_New(0);
    for (; topics && count > 0; count--) {
        PyObject *topic = read_topic(body);
        if (!topic || PyList_Append(topics, topic) < 0)
            Py_CLEAR(topics);
        Py_XDECREF(topic);
    }
    PyObject *request = topics && skip_empty_tags(body)
        ? Py_BuildValue("OiiO", transactional_id, (int)read_fixed(at, 2), (int)read_fixed(at + 2, 4), topics) : NULL;
    Py_XDECREF(transactional_id);
    Py_XDECREF(topics);
    return request;
}

static PyObject *split(PyObject *module, PyObject *const *args, Py_ssize_t nargs)
{
    long long at, max_entries;
    Py_buffer data;
    (void)module;
    if (nargs != 5)
        return PyErr_Format(PyExc_TypeError, "split() takes 5 positional arguments but %zd were given", nargs);
    if (!as_number(args[1], &at) || !as_number(args[4], &max_entries))
        return NULL;
    if (PyObject_GetBuffer(args[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;
    PyObject *request = NULL;
    Body body = {.frame = args[0], .is_flexible = args[2] == Py_True, .has_ids = args[3] == Py_True};
    if (0 <= at && at < data.len && (body.entries_left = max_entries) >= 0) {
        body.start = data.buf;
        body.in = (Cursor){body.start + at, body.start + data.len};
        request = read_request(&body);
    }
    PyBuffer_Release(&data);
    if (request || (PyErr_Occurred() && !PyErr_ExceptionMatches(PyExc_UnicodeDecodeError)))
        return request;
    PyErr_Clear();
    return Py_NewRef(body.entries_left < 0 ? Py_False : Py_None);
}

#include "bulk.c"

static PyObject *imported(const char *module_name, const char *name)
{
    PyObject *module = PyImport_ImportModule(module_name);
    PyObject *found = module ? PyObject_GetAttrString(module, name) : NULL;
    Py_XDECREF(module);
    return found;
}

static int exec_module(PyObject *module)
{
    State *state = PyModule_GetState(module);
    bool is_done = (state->invalid_record_error = imported("odradek.log.errors", "InvalidRecordError"))
                   && (state->crc32c = imported("odradek.log.records.checksum", "crc32c"))
                   && (state->snappy_decompress = imported("odradek.log.records.compression.expansion", "_snappy_decompress"))
                   && (state->lz4_decompress = imported("odradek.log.records.compression.expansion", "_lz4_decompress"))
                   && (state->checked_batch = imported("odradek.log.records.append_types", "CheckedBatch"))
                   && PyModule_AddObjectRef(module, "CheckedBatch", state->checked_batch) == 0
                   && (state->expand = PyUnicode_InternFromString("expand"))
                   && (state->free_bytes = PyUnicode_InternFromString("free_bytes"));
    return is_done ? 0 : -1;
}

static int traverse_module(PyObject *module, visitproc visit, void *arg)
{
    FOR_EACH_OBJECT(Py_VISIT, PyModule_GetState(module));
    return 0;
}

static void free_module(void *module)
{
    FOR_EACH_OBJECT(Py_CLEAR, PyModule_GetState(module));
}

static PyMethodDef methods[] = {
    {"summarize", (PyCFunction)(void (*)(void))summarize, METH_FASTCALL,
     "summarize($module, data, count, start, end, /)\n--\n\n"
     "Validate the records in data[start:end]; see odradek.log.records.scan.summary."},
    {"scan", (PyCFunction)(void (*)(void))scan, METH_FASTCALL,
     "scan($module, records, max_size, stop, budget, /)\n--\n\n"
     "Read one batch; see odradek.log.records.scan.summary."},
    {"split", (PyCFunction)(void (*)(void))split, METH_FASTCALL,
     "split($module, frame, at, is_flexible, has_ids, max_entries, /)\n--\n\n"
     "Find the batches of a Produce request; see odradek.broker.requests.produce.wire."},
    {"follow", (PyCFunction)(void (*)(void))follow, METH_FASTCALL,
     "follow($module, data, at, until, offset, stop, epoch, /)\n--\n\n"
     "Pass over stored batches that continue each other; see odradek.log.records.scan.summary."},
    BULK_METHOD(scan_stored),
    BULK_METHOD(copy_records),
    BULK_METHOD(find_keys),
    BULK_METHOD(enter_keys),
    {NULL, NULL, 0, NULL},
};

static PyModuleDef_Slot slots[] = {{Py_mod_exec, exec_module}, {0, NULL}};

static PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "odradek.log.records.scan.walk",
    .m_doc = "The reading of Produce requests and stored batches in C.",
    .m_size = sizeof(State),
    .m_methods = methods,
    .m_slots = slots,
    .m_traverse = traverse_module,
    .m_free = free_module,
};

PyMODINIT_FUNC PyInit_walk(void)
{
    return PyModuleDef_Init(&definition);
}
