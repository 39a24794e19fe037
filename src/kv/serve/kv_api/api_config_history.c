/* Implements the API endpoints for the history and rollback of shared configuration keys.
 *
 *   GET config/history/PREFIX?limit=N     the newest versions that changed a key under PREFIX
 *   GET config/diff/PREFIX?from=V&to=V    differences between versions; default: the last change
 *   PUT config/rollback/PREFIX?version=V  restores version V; default: undoes the last change
 *
 * The key of a document selects only that document, and not those with longer names.
 *
 * A rollback is a single change. If it affects more keys than fit in one step, it performs one step
 * and reports how many keys are left. Repeating the request with the same version continues the
 * rollback. */
#include "clk/clk_now.h"
#include "kv_api/api_config.h"
#include "mem/mem.h"
#include "text/text.h"
#include "web_instances/web_instances.h"

#include <stdlib.h>

enum {
    VERSIONS_SHOWN = 20,
    KEYS_SHOWN = 20, /* keys listed per version */
    /* size of a history row in bytes without key and values, including a token ID */
    EVENT_COST = 96
};

/* The history of changes under a prefix, oldest first. The events borrow from the transaction. */
struct prefix_history {
    struct shared_config_history history;
    struct shared_config_history_entry *events;
    size_t count;
    size_t capacity;
    size_t key_len_max;
};

static enum err append_event(void *context, const struct shared_config_history_entry *event)
{
    struct prefix_history *past = context;
    if (event->key.len > past->key_len_max) {
        return ERR_OK;
    }
    if (past->count == past->capacity) { /* growth is safe because the history's size is bounded */
        past->capacity = past->capacity * 2 + 64;
        past->events = mem_resize(past->events, past->capacity * sizeof(*past->events));
    }
    past->events[past->count++] = *event;
    return ERR_OK;
}

/* Reads the history under `prefix`. The caller must free `ret_past->events`, even after an
 * error. */
static enum err read_prefix_history(struct table_txn *txn, struct bytes prefix,
                                    struct prefix_history *ret_past)
{
    *ret_past = (struct prefix_history){
        .key_len_max = shared_config_names_one_document(prefix) ? prefix.len : KV_KEY_MAX};
    TRY(shared_config_history_get(txn, &ret_past->history));
    return shared_config_each_event(txn, prefix, append_event, ret_past);
}

/* ---- history --------------------------------------------------------------------------------- */

static void write_history_version_json(struct json_out *out,
                                       const struct shared_config_history_entry *events,
                                       size_t count)
{
    static const char *const ways[] = {
        [SHARED_CONFIG_BY_CONSUL] = "consul",   [SHARED_CONFIG_BY_ZOOKEEPER] = "zookeeper",
        [SHARED_CONFIG_BY_SET] = "set",         [SHARED_CONFIG_BY_ROLLBACK] = "rollback",
        [SHARED_CONFIG_BY_PROMOTE] = "promote", [SHARED_CONFIG_BY_JOIN] = "share",
        [SHARED_CONFIG_BY_NACOS] = "nacos"};
    char time[25];
    text_utc(clk_meta_date(events->time_ms), time);
    json_out_object(out);
    json_out_field_u64(out, "version", events->version);
    json_out_field_str(out, "time", time);
    json_out_field_bytes(out, "who", events->who);
    /* The CLI, the console and the import write documents through Consul's KV API. */
    const bool is_document = shared_config_document_root_len(events->key) > 0;
    json_out_field_str(
        out, "by",
        is_document && events->origin == SHARED_CONFIG_BY_CONSUL ? "kv" : ways[events->origin]);
    json_out_field_u64(out, "count", count);
    json_out_field_array(out, "changes");
    for (size_t i = 0; i < count && i < KEYS_SHOWN; i++) {
        const struct shared_config_history_entry *event = &events[i];
        json_out_object(out);
        json_out_field_bytes(out, "key", event->key);
        json_out_field_str(out, "what",
                           !event->after.exists   ? "deleted"
                           : event->before.exists ? "changed"
                                                  : "added");
        json_out_object_end(out);
    }
    json_out_array_end(out);
    json_out_object_end(out);
}

static enum err render_history(struct api_look *base, struct table_txn *txn)
{
    struct api_config_task *task = CONTAINER_OF(base, struct api_config_task, base);
    uint64_t limit = task->given[0] ? task->numbers[0] : VERSIONS_SHOWN;
    struct prefix_history past;
    enum err err = read_prefix_history(txn, base->ask.rest, &past);
    json_out_field_u64(&task->out, "oldest", past.history.floor);
    json_out_field_array(&task->out, "versions");
    for (size_t end = past.count, shown = 0; end > 0 && shown < limit; shown++) {
        size_t begin = end - 1;
        while (begin > 0 && past.events[begin - 1].version == past.events[begin].version) {
            begin--;
        }
        write_history_version_json(&task->out, past.events + begin, end - begin);
        end = begin;
    }
    json_out_array_end(&task->out);
    mem_free(past.events);
    return err;
}

