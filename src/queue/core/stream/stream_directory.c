/* Implements the stream directory in Raft group 1, which records each stream's name, configuration
 * and data group. stream_priv.h describes the rows.
 *
 * Command bodies, after version u8 = 1 (or 4; see stream_config.is_level_4):
 *   create:  group u32 | configuration
 *   update:  configuration
 *   delete:  name blob
 *   forget:  name blob | id u64
 *   if new:  id u64 | kind u16 | the whole body of an update or a delete (version 4) */
#include "group/group.h"
#include "level/level.h"
#include "stream/stream_priv.h"
#include "subject/subject.h"

/* ---- encoding commands ----------------------------------------------------------------------- */

static enum err write_config_if_within_limits(struct writer *w, const struct stream_config *config)
{
    if (config->name.len > STREAM_NAME_MAX || config->subjects.len > STREAM_SUBJECTS_BYTES ||
        config->extra.len > STREAM_EXTRA_MAX || config->origins.len > STREAM_ORIGINS_BYTES) {
        return ERR_TOO_LARGE;
    }
    stream_config_write(w, config);
    if (w->err == ERR_OK && config->is_level_4) {
        w->to->data[0] = LEVEL_FOURTH;
    }
    return w->err;
}

enum err stream_create_encode(const struct stream_config *config, uint32_t group, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u32(&w, group);
    return write_config_if_within_limits(&w, config);
}

enum err stream_update_encode(const struct stream_config *config, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    return write_config_if_within_limits(&w, config);
}

enum err stream_delete_encode(struct bytes name, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_blob(&w, name);
    return name.len > STREAM_NAME_MAX ? ERR_TOO_LARGE : w.err;
}

enum err stream_remove_entry_encode(struct bytes name, uint64_t id, struct buf *to)
{
    struct writer w = {to, stream_delete_encode(name, to)};
    write_u64(&w, id);
    return w.err;
}

enum err stream_condition_encode(uint64_t id, uint16_t kind, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, LEVEL_FOURTH);
    write_u64(&w, id);
    write_u16(&w, kind);
    return w.err;
}

/* ---- reads ----------------------------------------------------------------------------------- */

enum err stream_directory_get(struct table_txn *txn, struct bytes name,
                              struct stream_dir_entry *ret_entry)
{
    struct bytes row = {NULL, 0};
    if (name.len > STREAM_NAME_MAX) {
        return ERR_NOT_FOUND;
    }
    TRY(table_get(txn, TABLE_STREAM_NAMES, name, &row));
    return !stream_dir_entry_decode(row, ret_entry) ? ERR_CORRUPT : ERR_OK;
}

static enum err get_stream_group(struct table_txn *txn, struct bytes name, struct group *ret_group)
{
    struct stream_dir_entry entry;
    TRY(stream_directory_get(txn, name, &entry));
    return entry.deleting ? ERR_NOT_FOUND : group_get(txn, entry.group, ret_group);
}

enum err stream_dead_letter_group(struct table_txn *txn, struct bytes name, struct group *ret_group)
{
    const struct bytes end = BYTES_LITERAL("-dead");
    uint8_t dead[STREAM_NAME_MAX];
    enum err err = ERR_NOT_FOUND;
    if (name.len > end.len && bytes_eq(bytes_from(name, name.len - end.len), end)) {
        err = get_stream_group(txn, bytes_of(name.data, name.len - end.len), ret_group);
    }
    if (err == ERR_NOT_FOUND && name.len > 0 && name.len + end.len <= sizeof(dead)) {
        memcpy(dead, name.data, name.len);
        memcpy(dead + name.len, end.data, end.len);
        err = get_stream_group(txn, bytes_of(dead, name.len + end.len), ret_group);
    }
    return err;
}

struct entry_visitor {
    stream_entry_fn *visit;
    void *context;
};

static enum err decode_and_visit_dir_entry(void *context, struct bytes key, struct bytes value)
{
    const struct entry_visitor *walk = context;
    struct stream_dir_entry entry;
    (void)key;
    return stream_dir_entry_decode(value, &entry) ? walk->visit(walk->context, &entry)
                                                  : ERR_CORRUPT;
}

