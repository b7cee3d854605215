/* Validates the records of a batch and returns their summary.
 *
 * This is the native form of `log.records._python_walk.summarize`; the two accept exactly the same bytes.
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
    PyObject *invalid_record_error;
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

static PyObject *summarize_buffer(PyObject *error, const Py_buffer *data, long long count, long long start,
                                  long long end)
{
    if (start < 0 || start > end || end > data->len)
        return PyErr_Format(error, "the records lie outside the %zd bytes of data", data->len);
    if (count < 0)
        return PyErr_Format(error, "record count %lld is negative", count);

    const uint8_t *bytes = data->len ? data->buf : (const void *)""; /* an empty buffer may have no address */
    Summary summary = {0, 0, true, false};
    Place place = {0, 0, 0};
    PyThreadState *released = end - start > MAX_BYTES_WITH_GIL ? PyEval_SaveThread() : NULL;
    Fault fault = walk((Cursor){bytes + start, bytes + end}, count, &summary, &place);
    if (released)
        PyEval_RestoreThread(released);
    return fault == VALID ? as_tuple(&summary) : raise_fault(error, fault, &place);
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
    PyObject *result = summarize_buffer(state->invalid_record_error, &data, count, start, end);
    PyBuffer_Release(&data);
    return result;
}

static int exec_module(PyObject *module)
{
    State *state = PyModule_GetState(module);
    PyObject *errors = PyImport_ImportModule("odradek.log.errors");
    if (!errors)
        return -1;
    state->invalid_record_error = PyObject_GetAttrString(errors, "InvalidRecordError");
    Py_DECREF(errors);
    return state->invalid_record_error ? 0 : -1;
}

static int traverse_module(PyObject *module, visitproc visit, void *arg)
{
    Py_VISIT(((State *)PyModule_GetState(module))->invalid_record_error);
    return 0;
}

static void free_module(void *module)
{
    Py_CLEAR(((State *)PyModule_GetState(module))->invalid_record_error);
}

static PyMethodDef methods[] = {
    {"summarize", (PyCFunction)(void (*)(void))summarize, METH_FASTCALL,
     "summarize($module, data, count, start, end, /)\n--\n\n"
     "Validate the records in data[start:end]; see odradek.log.records._summary."},
    {NULL, NULL, 0, NULL},
};

static PyModuleDef_Slot slots[] = {{Py_mod_exec, exec_module}, {0, NULL}};

static PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "odradek.log.records._walk",
    .m_doc = "The record walk in C.",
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
