/* Plans: the whole configuration as it shall be.
 *
 * Place: core; see traffic_plan.h. */
#include "traffic/traffic_plan.h"

#include "level/level_origin.h"
#include "policy/policy.h"
#include "traffic/traffic_match.h"

enum {
    CHUNK_BYTES = 64 * 1024,
    PLAN_BYTES_MAX = 64 * 1024 * 1024
};

void traffic_plan_init(struct traffic_plan *plan)
{
    *plan = (struct traffic_plan){.first = NULL};
    arena_init(&plan->arena, CHUNK_BYTES, PLAN_BYTES_MAX);
}

void traffic_plan_done(struct traffic_plan *plan)
{
    map_done(&plan->rows);
    arena_done(&plan->arena);
}

static uint64_t hash_of(enum table_id table, struct bytes key)
{
    return traffic_hash(key) + table;
}

static bool planned_eq(const struct map_node *node, const void *key)
{
    const struct traffic_planned *row = CONTAINER_OF_CONST(node, struct traffic_planned, by_key);
    const struct traffic_planned *wanted = key;
    return row->table == wanted->table && bytes_eq(row->key, wanted->key);
}

static struct traffic_planned *find(const struct traffic_plan *plan, enum table_id table,
                                    struct bytes key)
{
    const struct traffic_planned wanted = {.table = table, .key = key};
    struct map_node *node = map_find(&plan->rows, hash_of(table, key), planned_eq, &wanted);
    return node != NULL ? CONTAINER_OF(node, struct traffic_planned, by_key) : NULL;
}

enum err traffic_plan_add(struct traffic_plan *plan, const struct traffic_planned *row,
                          uint32_t *ret_line)
{
    const struct traffic_planned *other = find(plan, row->table, row->key);
    if (other != NULL) {
        *ret_line = other->line;
        return ERR_EXISTS;
    }
    struct traffic_planned *copy = arena_alloc(&plan->arena, sizeof(*copy));
    uint8_t *key = copy != NULL ? arena_dup(&plan->arena, row->key) : NULL;
    uint8_t *fields = key != NULL ? arena_dup(&plan->arena, row->fields) : NULL;
    if (fields == NULL) {
        return ERR_FULL;
    }
    *copy = *row;
    copy->next = NULL;
    copy->by_key = (struct map_node){0};
    copy->key.data = key;
    copy->fields.data = fields;
    map_insert(&plan->rows, &copy->by_key, hash_of(row->table, row->key));
    *(plan->last != NULL ? &plan->last->next : &plan->first) = copy;
    plan->last = copy;
    return ERR_OK;
}

/* ---- keeping settings ------------------------------------------------------------------------ */

static const struct shape_field *field_named(const struct shape *shape, const char *name)
{
    size_t i = 0;
    while (!bytes_eq_str(bytes_of_str(shape->fields[i].name), name)) {
        i++;
        CHECK(i < shape->count);
    }
    return &shape->fields[i];
}

static bool has_acme(const struct shape *shape, struct bytes certificates)
{
    struct bytes value;
    return shape_find(shape, certificates, field_named(shape, "email"), &value) ||
           shape_find(shape, certificates, field_named(shape, "directory"), &value);
}

static bool is_acme_field(const struct shape_field *field)
{
    const struct bytes name = bytes_of_str(field->name);
    return !bytes_eq_str(name, "hsts") && !bytes_eq_str(name, "redirect") &&
           !bytes_eq_str(name, "default");
}

/* Writes the fields of `given`, and the ACME settings of `stored` that it lacks. */
static void write_with_stored_acme(const struct shape *shape, struct bytes given,
                                   struct bytes stored, struct writer *w)
{
    for (size_t i = 0; i < shape->count; i++) {
        const struct shape_field *field = &shape->fields[i];
        struct bytes value;
        if (shape_find(shape, given, field, &value) ||
            (is_acme_field(field) && shape_find(shape, stored, field, &value))) {
            const size_t begin = shape_field_begin(field, w);
            write_raw(w, value);
            shape_field_end(begin, w);
        }
    }
}

static bool defaults_have_acme(struct bytes fields)
{
    const struct shape_field *field = field_named(&POLICY_SHAPE, "certificates");
    struct bytes certificates;
    return shape_find(&POLICY_SHAPE, fields, field, &certificates) &&
           has_acme(field->part, certificates);
}

/* Finds the last change of defaults that lacked ACME. If ACME is on, that change turned it on. */
struct acme_search {
    struct table_txn *txn;
    const struct traffic_version *visited;
    uint64_t version; /* 0 if the history has no such change */
    bool is_by_user;
};

