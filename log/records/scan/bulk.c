/* Reads many stored batches in one call, and returns columns of facts. It keeps no state and decides nothing.
 *
 * `walk.c` includes this file. `bulk.py` describes the functions, and `python_bulk.py` is their twin.
 */

#define SCAN_BYTES (256 * 1024)
#define SMALL_BATCH 1024 /* for larger ones, the library's faster loop makes up for its call */
#define POSITION_BITS 40
#define POSITIONS ((UINT64_C(1) << POSITION_BITS) - 1)
#define PREFETCH_STEP 8
#define SLOT_BYTES 16
#define LENGTH_BYTES 4

enum { HEADERS, KEYS, VALUES };
enum { NO_VALUE = 1, NO_KEY = 2 };

typedef struct {
    char *bytes;
    Py_ssize_t used, room;
} Column;

typedef struct {
    Column rows, heads, offsets, bases, kinds;
    PyObject *keys, *values;
} Columns;

typedef struct {
    int64_t timestamp_delta, offset_delta;
    Cursor rest; /* from the offset delta on */
} RecordHead;

static inline bool extend(Column *column, const volatile void *bytes, Py_ssize_t size)
{
    if (size >= column->room - column->used) {
        const Py_ssize_t room = 2 * column->used + size + 256;
        char *grown = PyMem_Realloc(column->bytes, room);
        if (!grown)
            return PyErr_NoMemory();
        *column = (Column){grown, column->used, room};
    }
    memcpy(column->bytes + column->used, (const void *)bytes, size);
    column->used += size;
    return true;
}

/* Frees the column, and returns its content as a bytearray; NULL if an exception is set. */
static PyObject *finish(Column *column)
{
    PyObject *content = PyErr_Occurred() ? NULL : PyByteArray_FromStringAndSize(column->bytes, column->used);
    PyMem_Free(column->bytes);
    return content;
}

static inline Cursor cursor_of(const Py_buffer *data)
{
    const uint8_t *bytes = data->len ? data->buf : (const void *)"";
    return (Cursor){bytes, bytes + data->len};
}

/* Moves `batch` past the next record, and leaves `record` at its key. */
static inline bool read_record_head(Cursor *batch, Cursor *record, RecordHead *head)
{
    int64_t length;
    if (!read_varint(batch, &length) || length < 0)
        return false;
    record->at = batch->at;
    if (!skip(batch, length))
        return false;
    record->end = batch->at;
    if (!skip(record, 1) || !read_varlong(record, &head->timestamp_delta))
        return false;
    head->rest = *record;
    return read_varint(record, &head->offset_delta);
}

static inline bool read_field(Cursor *record, int64_t *length)
{
    return read_varint(record, length) && (*length < 0 || skip(record, *length));
}

/* Appends the `length` bytes before `end`, or None if that is negative. */
static bool append_field(PyObject *list, const volatile uint8_t *end, int64_t length)
{
    PyObject *field = length < 0 ? Py_NewRef(Py_None) : PyBytes_FromStringAndSize((const char *)end - length, length);
    bool is_done = field && PyList_Append(list, field) == 0;
    Py_XDECREF(field);
    return is_done;
}

/* Returns false without an exception if the records are malformed. */
static bool collect_records(Cursor batch, const Header *header, bool with_values, Columns *columns)
{
    for (int64_t index = 0; index < header->count; index++) {
        Cursor record;
        RecordHead head;
        int64_t key_length, value_length;
        if (!read_record_head(&batch, &record, &head) || !sum_fits(header->base_offset, head.offset_delta)
            || !read_field(&record, &key_length) || !append_field(columns->keys, record.at, key_length)
            || !read_field(&record, &value_length)
            || (with_values && !append_field(columns->values, record.at, value_length)))
            return false;
        int64_t offset = header->base_offset + head.offset_delta;
        uint8_t kind = (key_length < 0 ? NO_KEY : 0) | (value_length < 0 ? NO_VALUE : 0);
        if (!extend(&columns->offsets, &offset, 8) || !extend(&columns->bases, &header->base_offset, 8)
            || !extend(&columns->kinds, &kind, 1))
            return false;
    }
    return header->count >= 0 && batch.at == batch.end;
}

