/* Keeps the catalog up to date: queues the changes of its sources, processes them, and
 * runs passes over all sources. */
#include "catalog/catalog_builder.h"

#include "catalog/catalog_priv.h"
#include "external_node/external_node_departed.h"
#include "level/level.h"
#include "list/list.h"
#include "mem/mem.h"
#include "process/process.h"
#include "registry/registry_entry.h"
#include "tombstone/tomb.h"
#include "tree/tree.h"

enum {
    /* bytes of queued changes; limits one transaction to about 50 ms of work */
    NOTES_MAX = 4 * 1024 * 1024,
    ENTRY_MAX = 1024 * 1024 * 1024, /* large, because an instance can have any number of checks */
    SCRATCH_KEPT = 64 * 1024,
    PASS_STEP = 200 /* rows that a pass processes per transaction */
};

/* The kind of a queued change, which determines the format of its key. */
enum note_kind {
    NOTE_INSTANCE, /* key: node u32 be | id */
    NOTE_CHECK,    /* a key of TABLE_CHECKS */
    NOTE_MODE,
    NOTE_NODE,
    NOTE_LEFT,
    NOTE_CURATOR, /* a key of TABLE_ZNODES, as for NOTE_DUBBO */
    NOTE_DUBBO,
    NOTE_RECORD /* a key of the AP store */
};

/* Phases of a pass over the sources: indexes into `phases`. */
enum {
    PHASE_ALL = 0,
    PHASE_CURATOR = 7,
    PHASE_DUBBO = 8,
    /* this phase and the later phases rebuild what depends on members and modes */
    PHASE_MEMBERS = 11,
    PHASE_NONE = 14
};

static void begin_pass(struct catalog *c, size_t phase)
{
    if (phase <= c->phase) {
        c->phase = phase;
        buf_clear(&c->cursor);
    }
}

/* ---- processing one changed key -------------------------------------------------------------- */

static enum err follow_instance(struct catalog *c, struct bytes key)
{
    uint32_t node = 0;
    struct bytes id;
    return registry_check_key_parse(key, &node, &id) ? catalog_make_instance(c, node, id)
                                                     : ERR_CORRUPT;
}

static enum err follow_check(struct catalog *c, struct bytes key)
{
    uint32_t node = 0;
    struct bytes id;
    return registry_check_key_parse(key, &node, &id) ? catalog_make_check(c, node, id) : ERR_OK;
}

static enum err follow_mode(struct catalog *c, struct bytes key)
{
    uint8_t copy[8];
    struct bytes row = {NULL, 0};
    struct bytes old = {NULL, 0};
    enum err err = table_get(c->strong, TABLE_MODES, key, &row);
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = table_get(c->a.txn, TABLE_MODES, key, &old);
    }
    if ((err != ERR_OK && err != ERR_NOT_FOUND) || row.len > sizeof(copy)) {
        return err == ERR_OK ? ERR_CORRUPT : err;
    }
    if (bytes_eq(row, old)) {
        return ERR_OK;
    }
    /* For an instance that is in both stores, the other copy may now apply. */
    begin_pass(c, PHASE_MEMBERS);
    if (row.len == 0) {
        return apply_delete(&c->a, TABLE_MODES, key);
    }
    memcpy(copy, row.data, row.len);
    return apply_put(&c->a, TABLE_MODES, key, bytes_of(copy, row.len));
}

/* Reads an external node from the replicated state into a copy in c->source. Returns ERR_NOT_FOUND
 * if the node does not exist. */
static enum err copy_node(struct catalog *c, uint32_t number, struct external_node_node *ret_node)
{
    enum err err = external_node_get(c->strong, number, ret_node, NULL);
    buf_clear(&c->source);
    TRY(err);
    TRY(external_node_encode(ret_node, &c->source));
    return external_node_decode(buf_bytes(&c->source), ret_node);
}