static enum err note_defaults_without_acme(void *context, const struct traffic_before *before)
{
    struct acme_search *search = context;
    struct traffic_row row = {.fields = {NULL, 0}};
    if (before->table != TABLE_POLICIES || !bytes_eq(before->key, POLICY_OF_ALL)) {
        return ERR_OK;
    }
    TRY(before->row.len > 0 ? traffic_row_decode(before->key, before->row, &row) : ERR_OK);
    if (!defaults_have_acme(row.fields)) {
        search->version = search->visited->number;
        search->is_by_user = !bytes_eq_str(search->visited->note, "cluster up");
    }
    return ERR_OK;
}

static enum err search_version_for_acme(void *context, const struct traffic_version *version)
{
    struct acme_search *search = context;
    search->visited = version;
    return traffic_version_rows(search->txn, version->number, note_defaults_without_acme, search);
}

/* Before feature level 5, users turned a setting of `certificates` off by leaving it out. That
 * still works in their clusters, unless the file's author may never have seen the ACME settings. */
static enum err decide_to_keep_certificates(struct table_txn *txn, struct bytes stored_row,
                                            uint64_t seen_version, bool *ret_keeps)
{
    struct acme_search search = {.txn = txn};
    uint32_t origin = 0;
    TRY(level_read_origin(txn, &origin));
    if (origin >= LEVEL_FIFTH || !defaults_have_acme(stored_row)) {
        *ret_keeps = origin >= LEVEL_FIFTH;
        return ERR_OK;
    }
    TRY(traffic_versions(txn, search_version_for_acme, &search));
    *ret_keeps = !search.is_by_user && seen_version < max_u64(search.version, 1);
    return ERR_OK;
}

static void write_with_kept_settings(struct traffic_plan *plan, struct bytes given_row,
                                     struct bytes stored_row, bool keeps_certificates,
                                     struct writer *w)
{
    const struct shape_field *certificates = field_named(&POLICY_SHAPE, "certificates");
    const struct shape_field *guards = field_named(&POLICY_SHAPE, "guards");
    for (size_t i = 0; i < POLICY_SHAPE.count; i++) {
        const struct shape_field *field = &POLICY_SHAPE.fields[i];
        struct bytes given = {NULL, 0};
        struct bytes stored = {NULL, 0};
        const bool is_given = shape_find(&POLICY_SHAPE, given_row, field, &given);
        const bool is_stored = ((field == certificates && keeps_certificates) || field == guards) &&
                               shape_find(&POLICY_SHAPE, stored_row, field, &stored);
        if (!is_given && !is_stored) {
            continue;
        }
        const bool keeps_acme = field == certificates && !plan->turns_acme_off &&
                                has_acme(field->part, stored) && !has_acme(field->part, given) &&
                                (!is_given || given.len > 0);
        const size_t begin = shape_field_begin(field, w);
        if (is_given && keeps_acme) {
            write_with_stored_acme(field->part, given, stored, w);
        } else {
            write_raw(w, is_given ? given : stored);
        }
        shape_field_end(begin, w);
        plan->keeps_acme = plan->keeps_acme || keeps_acme;
    }
}

static enum err set_defaults(struct traffic_plan *plan, struct bytes fields)
{
    struct traffic_planned *planned = find(plan, TABLE_POLICIES, POLICY_OF_ALL);
    if (planned == NULL) {
        const struct traffic_planned row = {
            .table = TABLE_POLICIES, .key = POLICY_OF_ALL, .fields = fields};
        uint32_t line = 0;
        return traffic_plan_add(plan, &row, &line);
    }
    const uint8_t *copy = arena_dup(&plan->arena, fields);
    if (copy == NULL) {
        return ERR_FULL;
    }
    planned->fields = bytes_of(copy, fields.len);
    return ERR_OK;
}

enum err traffic_plan_keep_settings(struct traffic_plan *plan, struct table_txn *txn,
                                    uint64_t seen_version)
{
    struct traffic_row stored;
    enum err err = traffic_get(txn, TABLE_POLICIES, POLICY_OF_ALL, &stored);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    bool keeps_certificates = true;
    TRY(decide_to_keep_certificates(txn, stored.fields, seen_version, &keeps_certificates));
    const struct traffic_planned *planned = find(plan, TABLE_POLICIES, POLICY_OF_ALL);
    struct buf fields;
    buf_init(&fields, SHAPE_BYTES_MAX);
    struct writer w = writer_of(&fields);
    write_with_kept_settings(plan, planned != NULL ? planned->fields : bytes_of(NULL, 0),
                             stored.fields, keeps_certificates, &w);
    err = w.err;
    if (err == ERR_OK && fields.len > 0) {
        err = set_defaults(plan, buf_bytes(&fields));
    }
    buf_done(&fields);
    return err;
}

/* ---- comparing ------------------------------------------------------------------------------- */

struct comparison {
    const struct traffic_plan *plan;
    enum table_id table;
    traffic_difference_fn *visit;
    void *context;
};