enum err stream_directory_each(struct table_txn *txn, stream_entry_fn *visit, void *context)
{
    struct entry_visitor walk = {visit, context};
    return table_each(txn, TABLE_STREAM_NAMES, bytes_of(NULL, 0), decode_and_visit_dir_entry,
                      &walk);
}

/* Reads a row that holds a single u64. A missing row reads as 0. */
static enum err counter_row_get(struct table_txn *txn, struct bytes key, uint64_t *ret_counter)
{
    struct bytes row = {NULL, 0};
    enum err err = table_get(txn, TABLE_STREAM_PARTS, key, &row);
    if (err == ERR_OK && row.len != sizeof(uint64_t)) {
        return ERR_CORRUPT;
    }
    *ret_counter = err == ERR_OK ? get_u64(row.data) : 0;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err counter_row_put(struct table_txn *txn, struct bytes key, uint64_t counter)
{
    uint8_t row[sizeof(counter)];
    put_u64(row, counter);
    return counter > 0 ? table_put(txn, TABLE_STREAM_PARTS, key, bytes_of(row, sizeof(row)))
                       : table_delete(txn, TABLE_STREAM_PARTS, key);
}

enum err stream_update_group_memory(struct table_txn *txn, uint64_t before, uint64_t after)
{
    struct stream_row_key key;
    struct bytes where = stream_key_begin(&key, STREAM_PART_WEIGHT);
    uint64_t weight = 0;
    if (after == before) {
        return ERR_OK;
    }
    TRY(counter_row_get(txn, where, &weight));
    if (weight < before) {
        return ERR_CORRUPT;
    }
    weight += after - before;
    return after > before && weight > STREAM_WEIGHT_MAX && !txn->other
               ? ERR_FULL
               : counter_row_put(txn, where, weight);
}

enum err stream_directory_highest_id(struct table_txn *txn, uint64_t *ret_id)
{
    struct stream_row_key key;
    return counter_row_get(txn, stream_key_begin(&key, STREAM_PART_HIGHEST), ret_id);
}

enum err stream_directory_count(struct table_txn *txn, uint32_t group, uint32_t *ret_count)
{
    struct stream_row_key key;
    uint64_t count = 0;
    stream_key_begin(&key, STREAM_PART_COUNT);
    enum err err = counter_row_get(txn, stream_key_add_u32(&key, group), &count);
    *ret_count = (uint32_t)count;
    return err;
}

/* ---- subject ownership and overlap checks ---------------------------------------------------- */

struct subject_overlap_search {
    struct bytes name; /* name of the stream being created or updated */
    struct bytes subject;
    uint64_t rows; /* number of rows that may still be compared */
};

static enum err check_overlap_with_owned_subject(void *context, struct bytes key,
                                                 struct bytes owner)
{
    struct subject_overlap_search *search = context;
    if (search->rows-- == 0) {
        return ERR_INCOMPLETE;
    }
    bool overlaps =
        !bytes_eq(owner, search->name) && subject_overlaps(bytes_from(key, 1), search->subject);
    return overlaps ? ERR_EXISTS : ERR_OK;
}

static enum err scan_owned_subjects(struct table_txn *txn, struct subject_overlap_search *search,
                                    struct bytes stem, const char *then)
{
    struct stream_row_key key;
    stream_key_begin(&key, STREAM_PART_SUBJECT_OWNER);
    stream_key_add_bytes(&key, stem);
    return table_each(txn, TABLE_STREAM_PARTS, stream_key_add_bytes(&key, bytes_of_str(then)),
                      check_overlap_with_owned_subject, search);
}

/* Returns ERR_EXISTS if another stream owns a subject that overlaps search->subject. An overlapping
 * subject starts either with the whole stem (the tokens before the first wildcard), or with some
 * leading tokens of the stem followed by a wildcard. A subject that this stream already owns cannot
 * overlap. */
static enum err check_subject_overlap(struct table_txn *txn, struct subject_overlap_search *search)
{
    struct stream_row_key key;
    struct bytes owner;
    struct bytes stem = stream_filter_literal_prefix(search->subject);
    stream_key_begin(&key, STREAM_PART_SUBJECT_OWNER);
    enum err err =
        table_get(txn, TABLE_STREAM_PARTS, stream_key_add_bytes(&key, search->subject), &owner);
    if (err != ERR_NOT_FOUND) {
        return err == ERR_OK && !bytes_eq(owner, search->name) ? ERR_EXISTS : err;
    }
    TRY(scan_owned_subjects(txn, search, stem, ""));
    for (size_t at = 0; at < stem.len;) {
        TRY(scan_owned_subjects(txn, search, bytes_of(stem.data, at), "*"));
        TRY(scan_owned_subjects(txn, search, bytes_of(stem.data, at), ">"));
        at += bytes_find(bytes_from(stem, at), '.') + 1;
    }
    return ERR_OK;
}

/* Checks the configuration's subjects against those of other streams. Returns ERR_EXISTS if any
 * overlap, or ERR_INCOMPLETE if there are too many subjects to compare. That limit does not apply
 * in a restore, which adds streams in a different order than they were created. */
static enum err check_config_overlap(struct table_txn *txn, const struct stream_config *config)
{
    struct subject_overlap_search search = {.name = config->name,
                                            .rows = txn->other ? UINT64_MAX : STREAM_COMPARED_MAX};
    struct bytes list = config->subjects;
    while (stream_filters_next(&list, &search.subject)) {
        TRY(check_subject_overlap(txn, &search));
    }
    return ERR_OK;
}

static enum err set_subject_ownership(struct table_txn *txn, const struct stream_config *config,
                                      bool take)
{
    struct stream_row_key key;
    struct bytes list = config->subjects;
    struct bytes subject;
    while (stream_filters_next(&list, &subject)) {
        stream_key_begin(&key, STREAM_PART_SUBJECT_OWNER);
        struct bytes where = stream_key_add_bytes(&key, subject);
        if (take) {
            TRY(table_put(txn, TABLE_STREAM_PARTS, where, config->name));
        } else {
            TRY(table_delete(txn, TABLE_STREAM_PARTS, where));
        }
    }
    return ERR_OK;
}

/* ---- commands -------------------------------------------------------------------------------- */

struct directory_change {
    struct apply *a;
    struct stream_op_result result;
    struct buf text;
    struct buf copy; /* copy of the stream's existing directory row */
    uint8_t version; /* of the command's body */
    bool found;
    struct stream_dir_entry old;
};

static enum err load_existing_entry(struct directory_change *c, struct bytes name)
{
    struct bytes row = {NULL, 0};
    enum err err = table_get(c->a->txn, TABLE_STREAM_NAMES, name, &row);
    if (err == ERR_OK) {
        err = buf_append(&c->copy, row);
    }
    c->found = err == ERR_OK;
    if (c->found && !stream_dir_entry_decode(buf_bytes(&c->copy), &c->old)) {
        return ERR_CORRUPT;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Encodes the directory entry into a->record and returns it in the result's `more`. */
static enum err encode_dir_entry_into_result(struct directory_change *c,
                                             const struct stream_dir_entry *entry)
{
    struct writer w = writer_of_cleared_buf(c->a->record);
    stream_dir_entry_write(&w, entry);
    c->result.value = entry->id;
    c->result.more = buf_bytes(c->a->record);
    return w.err;
}

static enum err store_dir_entry(struct directory_change *c, const struct stream_dir_entry *entry)
{
    TRY(encode_dir_entry_into_result(c, entry));
    c->result.flag = true;
    return apply_put(c->a, TABLE_STREAM_NAMES, entry->config.name, c->result.more);
}

static enum err update_stream_counts(struct table_txn *txn, uint32_t group, bool is_added)
{
    const uint32_t groups[] = {0, group};
    for (size_t i = 0; i < 2; i++) {
        struct stream_row_key key;
        uint64_t count = 0;
        stream_key_begin(&key, STREAM_PART_COUNT);
        struct bytes where = stream_key_add_u32(&key, groups[i]);
        TRY(counter_row_get(txn, where, &count));
        TRY(counter_row_put(txn, where, is_added ? count + 1 : count - 1));
    }
    return ERR_OK;
}

/* Converts an error from check_config_overlap or stream_update_group_memory into a rejection for
 * the client. */
static enum err reject_overlap_or_memory_error(struct directory_change *c, enum err searched)
{
    if (searched == ERR_FULL) {
        return stream_reject(&c->result, 500, STREAM_E_MEMORY,
                             "insufficient memory resources available");
    }
    if (searched == ERR_INCOMPLETE) {
        return stream_reject(&c->result, 503, STREAM_E_RESOURCES,
                             "insufficient resources: too many subjects may overlap with these");
    }
    return searched != ERR_EXISTS ? searched
                                  : stream_reject(&c->result, 400, STREAM_E_OVERLAP,
                                                  "subjects overlap with an existing stream");
}

/* Adds a stream to the directory, and assigns its ID unless `entry` already has one. */
static enum err add_dir_entry(struct directory_change *c, struct stream_dir_entry *entry)
{
    struct table_txn *txn = c->a->txn;
    struct stream_row_key key;
    struct bytes where = stream_key_begin(&key, STREAM_PART_HIGHEST);
    uint64_t highest = 0;
    uint32_t count = 0;
    enum err err = stream_directory_count(txn, 0, &count);
    if (err == ERR_OK && count >= STREAM_COUNT_MAX) {
        return stream_reject(&c->result, 400, STREAM_E_STREAMS_LIMIT,
                             "maximum number of streams reached");
    }
    if (err == ERR_OK) {
        err = counter_row_get(txn, where, &highest);
    }
    if (err == ERR_OK && !entry->deleting) {
        err = check_config_overlap(txn, &entry->config);
    }
    if (err == ERR_OK) {
        err = stream_update_group_memory(txn, 0, stream_config_memory_cost(&entry->config));
    }
    if (err != ERR_OK) {
        return reject_overlap_or_memory_error(c, err);
    }
    /* New IDs are at least the Raft index, so that no ID is reused after an older state is
     * restored. */
    entry->id = entry->id > 0 ? entry->id : max_u64(highest + 1, c->a->index);
    TRY(counter_row_put(txn, where, max_u64(highest, entry->id)));
    TRY(update_stream_counts(txn, entry->group, true));
    if (!entry->deleting) {
        TRY(set_subject_ownership(txn, &entry->config, true));
    }
    return store_dir_entry(c, entry);
}

/* Returns the existing directory entry in the result, with its configuration replaced by `config`.
 * Sets *ret_same if the entry already has exactly that configuration. */
static enum err compare_config_with_dir_entry(struct directory_change *c,
                                              const struct stream_config *config, bool *ret_same)
{
    struct stream_dir_entry entry = c->old;
    entry.config = *config;
    enum err err = encode_dir_entry_into_result(c, &entry);
    *ret_same = bytes_eq(c->result.more, buf_bytes(&c->copy));
    return err;
}

static enum err update_stream(struct directory_change *c, struct stream_config *config);

/* Applies a create command to a stream that exists. Below feature level 4, allow_msg_ttl was
 * accepted but not stored, so a request that differs only in that setting now turns it on. */
static enum err create_existing_stream(struct directory_change *c, struct stream_config *config)
{
    struct stream_config compared = *config;
    bool same = false;
    compared.allow_msg_ttl &= c->old.config.allow_msg_ttl;
    TRY(compare_config_with_dir_entry(c, &compared, &same));
    if (!same) {
        return stream_reject(&c->result, 400, STREAM_E_NAME_IN_USE,
                             "stream name already in use with a different configuration");
    }
    if (compared.allow_msg_ttl != config->allow_msg_ttl) {
        TRY(update_stream(c, config));
        c->result.flag = false;
    }
    return ERR_OK;
}

static enum err create_stream(struct directory_change *c, struct stream_config *config,
                              uint32_t group_id)
{
    if (!stream_config_normalize_and_validate(config, &c->text)) {
        return stream_reject_formatted(&c->result, 500, STREAM_E_CONFIG, &c->text, ERR_OK);
    }
    if (config->sealed) {
        return stream_reject(&c->result, 500, STREAM_E_CONFIG,
                             "stream configuration for create can not be sealed");
    }
    if (c->found && c->old.deleting) {
        return stream_reject(&c->result, 503, STREAM_E_UNAVAILABLE,
                             "a stream of this name is being deleted");
    }
    if (c->found) {
        return create_existing_stream(c, config);
    }
    TRY(stream_origins_validate(c->a->txn, NULL, config, &c->result));
    if (c->result.error != 0) {
        return ERR_OK;
    }
    struct group group;
    enum err err = stream_dead_letter_group(c->a->txn, config->name, &group);
    if (err == ERR_OK) {
        group_id = group.id;
    } else if (err == ERR_NOT_FOUND && group_id >= GROUP_FIRST_ID) {
        err = group_get(c->a->txn, group_id, &group);
    }
    if (err == ERR_NOT_FOUND || (err == ERR_OK && group.state != GROUP_SERVING)) {
        return stream_reject(&c->result, 503, STREAM_E_UNAVAILABLE,
                             "the stream's data group is not in service");
    }
    TRY(err);
    struct stream_dir_entry entry = {
        .group = group_id, .version = 1, .created_ms = c->a->time_ms, .config = *config};
    return add_dir_entry(c, &entry);
}

static enum err update_stream(struct directory_change *c, struct stream_config *config)
{
    if (!stream_config_normalize_and_validate(config, &c->text)) {
        return stream_reject_formatted(&c->result, 500, STREAM_E_CONFIG, &c->text, ERR_OK);
    }
    if (!c->found || c->old.deleting) {
        return stream_reject_not_found(&c->result);
    }
    if (config->sealed) {
        config->max_age_ns = 0;
        config->discard_new = config->deny_delete = config->deny_purge = true;
        config->allow_rollup = false;
    }
    const char *error = stream_config_update_error(&c->old.config, config);
    if (error != NULL) {
        return stream_reject(&c->result, 500, STREAM_E_CONFIG, error);
    }
    TRY(stream_origins_validate(c->a->txn, &c->old.config, config, &c->result));
    if (c->result.error != 0) {
        return ERR_OK;
    }
    bool same = false;
    enum err err = compare_config_with_dir_entry(c, config, &same);
    if (err == ERR_OK && !same) {
        err = check_config_overlap(c->a->txn, config);
    }
    if (err == ERR_OK) {
        err = stream_update_group_memory(c->a->txn, stream_config_memory_cost(&c->old.config),
                                         stream_config_memory_cost(config));
    }
    if (err != ERR_OK || same) {
        return reject_overlap_or_memory_error(c, err);
    }
    struct stream_dir_entry entry = c->old;
    entry.config = *config;
    /* The version is at least the Raft index, because a backup may hold a data group's streams from
     * a later moment than their directory entries. */
    entry.version = max_u64(entry.version + 1, c->a->index);
    TRY(set_subject_ownership(c->a->txn, &c->old.config, false));
    TRY(set_subject_ownership(c->a->txn, config, true));
    return store_dir_entry(c, &entry);
}

static enum err mark_stream_deleting(struct directory_change *c)
{
    if (!c->found) {
        return stream_reject_not_found(&c->result);
    }
    if (c->old.deleting) {
        return encode_dir_entry_into_result(c, &c->old);
    }
    c->old.deleting = true;
    TRY(set_subject_ownership(c->a->txn, &c->old.config, false));
    return store_dir_entry(c, &c->old);
}

static enum err remove_dir_entry(struct directory_change *c, uint64_t id)
{
    if (!c->found || c->old.id != id) {
        return ERR_OK;
    }
    if (!c->old.deleting) {
        return stream_reject(&c->result, 500, STREAM_E_GENERAL, "the stream is not being deleted");
    }
    TRY(update_stream_counts(c->a->txn, c->old.group, false));
    TRY(stream_update_group_memory(c->a->txn, stream_config_memory_cost(&c->old.config), 0));
    return apply_delete(c->a, TABLE_STREAM_NAMES, c->old.config.name);
}

static enum err run_directory_command(struct directory_change *c, uint16_t kind, struct reader *r)
{
    struct stream_config config = {.replicas = 0};
    const bool is_conditional = kind == STREAM_CMD_IF_NEW;
    const uint64_t required_id = is_conditional ? read_u64(r) : 0;
    if (is_conditional) {
        kind = read_u16(r);
        r->failed |= read_u8(r) == 0 || (kind != STREAM_CMD_UPDATE && kind != STREAM_CMD_DELETE);
    }
    uint32_t group = kind == STREAM_CMD_CREATE ? read_u32(r) : 0;
    if (kind == STREAM_CMD_CREATE || kind == STREAM_CMD_UPDATE) {
        config = stream_config_read(r);
        config.is_level_4 = c->version >= LEVEL_FOURTH;
    } else {
        config.name = read_blob(r, STREAM_NAME_MAX);
    }
    uint64_t id = kind == STREAM_CMD_FORGET ? read_u64(r) : 0;
    if (!apply_body_whole(r)) {
        return apply_refuse(c->a, ERR_BAD_INPUT, "the command about a stream is malformed");
    }
    TRY(load_existing_entry(c, config.name));
    if (is_conditional && (!c->found || c->old.id != required_id || c->old.version != 1)) {
        return stream_reject_not_found(&c->result);
    }
    switch (kind) {
    case STREAM_CMD_CREATE:
        return create_stream(c, &config, group);
    case STREAM_CMD_UPDATE:
        return update_stream(c, &config);
    case STREAM_CMD_DELETE:
        return mark_stream_deleting(c);
    default:
        return remove_dir_entry(c, id);
    }
}

enum err stream_directory_apply(struct apply *a, uint16_t kind, uint8_t version, struct reader *r)
{
    struct directory_change c = {.a = a, .version = version};
    buf_init(&c.text, STREAM_TEXT_MAX);
    buf_init(&c.copy, TABLE_VALUE_MAX);
    struct writer w = {a->reply, run_directory_command(&c, kind, r)};
    stream_result_write(&w, &c.result);
    buf_done(&c.text);
    buf_done(&c.copy);
    return w.err;
}

/* ---- restoring from a backup ----------------------------------------------------------------- */

enum err stream_restore_dir_entry(struct apply *a, struct bytes value)
{
    struct directory_change c = {.a = a};
    struct stream_dir_entry entry;
    buf_init(&c.text, STREAM_TEXT_MAX);
    buf_init(&c.copy, TABLE_VALUE_MAX);
    bool is_valid = stream_dir_entry_decode(value, &entry) && entry.group >= GROUP_FIRST_ID &&
                    entry.id < STREAM_SEQUENCE_MAX / 2 &&
                    stream_config_normalize_and_validate(&entry.config, &c.text);
    enum err err = is_valid ? load_existing_entry(&c, entry.config.name) : ERR_BAD_INPUT;
    if (err == ERR_OK && !c.found) {
        err = add_dir_entry(&c, &entry);
    }
    buf_done(&c.text);
    buf_done(&c.copy);
    return err == ERR_OK && !c.result.flag ? ERR_BAD_INPUT : err;
}

enum err stream_restore_highest_id(struct table_txn *txn, struct bytes value)
{
    struct stream_row_key key;
    struct bytes where = stream_key_begin(&key, STREAM_PART_HIGHEST);
    uint64_t highest = 0;
    uint64_t stored_id = value.len == sizeof(stored_id) ? get_u64(value.data) : 0;
    if (stored_id == 0 || stored_id >= STREAM_SEQUENCE_MAX / 2) {
        return ERR_BAD_INPUT;
    }
    TRY(counter_row_get(txn, where, &highest));
    return counter_row_put(txn, where, max_u64(highest, stored_id));
}