static enum err follow_node(struct catalog *c, struct bytes key)
{
    uint8_t told[sizeof(uint32_t)];
    uint32_t number = external_node_number_of_key(key);
    struct external_node_node node = {.node = 0};
    struct external_node_node old = {.node = 0};
    enum err err = copy_node(c, number, &node);
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = external_node_get(c->a.txn, number, &old, NULL);
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (node.modify_index == old.modify_index && external_node_same(&node, &old)) {
        return ERR_OK;
    }
    if (node.node != 0 && old.node != 0 && !bytes_eq(node.address, old.address)) {
        begin_pass(c, PHASE_MEMBERS); /* The addresses of the node's instances have changed. */
    }
    err = node.node != 0 ? external_node_store(&c->a, &node) : external_node_remove(&c->a, number);
    if (err == ERR_OK) {
        err = registry_touch_node(&c->a, number);
    }
    if (err == ERR_OK) {
        err = catalog_tell(c, number, bytes_of(NULL, 0));
    }
    put_u32_be(told, number);
    apply_report(&c->a, &(struct apply_change){.table = TABLE_MEMBERS,
                                               .deleted = node.node == 0,
                                               .key = bytes_of(told, sizeof(told))});
    TRY(err);
    return apply_area_bump(&c->a, APPLY_AREA_MEMBERS);
}

/* Copies the record of a departed agent to the catalog. No reader waits for changes to these
 * records. */
static enum err follow_left(struct catalog *c, struct bytes key)
{
    struct bytes row;
    enum err err = table_get(c->strong, TABLE_NODES, key, &row);
    if (err == ERR_NOT_FOUND) {
        return external_node_left_forget(&c->a, bytes_from(key, 1));
    }
    buf_clear(&c->source);
    TRY(err);
    TRY(buf_append(&c->source, row));
    return table_put(c->a.txn, TABLE_NODES, key, buf_bytes(&c->source));
}

static enum err follow_curator(struct catalog *c, struct bytes key)
{
    return catalog_look_at_znode(c, CATALOG_CURATOR, key);
}

static enum err follow_dubbo(struct catalog *c, struct bytes key)
{
    return catalog_look_at_znode(c, CATALOG_DUBBO, key);
}

static enum err follow_record(struct catalog *c, struct bytes key)
{
    struct catalog_about about;
    bool is_ours = catalog_key_parse(key, &about);
    CHECK(is_ours);
    return about.kind == CATALOG_RECORD_HEALTH ? catalog_make_check(c, about.node, about.id)
                                               : catalog_make_instance(c, about.node, about.id);
}

typedef enum err follow_fn(struct catalog *c, struct bytes key);

/* ---- passes ---------------------------------------------------------------------------------- */

static enum err pass_known_znode(struct catalog *c, struct bytes key)
{
    return key.len < 2 || key.data[1] >= CATALOG_LAYOUTS
               ? ERR_CORRUPT
               : catalog_look_at_znode(c, (enum catalog_layout)key.data[1], bytes_from(key, 2));
}

/* The keys that the next two functions receive consist of a prefix letter, a node and an id. */
static enum err pass_instance(struct catalog *c, struct bytes key)
{
    return follow_instance(c, bytes_from(key, 1));
}

static enum err pass_node_check(struct catalog *c, struct bytes key)
{
    return follow_check(c, bytes_from(key, 1));
}

