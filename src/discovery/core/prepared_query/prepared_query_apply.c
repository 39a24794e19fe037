/* Applies the commands that create, update and remove prepared queries. */
#include "prepared_query/prepared_query_priv.h"

#define COUNT_KEY BYTES_LITERAL("c")

/* Rejects the command with the message `before` + `subject` + `after`. Consul's error messages have
 * the name or id in the middle. */
static enum err reject_query(struct apply *a, const char *before, struct bytes subject,
                             const char *after)
{
    struct err_note text = {{0}};
    (void)err_note_set(&text, ERR_OK, "%s%.*s%s", before, BYTES_PRINT(subject), after);
    return apply_refuse(a, ERR_REFUSED, text.text);
}

static enum err reject_query_id(struct apply *a, const char *before, const struct access_id *id,
                                const char *after)
{
    char text[ACCESS_ID_TEXT];
    access_id_text(id, text);
    return reject_query(a, before, bytes_of_str(text), after);
}

static enum err reject_missing_query(struct apply *a, const struct access_id *id)
{
    return reject_query_id(a, "Cannot modify non-existent prepared query: '", id, "'");
}

static enum err count_queries(struct table_txn *txn, uint32_t *ret_count)
{
    struct bytes row = {NULL, 0};
    enum err err = table_get(txn, TABLE_QUERIES, COUNT_KEY, &row);
    *ret_count = err == ERR_OK && row.len == sizeof(*ret_count) ? get_u32(row.data) : 0;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Adds (if `there`) or removes a query's rows in the name and session indexes, and updates the
 * count of queries. */
static enum err update_query_indexes(struct apply *a, const struct prepared_query *query,
                                     bool there)
{
    struct prepared_query_row_key keys[2] = {{.len = 0}, {.len = 0}};
    /* copied, like the keys, because writes invalidate `query` */
    const struct access_id id = query->id;
    uint32_t count = 0;
    uint8_t row[sizeof(count)];
    if (prepared_query_is_named(query)) {
        prepared_query_key_of_name(&keys[0], query->name);
    }
    if (query->has_session) {
        prepared_query_key_of_ids(&keys[1], PREPARED_QUERY_ROW_SESSION, &query->session, &id);
    }
    enum err err = count_queries(a->txn, &count);
    for (size_t i = 0; i < 2 && err == ERR_OK; i++) {
        struct bytes key = prepared_query_key_bytes(&keys[i]);
        struct bytes value = bytes_of(id.bytes, i == 0 ? ACCESS_ID_BYTES : 0);
        if (key.len > 0) {
            err = there ? table_put(a->txn, TABLE_QUERIES, key, value)
                        : table_delete(a->txn, TABLE_QUERIES, key);
        }
    }
    put_u32(row, there ? count + 1 : count - 1);
    TRY(err);
    TRY(table_put(a->txn, TABLE_QUERIES, COUNT_KEY, bytes_of(row, sizeof(row))));
    return apply_area_bump(a, APPLY_AREA_QUERIES);
}

/* Removes a query and its index rows. Returns ERR_NOT_FOUND if the query does not exist. */
static enum err remove_query(struct apply *a, const struct access_id *id)
{
    struct prepared_query query;
    struct prepared_query_row_key key;
    TRY(prepared_query_get(a->txn, id, &query));
    prepared_query_key_of_ids(&key, PREPARED_QUERY_ROW_QUERY, id, NULL);
    enum err err = update_query_indexes(a, &query, false);
    if (err == ERR_OK) {
        err = apply_delete(a, TABLE_QUERIES, prepared_query_key_bytes(&key));
    }
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

struct session_query_ids {
    uint32_t count;
    struct access_id ids[PREPARED_QUERY_OF_SESSION_MAX];
};

static enum err collect_session_query_id(void *context, struct bytes key, struct bytes row)
{
    (void)row;
    struct session_query_ids *bound = context;
    if (key.len != 1 + 2 * ACCESS_ID_BYTES || bound->count == PREPARED_QUERY_OF_SESSION_MAX) {
        return ERR_CORRUPT;
    }
    memcpy(bound->ids[bound->count++].bytes, key.data + 1 + ACCESS_ID_BYTES, ACCESS_ID_BYTES);
    return ERR_OK;
}

static enum err list_session_queries(struct table_txn *txn, const struct access_id *session,
                                     struct session_query_ids *bound)
{
    struct prepared_query_row_key key;
    bound->count = 0;
    prepared_query_key_of_ids(&key, PREPARED_QUERY_ROW_SESSION, session, NULL);
    return table_each(txn, TABLE_QUERIES, prepared_query_key_bytes(&key), collect_session_query_id,
                      bound);
}

enum err prepared_query_remove_by_session(struct apply *a, const struct access_id *session)
{
    struct session_query_ids bound;
    enum err err = list_session_queries(a->txn, session, &bound);
    for (uint32_t i = 0; i < bound.count && err == ERR_OK; i++) {
        err = remove_query(a, &bound.ids[i]);
    }
    return err;
}

/* This function and the next two validate a query, and reject the command if the query is not
 * acceptable. */
static enum err validate_query_session(struct apply *a, const struct prepared_query *query,
                                       bool is_new, prepared_query_session_fn *find_session)
{
    struct session_query_ids bound;
    enum err err = find_session(a->txn, &query->session);
    if (err == ERR_NOT_FOUND) {
        return reject_query_id(a, "invalid session \"", &query->session, "\"");
    }
    TRY(err);
    TRY(list_session_queries(a->txn, &query->session, &bound));
    if (is_new && bound.count == PREPARED_QUERY_OF_SESSION_MAX) {
        return apply_refuse(a, ERR_FULL, "a session has at most 256 prepared queries");
    }
    return ERR_OK;
}

static enum err validate_query_name(struct apply *a, const struct prepared_query *query)
{
    struct prepared_query_row_key key;
    struct prepared_query other;
    struct access_id id;
    struct bytes row;
    prepared_query_key_of_name(&key, query->name);
    enum err err = table_get(a->txn, TABLE_QUERIES, prepared_query_key_bytes(&key), &row);
    if (err == ERR_OK && !bytes_eq(row, bytes_of(query->id.bytes, ACCESS_ID_BYTES))) {
        return query->name.len == 0
                   ? apply_refuse(a, ERR_REFUSED,
                                  "a query template with an empty name already exists")
                   : reject_query(a, "name '", query->name, "' aliases an existing query name");
    }
    if ((err == ERR_OK || err == ERR_NOT_FOUND) && access_id_parse(query->name, &id)) {
        err = prepared_query_get(a->txn, &id, &other);
        if (err == ERR_OK) {
            return reject_query(a, "name '", query->name, "' aliases an existing query ID");
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Validates a query before it is stored. `old` is the query that it replaces, or NULL. */
static enum err validate_query(struct apply *a, const struct prepared_query *query,
                               const struct prepared_query *old,
                               prepared_query_session_fn *find_session)
{
    uint32_t count = 0;
    enum err err = count_queries(a->txn, &count);
    if (err == ERR_OK && old == NULL && count >= PREPARED_QUERY_COUNT_MAX) {
        return apply_refuse(a, ERR_FULL, "there are at most 65536 prepared queries");
    }
    if (err == ERR_OK && prepared_query_is_named(query)) {
        err = validate_query_name(a, query);
    }
    if (err == ERR_OK && a->result->err == ERR_OK && query->has_session) {
        bool stays =
            old != NULL && old->has_session && access_id_eq(&old->session, &query->session);
        err = validate_query_session(a, query, !stays, find_session);
    }
    return err;
}

static enum err create_or_update_query(struct apply *a, bool is_update, struct bytes body,
                                       prepared_query_session_fn *find_session)
{
    struct prepared_query query;
    struct prepared_query old = {.create_index = a->index};
    struct prepared_query_row_key key;
    if (!prepared_query_body_read(body, &query) ||
        (!prepared_query_is_named(&query) && !query.has_session)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the prepared query is malformed");
    }
    enum err err = prepared_query_get(a->txn, &query.id, &old);
    if (err == (is_update ? ERR_NOT_FOUND : ERR_OK)) {
        return is_update ? reject_missing_query(a, &query.id)
                         : reject_query_id(a, "a prepared query has the ID '", &query.id, "'");
    }
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = validate_query(a, &query, is_update ? &old : NULL, find_session);
    }
    if (err != ERR_OK || a->result->err != ERR_OK) {
        return err;
    }
    err = is_update ? update_query_indexes(a, &old, false) : ERR_OK;
    if (err == ERR_OK) {
        err = update_query_indexes(a, &query, true);
    }
    struct writer w = writer_of_cleared_buf(a->record);
    write_u64(&w, old.create_index);
    write_u64(&w, a->index);
    write_raw(&w, body);
    prepared_query_key_of_ids(&key, PREPARED_QUERY_ROW_QUERY, &query.id, NULL);
    TRY(err);
    TRY(w.err);
    return apply_put(a, TABLE_QUERIES, prepared_query_key_bytes(&key), buf_bytes(a->record));
}

enum err prepared_query_apply(struct apply *a, uint16_t kind, struct bytes body,
                              prepared_query_session_fn *find_session)
{
    struct reader r;
    struct access_id id;
    enum err err = apply_body_open(body, &r);
    if (err != ERR_OK || kind < PREPARED_QUERY_CMD_CREATE || kind > PREPARED_QUERY_CMD_REMOVE) {
        return ERR_UNSUPPORTED;
    }
    if (kind != PREPARED_QUERY_CMD_REMOVE) {
        return create_or_update_query(a, kind == PREPARED_QUERY_CMD_UPDATE, body, find_session);
    }
    if (body.len != 1 + ACCESS_ID_BYTES) {
        return apply_refuse(a, ERR_BAD_INPUT, "the ID of the prepared query is malformed");
    }
    memcpy(id.bytes, body.data + 1, ACCESS_ID_BYTES);
    err = remove_query(a, &id);
    return err == ERR_NOT_FOUND ? reject_missing_query(a, &id) : err;
}