void api_config_history(const struct web_ask *request)
{
    struct api_config_task *task = api_config_task_new(request, render_history);
    if (task != NULL && api_config_parse_number(task, "limit", 0)) {
        api_look_start(&task->base);
    }
}

/* ---- comparing two versions ------------------------------------------------------------------ */

struct version_range {
    uint64_t from;
    uint64_t to;
};

/* Determines and validates the range of versions. `task->numbers[0]` is the `from` parameter, and
 * `task->numbers[1]` is `to`. */
static enum err resolve_version_range(struct api_config_task *task,
                                      const struct prefix_history *past,
                                      struct version_range *ret_range)
{
    struct err_note *note = &task->base.note;
    struct version_range range = {task->numbers[0],
                                  task->given[1] ? task->numbers[1] : past->history.last};
    size_t count = past->count;
    while (count > 0 && past->events[count - 1].version > range.to) {
        count--;
    }
    if (!task->given[0] && count == 0) {
        return err_note_set(note, ERR_NOT_FOUND, "the history has no changes to these keys");
    }
    range.from = task->given[0] ? range.from : past->events[count - 1].version - 1;
    if (range.from > past->history.last || range.to > past->history.last) {
        return err_note_set(note, ERR_NOT_FOUND, "no such version: the newest version is %llu",
                            (unsigned long long)past->history.last);
    }
    if (range.from > range.to) {
        return err_note_set(note, ERR_BAD_INPUT, "the older version must come first");
    }
    *ret_range = range;
    return range.from >= past->history.floor
               ? ERR_OK
               : err_note_set(
                     note, ERR_NOT_FOUND,
                     "that version is no longer kept: the oldest version in the history is %llu",
                     (unsigned long long)past->history.floor);
}

static int compare_by_key_and_version(const void *a, const void *b)
{
    const struct shared_config_history_entry *first = a;
    const struct shared_config_history_entry *second = b;
    int order = bytes_cmp(first->key, second->key);
    return order != 0 ? order
                      : (first->version > second->version) - (first->version < second->version);
}

/* Reduces the history to one event per key that changed within `range`, sorted by key. Each event
 * has the key's values at the start and at the end of the range. */
static void merge_events_per_key(struct prefix_history *past, struct version_range range)
{
    size_t kept = 0;
    if (past->count > 0) {
        qsort(past->events, past->count, sizeof(*past->events), compare_by_key_and_version);
    }
    for (size_t i = 0; i < past->count; i++) {
        const struct shared_config_history_entry *event = &past->events[i];
        if (event->version <= range.from || event->version > range.to) {
            continue;
        }
        if (kept > 0 && bytes_eq(past->events[kept - 1].key, event->key)) {
            past->events[kept - 1].after = event->after;
        } else {
            past->events[kept++] = *event;
        }
    }
    past->count = kept;
}