/* clang-format off */
static const struct phase {
    bool of_strong;
    enum table_id table;
    uint8_t letter; /* first byte of the keys to scan; 0 for all keys */
    follow_fn *follow;
} phases[PHASE_NONE] = {
    {true,  TABLE_NODES,   EXTERNAL_NODE_ROW_LETTER,           follow_node},
    {false, TABLE_NODES,   EXTERNAL_NODE_ROW_LETTER,           follow_node},
    {true,  TABLE_NODES,   EXTERNAL_NODE_LEFT_LETTER,          follow_left},
    {false, TABLE_NODES,   EXTERNAL_NODE_LEFT_LETTER,          follow_left},
    {true,  TABLE_MODES,   0,                            follow_mode},
    {false, TABLE_MODES,   0,                            follow_mode},
    {false, TABLE_SOURCES, CATALOG_ZNODE_KNOWN,          pass_known_znode},
    [PHASE_CURATOR] = {true, TABLE_ZNODES, 0,            follow_curator},
    [PHASE_DUBBO]   = {true, TABLE_ZNODES, 0,            follow_dubbo},
    {true,  TABLE_INDEXES, APPLY_INDEX_INSTANCE_BY_NODE, pass_instance},
    {false, TABLE_SOURCES, CATALOG_RECORD_INSTANCE,      follow_record},
    [PHASE_MEMBERS] = {false, TABLE_PLACES, CATALOG_WHERE, pass_instance},
    {false, TABLE_INDEXES, APPLY_INDEX_CHECK_OF_NODE,    pass_node_check},
    {true,  TABLE_INDEXES, APPLY_INDEX_CHECK_OF_NODE,    pass_node_check},
};

/* clang-format on */

static struct bytes below_root(const struct catalog_root *root)
{
    return bytes_of(root->path, root->len + 1);
}

/* Moves the cursor to the next key of the current phase. Returns ERR_NOT_FOUND at the end of the
 * phase. */
static enum err pass_advance(struct catalog *c)
{
    const struct phase *phase = &phases[c->phase];
    struct table_txn *txn = phase->of_strong ? c->strong : c->a.txn;
    struct bytes prefix = bytes_of(&phase->letter, phase->letter != 0 ? 1 : 0);
    struct bytes last = buf_bytes(&c->cursor);
    struct table_scan scan;
    if (phase->table == TABLE_ZNODES) {
        const struct catalog_root *root = &c->roots[c->phase - PHASE_CURATOR];
        if (root->len == 0) {
            return ERR_NOT_FOUND;
        }
        prefix = below_root(root);
    }
    enum err err = table_scan_from(&scan, txn, phase->table, prefix, last.len > 0 ? last : prefix);
    if (err == ERR_OK && bytes_eq(scan.key, last)) {
        err = table_scan_next(&scan);
    }
    if (err == ERR_OK) {
        buf_clear(&c->cursor);
        err = buf_append(&c->cursor, scan.key);
    }
    table_scan_end(&scan);
    return err;
}

static enum err pass_on(struct catalog *c)
{
    enum err err = ERR_OK;
    c->a.principal = (struct bytes){NULL, 0};
    for (size_t rows = 0;
         err == ERR_OK && c->phase < PHASE_NONE && (c->all_at_once || rows < PASS_STEP); rows++) {
        err = pass_advance(c);
        if (err == ERR_OK) {
            err = phases[c->phase].follow(c, buf_bytes(&c->cursor));
        } else if (err == ERR_NOT_FOUND) {
            buf_clear(&c->cursor);
            c->phase++;
            err = ERR_OK;
        }
    }
    c->all_at_once = false;
    return err;
}

/* ---- settings and members -------------------------------------------------------------------- */

static enum err read_settings(struct catalog *c)
{
    static const enum setting_id ids[] = {SETTING_INSTANCES_ROOT, SETTING_PROVIDERS_ROOT};

    uint32_t level = 0;
    enum err err = level_in_force(c->strong, &level);
    if (err == ERR_OK && level != c->level) {
        c->level = level;
        c->is_new_level = true;
        /* Level 4 admits larger Curator documents. */
        begin_pass(c, level >= LEVEL_FOURTH ? PHASE_CURATOR : PHASE_MEMBERS);
    }
    for (size_t i = 0; i < CATALOG_LAYOUTS && err == ERR_OK; i++) {
        struct catalog_root *root = &c->roots[i];
        struct bytes path;
        err = setting_path(c->strong, ids[i], &path);
        if (err == ERR_OK && !bytes_eq(path, bytes_of(root->path, root->len))) {
            root->len = path.len;
            bytes_copy(root->path, path);
            root->path[path.len] = '/';
            begin_pass(c, PHASE_ALL);
        }
    }
    c->settings_due = false;
    return err;
}

