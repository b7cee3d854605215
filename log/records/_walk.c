/* Reads a produced batch and returns a summary of it. It keeps no state and decides nothing.
 *
 * This is the native form of `log.records._python_walk` and `_python_scan`, which give exactly the same results.
 *
 * Another thread may write to the buffer while the GIL is released. Each byte is therefore read once, through a
 * volatile pointer, and every length is compared with the remaining space before the cursor moves.
 */

#define Py_LIMITED_API 0x030B0000
#include <Python.h>

#include <stdbool.h>
#include <stdint.h>

/* Up to this size a walk takes about a millisecond at worst, which is less than waiting to get the GIL back. */
#define MAX_BYTES_WITH_GIL (1024 * 1024)

#define VARINT_BYTES 5
#define VARLONG_BYTES 10

#define HEADER_SIZE 61
#define LOG_OVERHEAD 12
#define ATTRIBUTES_OFFSET 21
#define CODEC_MASK 0x07

/* As in `log.records._traits`. */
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
    PyObject *invalid_record_error;
    PyObject *crc32c;
    PyObject *expand; /* the name of the budget's method */
} State;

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

static bool compare_checksum(const State *state, const Py_buffer *data, Scan *scan)
{
    /* The view has no owner, but the library does not keep it. */
    PyObject *view =
        PyMemoryView_FromMemory((char *)data->buf + ATTRIBUTES_OFFSET, data->len - ATTRIBUTES_OFFSET, PyBUF_READ);
    PyObject *checksum = view ? PyObject_CallFunctionObjArgs(state->crc32c, view, NULL) : NULL;
    long long value;
    bool is_done = checksum && as_number(checksum, &value);
    Py_XDECREF(view);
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

static bool summarize_compressed(const State *state, PyObject *records, Py_ssize_t size, PyObject *budget, Scan *scan)
{
    PyObject *codec = PyLong_FromLongLong(scan->header.attributes & CODEC_MASK);
    PyObject *payload = codec ? PySequence_GetSlice(records, HEADER_SIZE, size) : NULL;
    PyObject *expanded = payload ? PyObject_CallMethodObjArgs(budget, state->expand, codec, payload, NULL) : NULL;
    Py_buffer plain;
    bool is_valid = expanded && PyObject_GetBuffer(expanded, &plain, PyBUF_SIMPLE) == 0;
    if (is_valid) {
        scan->memory = HEADER_SIZE + plain.len;
        is_valid =
            summarize_buffer(state->invalid_record_error, &plain, scan->header.count, 0, plain.len, &scan->summary);
        PyBuffer_Release(&plain);
    }
    Py_XDECREF(codec);
    Py_XDECREF(payload);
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
            ? !summarize_compressed(state, records, data->len, budget, scan)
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

/* The fields of `log.records._append_types.CheckedBatch`. */
static PyObject *as_batch(PyObject *records, const Scan *scan)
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
    PyObject *batch = PyTuple_New(count + 2);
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
    return is_done ? as_batch(args[0], &found) : NULL;
}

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
                   && (state->expand = PyUnicode_InternFromString("expand"));
    return is_done ? 0 : -1;
}

static int traverse_module(PyObject *module, visitproc visit, void *arg)
{
    State *state = PyModule_GetState(module);
    Py_VISIT(state->invalid_record_error);
    Py_VISIT(state->crc32c);
    return 0;
}

static void free_module(void *module)
{
    State *state = PyModule_GetState(module);
    Py_CLEAR(state->invalid_record_error);
    Py_CLEAR(state->crc32c);
    Py_CLEAR(state->expand);
}

static PyMethodDef methods[] = {
    {"summarize", (PyCFunction)(void (*)(void))summarize, METH_FASTCALL,
     "summarize($module, data, count, start, end, /)\n--\n\n"
     "Validate the records in data[start:end]; see odradek.log.records._summary."},
    {"scan", (PyCFunction)(void (*)(void))scan, METH_FASTCALL,
     "scan($module, records, max_size, stop, budget, /)\n--\n\n"
     "Read one batch; see odradek.log.records._summary."},
    {NULL, NULL, 0, NULL},
};

static PyModuleDef_Slot slots[] = {{Py_mod_exec, exec_module}, {0, NULL}};

static PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "odradek.log.records._walk",
    .m_doc = "The scan of a batch in C.",
    .m_size = sizeof(State),
    .m_methods = methods,
    .m_slots = slots,
    .m_traverse = traverse_module,
    .m_free = free_module,
};

PyMODINIT_FUNC PyInit__walk(void)
{
    return PyModuleDef_Init(&definition);
}