/* Writes the events whose old and new values differ as "changes", and their number as "count". */
static void write_net_changes(struct json_out *out, const struct prefix_history *past)
{
    uint64_t count = 0;
    json_out_field_array(out, "changes");
    for (size_t i = 0; i < past->count; i++) {
        const struct shared_config_history_entry *event = &past->events[i];
        if (!shared_config_value_eq(&event->before, &event->after) &&
            count++ < API_CONFIG_LISTED_MAX) {
            json_out_object(out);
            json_out_field_bytes(out, "key", event->key);
            api_config_write_value(out, "before", &event->before);
            api_config_write_value(out, "after", &event->after);
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
    json_out_field_u64(out, "count", count);
}

static enum err render_diff(struct api_look *base, struct table_txn *txn)
{
    struct api_config_task *task = CONTAINER_OF(base, struct api_config_task, base);
    struct version_range range = {0, 0};
    struct prefix_history past;
    enum err err = read_prefix_history(txn, base->ask.rest, &past);
    if (err == ERR_OK) {
        err = resolve_version_range(task, &past, &range);
    }
    if (err == ERR_OK) {
        merge_events_per_key(&past, range);
        json_out_field_u64(&task->out, "from", range.from);
        json_out_field_u64(&task->out, "to", range.to);
        write_net_changes(&task->out, &past);
    }
    mem_free(past.events);
    return err;
}

void api_config_diff(const struct web_ask *request)
{
    struct api_config_task *task = api_config_task_new(request, render_diff);
    if (task != NULL && api_config_parse_number(task, "from", 0) &&
        api_config_parse_number(task, "to", 1)) {
        api_look_start(&task->base);
    }
}

/* ---- rollback -------------------------------------------------------------------------------- */

struct rollback_plan {
    uint64_t version;
    struct buf items;
    uint32_t taken;
    uint64_t left;
    uint64_t rows; /* history rows newer than `version` once the rollback is complete */
    uint64_t bytes;
};

/* Turns each event into the change that the rollback will make. The event's `version` becomes the
 * key's current modify index. */
static enum err invert_events(struct table_txn *txn, struct prefix_history *past)
{
    for (size_t i = 0; i < past->count; i++) {
        struct shared_config_history_entry *event = &past->events[i];
        event->after = event->before;
        TRY(shared_config_value_get(txn, event->key, &event->before, &event->version));
    }
    return ERR_OK;
}

static void add_history_cost(struct rollback_plan *plan,
                             const struct shared_config_history_entry *event)
{
    plan->rows++;
    plan->bytes += EVENT_COST + event->key.len + event->before.data.len + event->after.data.len;
}

static enum err add_history_size_if_newer(void *context,
                                          const struct shared_config_history_entry *event)
{
    struct rollback_plan *plan = context;
    if (event->version > plan->version) {
        add_history_cost(plan, event);
    }
    return ERR_OK;
}

/* Adds one key to the current rollback step, or counts it as left if the step is full. The key's
 * old value counts toward the step's size as well as its new value, because the old value is
 * written to the history. */
static void add_key_to_rollback(struct rollback_plan *plan,
                                const struct shared_config_history_entry *event,
                                struct table_allowance *step)
{
    const struct shared_config_key_write item = {
        .key = event->key, .value = event->after, .has_cas = true, .cas = event->version};
    if (shared_config_value_eq(&event->before, &event->after)) {
        return;
    }
    add_history_cost(plan, event);
    if (!table_is_spent(step) && shared_config_key_write_append(&item, &plan->items) == ERR_OK) {
        table_spend(step, 1, event->before.data.len);
        plan->taken++;
    } else {
        plan->left++;
    }
}

/* Selects the keys for one rollback step. Parents are created before their children and deleted
 * after them, and a folder that is needed again is not deleted, so no watch sees an intermediate
 * state. */
static void plan_rollback_step(struct rollback_plan *plan, const struct prefix_history *past)
{
    struct table_allowance step = {SHARED_CONFIG_STEP_KEYS, SHARED_CONFIG_STEP_BYTES};
    for (size_t i = 0; i < past->count; i++) {
        if (past->events[i].after.exists) {
            add_key_to_rollback(plan, &past->events[i], &step);
        }
    }
    for (size_t i = past->count; i > 0; i--) {
        if (!past->events[i - 1].after.exists) {
            add_key_to_rollback(plan, &past->events[i - 1], &step);
        }
    }
}

static void write_version_field(struct json_out *out, const struct node_result *result)
{
    json_out_field_u64(out, "version", result->verdict.value);
}

static enum err build_rollback_command(struct api_config_task *task, struct table_txn *txn,
                                       const struct prefix_history *past, uint64_t version)
{
    struct rollback_plan plan = {.version = version};
    buf_init(&plan.items, SHARED_CONFIG_STEP_BYTES);
    plan_rollback_step(&plan, past);
    enum err err = plan.left > 0 ? shared_config_each_event(txn, bytes_of(NULL, 0),
                                                            add_history_size_if_newer, &plan)
                                 : ERR_OK;
    if (plan.left > 0 &&
        (plan.rows > SHARED_CONFIG_HISTORY_ROWS || plan.bytes > SHARED_CONFIG_HISTORY_BYTES)) {
        err = err_note_set(&task->base.note, ERR_TOO_LARGE,
                           "the rollback would push that version out of the history before it "
                           "finishes: roll back a longer prefix, or restore a backup");
    }
    const struct web_change change = {.kind = WEB_CHANGE_ITEMS, .value = buf_bytes(&plan.items)};
    if (err == ERR_OK) {
        err = web_check_instance_acls_in_txn(txn, &task->base.ask, &change, &task->base.note);
    }
    json_out_field_u64(&task->out, "to", version);
    write_net_changes(&task->out, past);
    json_out_field_u64(&task->out, "left", plan.left);
    if (err == ERR_OK && plan.taken > 0) {
        task->kind = SHARED_CONFIG_CMD_CHANGE;
        task->write_result = write_version_field;
        err = shared_config_key_writes_encode(SHARED_CONFIG_BY_ROLLBACK, buf_bytes(&plan.items),
                                              &task->command);
    }
    buf_done(&plan.items);
    return err;
}

static enum err plan_rollback(struct api_look *base, struct table_txn *txn)
{
    struct api_config_task *task = CONTAINER_OF(base, struct api_config_task, base);
    struct version_range range = {0, 0};
    struct prefix_history past;
    enum err err = read_prefix_history(txn, base->ask.rest, &past);
    if (err == ERR_OK) {
        err = resolve_version_range(task, &past, &range);
    }
    if (err == ERR_OK) {
        merge_events_per_key(&past, range);
        err = invert_events(txn, &past);
    }
    if (err == ERR_OK) {
        err = build_rollback_command(task, txn, &past, range.from);
    }
    mem_free(past.events);
    return err;
}

void api_config_rollback(const struct web_ask *request)
{
    struct api_config_task *task = api_config_task_new(request, plan_rollback);
    if (task != NULL && api_config_parse_number(task, "version", 0)) {
        api_look_start(&task->base);
    }
}