static enum err copy_member(struct catalog *c, uint32_t node)
{
    struct member member;
    enum err err = member_get(c->strong, node, &member);
    c->alive[node] = node == c->self;
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (member.state != MEMBER_LEFT && c->sights[node] != CATALOG_AS_STORED) {
        member.state = c->sights[node] == CATALOG_ALIVE ? MEMBER_ALIVE : MEMBER_UNSEEN;
    }
    c->alive[node] = member.state == MEMBER_ALIVE;
    return member_set(&c->a, &member);
}

static enum err copy_members(struct catalog *c)
{
    enum err err = ERR_OK;
    c->result.value = 0;
    for (uint32_t node = 1; node <= MEMBER_COUNT_MAX && err == ERR_OK; node++) {
        err = copy_member(c, node);
    }
    if (c->result.value != 0 || c->level == LEVEL_FIRST) {
        begin_pass(c, PHASE_MEMBERS);
    }
    c->members_due = false;
    return err;
}

/* ---- queued changes -------------------------------------------------------------------------- */

static void add_note(struct catalog *c, enum note_kind kind, const struct apply_change *change,
                     clk_ms time_ms)
{
    size_t before = c->notes.len;
    struct writer w = writer_of(&c->notes);
    write_u8(&w, (uint8_t)kind);
    write_u64(&w, change->index);
    write_blob(&w, change->key);
    write_blob(&w, change->who);
    if (w.err != ERR_OK) {
        c->notes.len = before;
        begin_pass(c, PHASE_ALL);
    }
    c->time_ms = time_ms > c->time_ms ? time_ms : c->time_ms;
}

/* Queues a changed instance for its previous node and its current node only. Thousands of other
 * nodes may have an instance with the same id. */
static void note_instance(struct catalog *c, const struct apply_change *change, clk_ms time_ms)
{
    uint8_t key[sizeof(uint32_t) + REGISTRY_ID_MAX];
    uint32_t nodes[2];
    struct bytes id = registry_instance_key_id(change->key);
    struct apply_change noted = *change;
    CHECK(id.len > 0 && id.len <= REGISTRY_ID_MAX);
    registry_change_nodes(change, &nodes[0], &nodes[1]);
    memcpy(key + sizeof(uint32_t), id.data, id.len);
    noted.key = bytes_of(key, sizeof(uint32_t) + id.len);
    for (size_t i = 0; i < 2; i++) {
        if (nodes[i] != 0 && (i == 0 || nodes[i] != nodes[0])) {
            put_u32_be(key, nodes[i]);
            add_note(c, NOTE_INSTANCE, &noted, time_ms);
        }
    }
}

void catalog_note(struct catalog *c, const struct apply_change *change, clk_ms time_ms)
{
    enum table_id table = change->table;
    if (table == TABLE_ZNODES) {
        for (size_t i = 0; i < CATALOG_LAYOUTS; i++) {
            if (c->roots[i].len > 0 && bytes_has_prefix(change->key, below_root(&c->roots[i]))) {
                add_note(c, i == CATALOG_CURATOR ? NOTE_CURATOR : NOTE_DUBBO, change, time_ms);
            }
        }
    } else if (table == TABLE_INSTANCES) {
        note_instance(c, change, time_ms);
    } else if (table == TABLE_CHECKS) {
        add_note(c, NOTE_CHECK, change, time_ms);
    } else if (table == TABLE_NODES && change->key.data[0] == EXTERNAL_NODE_LEFT_LETTER) {
        add_note(c, NOTE_LEFT, change, time_ms);
    } else if (table == TABLE_MODES || table == TABLE_NODES) {
        add_note(c, table == TABLE_MODES ? NOTE_MODE : NOTE_NODE, change, time_ms);
    } else if (table == TABLE_MEMBERS) {
        c->members_due = true;
    } else if (table == TABLE_SETTINGS) {
        c->settings_due = true;
    }
}