/* Adds to `work` what the batch expands to. */
static bool collect_batch(const State *state, PyObject *data, Py_ssize_t at, const Py_buffer *batch,
                          const Header *header, bool with_values, PyObject *budget, Columns *columns,
                          long long *work)
{
    Cursor records = cursor_of(batch);
    records.at += HEADER_SIZE;
    bool is_done;
    if (header->attributes & CODEC_MASK && records.at < records.end) {
        PyObject *slice = PySequence_GetSlice(data, at, at + batch->len);
        PyObject *expanded = slice ? expand(state, slice, batch, header->attributes & CODEC_MASK, budget) : NULL;
        Py_buffer plain;
        is_done = expanded && PyObject_GetBuffer(expanded, &plain, PyBUF_SIMPLE) == 0;
        if (is_done) {
            *work += plain.len;
            is_done = collect_records(cursor_of(&plain), header, with_values, columns);
            PyBuffer_Release(&plain);
        }
        Py_XDECREF(expanded);
        Py_XDECREF(slice);
    } else {
        is_done = collect_records(records, header, with_values, columns);
    }
    if (!is_done && !PyErr_Occurred())
        PyErr_Format(state->invalid_record_error, "the records of the batch at offset %lld are malformed",
                     (long long)header->base_offset);
    return is_done;
}

/* Returns the position after the last batch, or -1 with an exception. */
static Py_ssize_t collect(const State *state, PyObject *const *args, const Py_buffer *data, Columns *columns)
{
    long long following, stop, depth, work = 0;
    if (!as_number(args[1], &following) || !as_number(args[2], &stop) || !as_number(args[3], &depth))
        return -1;
    Py_ssize_t at = 0;
    while (data->len - at >= HEADER_SIZE && work < SCAN_BYTES) {
        uint8_t *start = (uint8_t *)data->buf + at;
        Scan found = {.header = read_header(start)};
        const Header *header = &found.header;
        int64_t size = header->length + LOG_OVERHEAD, first = header->base_offset, delta = header->last_offset_delta;
        if (header->magic != 2 || size < HEADER_SIZE || size > data->len - at || first < 0 || first < following
            || first >= stop || delta < 0 || delta >= stop - first)
            break;
        Py_buffer batch = {.buf = start, .len = size};
        if (size <= SMALL_BATCH && HAS_CRC_INSTRUCTION) {
            if (crc_by_instruction(start + ATTRIBUTES_OFFSET, start + size) != header->crc)
                break;
        } else if (!compare_checksum(state, &batch, &found)) {
            return -1;
        }
        if (found.traits & WRONG_CHECKSUM)
            break;
        const int64_t row[] = {
            at, first, first + delta, header->attributes, header->max_timestamp, header->producer_id,
            read_fixed(start + LOG_OVERHEAD, 4), PyList_Size(columns->keys),
        };
        if (!extend(&columns->rows, row, sizeof row))
            return -1;
        if (depth > HEADERS
            && !(extend(&columns->heads, start, ATTRIBUTES_OFFSET)
                 && collect_batch(state, args[0], at, &batch, header, depth > KEYS, args[4], columns, &work)))
            return -1;
        following = first + delta + 1;
        at += size;
        work += size;
    }
    return at;
}

static inline bool has_arguments(const char *name, Py_ssize_t given, Py_ssize_t expected)
{
    return given == expected
           || PyErr_Format(PyExc_TypeError, "%s() takes %zd positional arguments, not %zd", name, expected, given);
}