static enum err look_at_row(void *context, const struct traffic_row *row)
{
    const struct comparison *c = context;
    if (find(c->plan, c->table, row->key) != NULL || traffic_is_fleets(c->table, row->key)) {
        return ERR_OK;
    }
    const struct traffic_difference gone = {
        .table = c->table, .key = row->key, .before = &row->fields};
    return c->visit(c->context, &gone);
}

static enum err look_at_planned(const struct traffic_planned *planned, struct table_txn *txn,
                                const struct comparison *c)
{
    struct traffic_row row;
    enum err err = traffic_get(txn, planned->table, planned->key, &row);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return err;
    }
    if (err == ERR_OK && bytes_eq(row.fields, planned->fields)) {
        return ERR_OK;
    }
    const struct traffic_difference other = {.table = planned->table,
                                             .key = planned->key,
                                             .before = err == ERR_OK ? &row.fields : NULL,
                                             .after = &planned->fields};
    return c->visit(c->context, &other);
}

enum err traffic_plan_compare(const struct traffic_plan *plan, struct table_txn *txn,
                              traffic_difference_fn *visit, void *context)
{
    static const enum table_id tables[] = {TABLE_POLICIES, TABLE_ROUTES};
    struct comparison c = {.plan = plan, .visit = visit, .context = context};
    enum err err = ERR_OK;
    for (const struct traffic_planned *at = plan->first; at != NULL && err == ERR_OK;
         at = at->next) {
        err = look_at_planned(at, txn, &c);
    }
    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]) && err == ERR_OK; i++) {
        c.table = tables[i];
        err = traffic_each(txn, c.table, look_at_row, &c);
    }
    return err;
}

struct rollback_comparison {
    struct traffic_plan seen; /* the keys of the rows that were visited */
    struct table_txn *txn;
    uint64_t version;
    traffic_difference_fn *visit;
    void *context;
};

/* The oldest version that changed a row has the contents that the rollback restores. */
static enum err compare_restored_row(void *context, const struct traffic_before *before)
{
    struct rollback_comparison *c = context;
    struct traffic_row current;
    struct traffic_row restored;
    uint32_t line = 0;
    const struct traffic_planned key = {.table = before->table, .key = before->key};
    enum err err = traffic_plan_add(&c->seen, &key, &line);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_EXISTS);
    }
    if (before->row.len > 0) {
        TRY(traffic_row_decode(before->key, before->row, &restored));
    }
    err = traffic_get(c->txn, before->table, before->key, &current);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    const struct traffic_difference difference = {.table = before->table,
                                                  .key = before->key,
                                                  .before = err == ERR_OK ? &current.fields : NULL,
                                                  .after = before->row.len > 0 ? &restored.fields
                                                                               : NULL};
    const bool is_same = difference.before != NULL && difference.after != NULL
                             ? bytes_eq(current.fields, restored.fields)
                             : difference.before == difference.after;
    return is_same ? ERR_OK : c->visit(c->context, &difference);
}

static enum err compare_undone_version(void *context, const struct traffic_version *version)
{
    struct rollback_comparison *c = context;
    return version->number > c->version
               ? traffic_version_rows(c->txn, version->number, compare_restored_row, c)
               : ERR_OK;
}

enum err traffic_rollback_compare(uint64_t version, struct table_txn *txn,
                                  traffic_difference_fn *visit, void *context)
{
    struct rollback_comparison c = {
        .txn = txn, .version = version, .visit = visit, .context = context};
    traffic_plan_init(&c.seen);
    const enum err err = traffic_versions(txn, compare_undone_version, &c);
    traffic_plan_done(&c.seen);
    return err;
}

/* ---- what others have changed ---------------------------------------------------------------- */

struct taking {
    const struct traffic_plan *plan;
    struct table_txn *txn;
    uint64_t since;
    const struct traffic_version *version;
    traffic_taken_fn *visit;
    void *context;
};

static enum err take_row(void *context, const struct traffic_before *before)
{
    const struct taking *taking = context;
    struct traffic_row row;
    const struct traffic_planned *planned = find(taking->plan, before->table, before->key);
    enum err err = traffic_get(taking->txn, before->table, before->key, &row);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return err;
    }
    bool same =
        err == ERR_OK ? planned != NULL && bytes_eq(planned->fields, row.fields) : planned == NULL;
    return same ? ERR_OK : taking->visit(taking->context, taking->version, before);
}

static enum err take_version(void *context, const struct traffic_version *version)
{
    struct taking *taking = context;
    taking->version = version;
    return version->number > taking->since
               ? traffic_version_rows(taking->txn, version->number, take_row, taking)
               : ERR_OK;
}

enum err traffic_plan_taken(const struct traffic_plan *plan, struct table_txn *txn, uint64_t since,
                            traffic_taken_fn *visit, void *context)
{
    struct taking taking = {
        .plan = plan, .txn = txn, .since = since, .visit = visit, .context = context};
    return traffic_versions(txn, take_version, &taking);
}