void catalog_note_all(struct catalog *c)
{
    c->settings_due = true;
    c->members_due = true;
    c->all_at_once = true;
    begin_pass(c, PHASE_ALL);
}

enum err catalog_take(struct catalog *c, const struct catalog_work *work,
                      const struct catalog_ap_record *record)
{
    struct catalog_about about;
    struct apply_change change = {.key = record->key};
    enum err err = ERR_OK;
    if (!catalog_key_parse(record->key, &about)) {
        return ERR_OK;
    }
    if (record->gone) {
        change.who = record->lapsed ? BYTES_LITERAL("system:lease") : change.who;
        err = table_delete(work->own, TABLE_SOURCES, record->key);
    } else {
        if (about.kind == CATALOG_RECORD_INSTANCE && !record->lapsed) {
            change.who = catalog_held_parse(record->value).who;
        }
        struct writer w = writer_from_start(&c->record);
        write_u8(&w, record->lapsed ? 1 : 0);
        write_raw(&w, record->value);
        err = w.err;
        if (err == ERR_OK) {
            err = table_put(work->own, TABLE_SOURCES, record->key, buf_bytes(&c->record));
        }
    }
    bool is_past = record->time_ms != 0 && record->time_ms < work->now_ms;
    add_note(c, NOTE_RECORD, &change, is_past ? record->time_ms : work->now_ms);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

void catalog_see(struct catalog *c, const uint8_t sights[MEMBER_COUNT_MAX + 1])
{
    c->members_due = c->members_due || memcmp(c->sights, sights, sizeof(c->sights)) != 0;
    memcpy(c->sights, sights, sizeof(c->sights));
}

static enum err follow_notes(struct catalog *c)
{
    static follow_fn *const follow[] = {
        [NOTE_INSTANCE] = follow_instance, [NOTE_CHECK] = follow_check,
        [NOTE_MODE] = follow_mode,         [NOTE_CURATOR] = follow_curator,
        [NOTE_DUBBO] = follow_dubbo,       [NOTE_RECORD] = follow_record,
        [NOTE_NODE] = follow_node,         [NOTE_LEFT] = follow_left};
    struct reader notes = reader_of(buf_bytes(&c->notes));
    while (reader_left(&notes) > 0) {
        uint8_t kind = read_u8(&notes);
        uint64_t index = read_u64(&notes);
        struct bytes key = read_blob(&notes, reader_left(&notes));
        c->a.principal = read_blob(&notes, reader_left(&notes));
        c->a.index = index > c->a.index ? index : c->a.index;
        TRY(follow[kind](c, key));
    }
    return ERR_OK;
}

/* ---- updating the catalog -------------------------------------------------------------------- */

bool catalog_is_behind(const struct catalog *c)
{
    return c->notes.len > 0 || c->settings_due || c->members_due || c->phase < PHASE_NONE;
}

static void tell_made(struct apply_sink *sink, const struct apply_change *change)
{
    struct catalog *c = CONTAINER_OF(sink, struct catalog, sink);
    c->changed = true;
    c->made++;
    if (c->changes != NULL) {
        c->changes->change(c->changes, change);
    }
    if (change->table == TABLE_INSTANCES && change->deleted) {
        catalog_tell_removal(c, change->key);
    }
}

/* Chooses the index for the changes that are about to be made (rule 1 in catalog.h). At feature
 * level 1, each queued change raises it to the index of its log entry. When the feature level has
 * just changed, the current time is used: after a crash, a node may reach its level by replaying
 * old entries, although it has already reported later times than theirs. */
static enum err choose_index(struct catalog *c, clk_ms now_ms)
{
    uint64_t last = 0;
    uint64_t at_least = c->notes.len > 0 && !c->is_new_level ? c->time_ms : now_ms;
    enum err err = table_applied(c->a.txn, &last);
    if (err == ERR_OK && c->level == LEVEL_FIRST) {
        at_least = 0;
        err = c->notes.len == 0 ? table_applied(c->strong, &at_least) : ERR_OK;
    }
    c->a.index = at_least > last ? at_least : last + 1;
    c->changed = last == 0;
    return err;
}

/* Does the fallible steps of catalog_settle. */
static enum err apply_pending_changes(struct catalog *c, const struct catalog_work *work)
{
    if (c->settings_due) {
        TRY(read_settings(c));
    }
    TRY(choose_index(c, work->now_ms));
    if (c->all_at_once || c->is_new_level) {
        /* Anything that is missing may have existed until now, so raise the indices for missing
         * items too. */
        c->changed = true;
        TRY(tomb_raise_floor(&c->a, c->a.index));
        TRY(apply_area_bump(&c->a, APPLY_AREA_SERVICES));
        TRY(apply_area_bump(&c->a, APPLY_AREA_CHECKS));
    }
    if (c->members_due) {
        TRY(copy_members(c));
    }
    TRY(follow_notes(c));
    TRY(pass_on(c));
    TRY(catalog_gather_providers(c));
    if (!c->changed) {
        return ERR_OK;
    }
    return table_set_applied(work->own, c->a.index, work->now_ms);
}

enum err catalog_settle(struct catalog *c, const struct catalog_work *work)
{
    c->strong = work->strong;
    c->changes = work->changes;
    c->seed.k0++;
    c->a = (struct apply){.txn = work->own,
                          .time_ms = work->now_ms,
                          .changes = &c->sink,
                          .record = &c->record,
                          .result = &c->result,
                          .is_derived = true};
    enum err err = apply_pending_changes(c, work);
    c->time_ms = 0;
    c->is_new_level = false;
    buf_recycle(&c->notes, SCRATCH_KEPT);
    buf_recycle(&c->record, SCRATCH_KEPT);
    buf_recycle(&c->source, SCRATCH_KEPT);
    buf_recycle(&c->entry, SCRATCH_KEPT);
    return err;
}

/* ---- creating and freeing -------------------------------------------------------------------- */

struct catalog *catalog_new(uint32_t self, struct metrics_set *metrics)
{
    static const enum metric_id ids[] = {METRIC_ZNODES_UNREADABLE, METRIC_ZNODES_REFUSED};
    struct catalog *c = mem_alloc(sizeof(*c));
    const struct metric_counter *const counters[] = {&c->unreadable, &c->refused};
    c->self = self;
    c->coordinates_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    c->sink.change = tell_made;
    process_random(&c->seed, sizeof(c->seed));
    buf_init(&c->notes, NOTES_MAX);
    buf_init(&c->cursor, TABLE_KEY_MAX);
    buf_init(&c->record, TABLE_VALUE_MAX);
    buf_init(&c->source, ENTRY_MAX);
    buf_init(&c->entry, ENTRY_MAX);
    buf_init(&c->text, TREE_PATH_MAX);
    buf_init(&c->key, 2 + TREE_PATH_MAX);
    for (size_t i = 0; i < COUNT_OF(ids); i++) {
        c->metrics[i] = metric_of(ids[i]);
        c->metrics[i].metric = counters[i];
        metrics_add(metrics, &c->metrics[i]);
    }
    catalog_note_all(c);
    return c;
}

void catalog_free(struct catalog *c)
{
    if (c == NULL) {
        return;
    }
    struct buf *const bufs[] = {&c->notes, &c->cursor, &c->record, &c->source,
                                &c->entry, &c->text,   &c->key};
    for (size_t i = 0; i < COUNT_OF(bufs); i++) {
        buf_done(bufs[i]);
    }
    mem_free(c);
}