static PyObject *scan_stored(PyObject *module, PyObject *const *args, Py_ssize_t nargs)
{
    Py_buffer data;
    if (!has_arguments("scan_stored", nargs, 5) || PyObject_GetBuffer(args[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;
    Columns c = {.keys = PyList_New(0), .values = PyList_New(0)};
    Py_ssize_t end = c.keys && c.values ? collect(PyModule_GetState(module), args, &data, &c) : -1;
    PyObject *result = Py_BuildValue("nNNNNNNN", end, finish(&c.rows), finish(&c.heads), c.keys, c.values,
                                     finish(&c.offsets), finish(&c.bases), finish(&c.kinds));
    PyBuffer_Release(&data);
    return result;
}

static inline uint8_t *write_varlong(uint8_t *at, int64_t number)
{
    uint64_t value = (uint64_t)number << 1 ^ (number < 0 ? UINT64_MAX : 0);
    for (; value > 0x7F; value >>= 7)
        *at++ = value | 0x80;
    *at++ = value;
    return at;
}

/* The arguments are those of `copy_records`; `base` is NULL until a record decides it. None for a bad record. */
static PyObject *copy_kept(Cursor batch, Cursor flags, int64_t old_base, bool has_deltas, const long long *base)
{
    Column copy = {0};
    long long first = 0, largest = -1, last_delta = -1;
    bool is_valid = true;
    while (is_valid && flags.at < flags.end) {
        Cursor record;
        RecordHead head;
        if (!(is_valid = read_record_head(&batch, &record, &head)) || !*flags.at++)
            continue;
        int64_t delta = has_deltas ? head.timestamp_delta : 0;
        if (!(is_valid = sum_fits(old_base, delta) && old_base + delta >= -1 && head.offset_delta > last_delta))
            break;
        int64_t timestamp = old_base + delta, rest = head.rest.end - head.rest.at;
        if (!base) {
            first = timestamp;
            base = &first;
        }
        if (!(is_valid = *base > INT64_MIN && sum_fits(timestamp, -*base)))
            break;
        uint8_t length[VARLONG_BYTES], fields[1 + VARLONG_BYTES] = {0};
        Py_ssize_t size = write_varlong(fields + 1, timestamp - *base) - fields;
        is_valid = extend(&copy, length, write_varlong(length, size + rest) - length) && extend(&copy, fields, size)
                   && extend(&copy, head.rest.at, rest);
        largest = timestamp > largest ? timestamp : largest;
        last_delta = head.offset_delta;
    }
    if (is_valid && base)
        return Py_BuildValue("NLL", finish(&copy), *base, largest);
    PyMem_Free(copy.bytes);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

static PyObject *copy_records(PyObject *module, PyObject *const *args, Py_ssize_t nargs)
{
    long long old_base, base = 0;
    Py_buffer records, flags;
    (void)module;
    if (!has_arguments("copy_records", nargs, 5) || !as_number(args[2], &old_base)
        || (args[4] != Py_None && !as_number(args[4], &base)) || PyObject_GetBuffer(args[0], &records, PyBUF_SIMPLE) < 0)
        return NULL;
    PyObject *result = NULL;
    if (PyObject_GetBuffer(args[1], &flags, PyBUF_SIMPLE) == 0) {
        result = copy_kept(cursor_of(&records), cursor_of(&flags), old_base, args[3] == Py_True,
                           args[4] == Py_None ? NULL : &base);
        PyBuffer_Release(&flags);
    }
    PyBuffer_Release(&records);
    return result;
}

/* The first arguments of `enter_keys` and `find_keys`. */
typedef struct {
    Py_buffer table;
    PyObject *recent, *read, *keys;
    long long start;
} Map;

static bool open_map(PyObject *const *args, Map *map)
{
    *map = (Map){.recent = args[1], .read = args[3], .keys = args[4]};
    if (!PyByteArray_CheckExact(map->recent) || !PyList_CheckExact(map->keys))
        return PyErr_Format(PyExc_TypeError, "the recent keys must be a bytearray, and the others a list");
    return as_number(args[2], &map->start) && PyObject_GetBuffer(args[0], &map->table, PyBUF_WRITABLE) == 0;
}

static inline bool starts_with_key(const char *stored, uint64_t available, PyObject *key)
{
    const uint32_t length = PyBytes_Size(key);
    return available >= LENGTH_BYTES + (uint64_t)length && memcmp(stored, &length, LENGTH_BYTES) == 0
           && memcmp(stored + LENGTH_BYTES, PyBytes_AsString(key), length) == 0;
}

/* 1 if the key is stored at `position`, 0 if another is, and -1 with an exception. */
static int is_stored_at(const Map *map, uint64_t position, PyObject *key)
{
    if (position >= (uint64_t)map->start) {
        const uint64_t at = position - map->start, used = PyByteArray_Size(map->recent);
        return at < used && starts_with_key(PyByteArray_AsString(map->recent) + at, used - at, key);
    }
    PyObject *read = PyObject_CallFunction(map->read, "nL", LENGTH_BYTES + PyBytes_Size(key), (long long)position);
    const char *stored = read ? PyBytes_AsString(read) : NULL;
    const int is_equal = stored ? starts_with_key(stored, PyBytes_Size(read), key) : -1;
    Py_XDECREF(read);
    return is_equal;
}

/* Sets `slot` to the key's and returns 1, or to a free one (NULL if none) and returns 0; -1 with an exception. */
static int find_key(const Map *map, PyObject *key, char **slot)
{
    if (!PyBytes_CheckExact(key))
        return PyErr_Format(PyExc_TypeError, "a key must be bytes"), -1;
    const uint64_t hash = (uint64_t)(int64_t)PyObject_Hash(key), slots = map->table.len / SLOT_BYTES;
    for (uint64_t tried = 0, index = slots ? hash % slots : 0; tried < slots; tried++) {
        uint64_t content;
        int is_found = 0;
        memcpy(&content, *slot = (char *)map->table.buf + SLOT_BYTES * index, 8);
        if (content && content >> POSITION_BITS == hash >> POSITION_BITS)
            is_found = is_stored_at(map, (content & POSITIONS) - 1, key);
        if (is_found || !content)
            return is_found;
        index = index + 1 == slots ? 0 : index + 1;
    }
    *slot = NULL;
    return 0;
}

/* A search misses the cache twice, so this requests the slot of a later key, and what that of a nearer one names. */
static inline void prefetch(const Map *map, Py_ssize_t index)
{
    const uint64_t slots = map->table.len / SLOT_BYTES;
    for (int steps = 2; slots && steps && index + 2 * PREFETCH_STEP < PyList_Size(map->keys); steps--) {
        PyObject *key = PyList_GetItem(map->keys, index + steps * PREFETCH_STEP);
        if (!PyBytes_CheckExact(key))
            continue;
        const char *wanted = (char *)map->table.buf + (uint64_t)(int64_t)PyObject_Hash(key) % slots * SLOT_BYTES;
        if (steps == 1) {
            uint64_t content;
            memcpy(&content, wanted, 8);
            const uint64_t at = (content & POSITIONS) - 1 - map->start;
            if (at < (uint64_t)PyByteArray_Size(map->recent))
                wanted = PyByteArray_AsString(map->recent) + at;
        }
        __builtin_prefetch(wanted);
    }
}

static PyObject *find_keys(PyObject *module, PyObject *const *args, Py_ssize_t nargs)
{
    Map map;
    (void)module;
    if (!has_arguments("find_keys", nargs, 5) || !open_map(args, &map))
        return NULL;
    Column offsets = {0};
    bool is_going = true;
    for (Py_ssize_t index = 0; is_going && index < PyList_Size(map.keys); index++) {
        PyObject *key = Py_NewRef(PyList_GetItem(map.keys, index)); /* `read` could change the list */
        const int64_t absent = -1;
        char *slot;
        prefetch(&map, index);
        const int is_found = key == Py_None ? 0 : find_key(&map, key, &slot);
        is_going = is_found >= 0 && extend(&offsets, is_found ? slot + 8 : (const char *)&absent, 8);
        Py_DECREF(key);
    }
    PyBuffer_Release(&map.table);
    return finish(&offsets);
}

/* Returns false, perhaps with an exception, if the key was not entered. */
static bool enter_key(const Map *map, PyObject *key, const char *offset, Py_ssize_t *added)
{
    char *slot;
    const int is_found = find_key(map, key, &slot);
    if (is_found < 0 || !slot)
        return false;
    if (!is_found) {
        const uint64_t tag = (uint64_t)(int64_t)PyObject_Hash(key) >> POSITION_BITS;
        const uint64_t used = PyByteArray_Size(map->recent), content = tag << POSITION_BITS | (map->start + used + 1);
        const uint32_t length = PyBytes_Size(key);
        if (PyByteArray_Resize(map->recent, used + LENGTH_BYTES + length) < 0)
            return false;
        char *stored = PyByteArray_AsString(map->recent) + used;
        memcpy(stored, &length, LENGTH_BYTES);
        memcpy(stored + LENGTH_BYTES, PyBytes_AsString(key), length);
        memcpy(slot, &content, 8);
        ++*added;
    }
    memmove(slot + 8, offset, 8);
    return true;
}

static PyObject *enter_keys(PyObject *module, PyObject *const *args, Py_ssize_t nargs)
{
    long long room, max_bytes;
    Map map;
    Py_buffer offsets;
    (void)module;
    if (!has_arguments("enter_keys", nargs, 8) || !as_number(args[6], &room) || !as_number(args[7], &max_bytes)
        || !open_map(args, &map))
        return NULL;
    Py_ssize_t index = 0, added = 0;
    if (PyObject_GetBuffer(args[5], &offsets, PyBUF_SIMPLE) == 0) {
        for (; index < PyList_Size(map.keys) && index < offsets.len / 8; index++) {
            PyObject *key = Py_NewRef(PyList_GetItem(map.keys, index));
            prefetch(&map, index);
            const bool is_passed = key == Py_None
                                   || (added < room && PyByteArray_Size(map.recent) < max_bytes
                                       && enter_key(&map, key, (const char *)offsets.buf + 8 * index, &added));
            Py_DECREF(key);
            if (!is_passed)
                break;
        }
        PyBuffer_Release(&offsets);
    }
    PyBuffer_Release(&map.table);
    return PyErr_Occurred() ? NULL : Py_BuildValue("nn", index, added);
}

#define BULK_METHOD(name) \
    {#name, (PyCFunction)(void (*)(void))name, METH_FASTCALL, "See odradek.log.records.scan.bulk."}
