/* The Consul door: options and headers that all reads have in common.
 *
 * Source: Consul's HTTP API, "Blocking Queries" and "Consistency Modes". */
#include "check/check.h"
#include "consul_common/consul_common.h"
#include "consul_common/consul_state.h"
#include "filter/filter.h"
#include "http/http_query.h"
#include "text/text.h"

enum {
    WAIT_DEFAULT_MS = 5 * 60 * 1000,
    WAIT_MAX_MS = 10 * 60 * 1000,
    JITTER_PART = 16
};

bool consul_refuse_scope(const struct web_ask *ask)
{
    struct bytes value;
    const struct node_cfg *cfg = consul_cfg(ask);
    if (web_param(ask, "dc", &value) && value.len > 0 &&
        !bytes_eq_nocase(value, bytes_of_str(cfg->datacenter))) {
        web_refuse_status(ask->frontend, ask->http, 500, "no_such_datacenter",
                          "No path to datacenter");
        return true;
    }
    static const char *const scopes[] = {"ns", "partition",      "peer",
                                         "sg", "sameness-group", "authmethod-ns"};
    for (size_t i = 0; i < sizeof(scopes) / sizeof(scopes[0]); i++) {
        if (web_param(ask, scopes[i], &value) && value.len > 0 && !bytes_eq_str(value, "default")) {
            web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                       "Invalid query parameter: \"%s\" - only \"default\" is supported",
                       scopes[i]);
            return true;
        }
    }
    return false;
}

bool consul_refuse_name(const struct web_ask *ask, const char *what)
{
    if (ask->rest.len == 0) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Missing %s", what);
        return true;
    }
    if (ask->rest.len > CONSUL_NAME_MAX) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "the %s exceeds %d bytes", what,
                   CONSUL_NAME_MAX);
        return true;
    }
    return false;
}

static bool parse_consistency(struct consul_read *read)
{
    const struct web_ask *ask = &read->ask;
    struct bytes limit = {NULL, 0};
    bool stale = http_query_has(ask->http->query, "stale");
    bool consistent = http_query_has(ask->http->query, "consistent");
    if (web_param(ask, "max_stale", &limit) && limit.len > 0 &&
        text_parse_duration_ms(limit, &read->read.stale_max_ms) != ERR_OK) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Invalid max_stale value \"%.*s\"",
                   BYTES_PRINT(limit));
        return false;
    }
    stale = stale || read->read.stale_max_ms > 0;
    if (consistent && (stale || http_query_has(ask->http->query, "cached"))) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "Cannot specify ?%s with ?consistent, conflicting semantics.",
                   stale ? "stale" : "cached");
        return false;
    }
    read->read.consistency = stale ? NODE_STALE : NODE_CONSISTENT;
    read->label = consistent ? "consistent" : "leader";
    return true;
}

/* Every node has all of the catalog: that is the cache, and its age the time since the leader was
 * heard of. Of RFC 9111 section 5.2.1 Consul knows max-age, and must-revalidate. */
bool consul_read_cached(struct consul_read *read)
{
    const struct web_ask *ask = &read->ask;
    read->cached = http_query_has(ask->http->query, "cached");
    if (!read->cached) {
        return true;
    }
    const struct bytes max_age = BYTES_LITERAL("max-age=");
    struct bytes control = http_request_header(ask->http, BYTES_LITERAL("Cache-Control"));
    struct bytes item;
    bool is_fresh = false;
    while (control.len > 0 && text_next_item(&control, &item)) {
        uint64_t s = 0;
        bool has_age =
            item.len >= max_age.len && bytes_eq_nocase(bytes_of(item.data, max_age.len), max_age);
        if (has_age && text_parse_u64(bytes_from(item, max_age.len), &s) != ERR_OK) {
            web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Invalid Cache-Control header.");
            return false;
        }
        read->read.stale_max_ms = has_age && s < UINT32_MAX ? s * 1000 : read->read.stale_max_ms;
        is_fresh = is_fresh || (has_age && s == 0) ||
                   bytes_eq_nocase(item, BYTES_LITERAL("must-revalidate"));
    }
    if (!is_fresh) {
        read->read.consistency = NODE_STALE;
    }
    return true;
}

bool consul_read_blocking(struct consul_read *read)
{
    const struct web_ask *ask = &read->ask;
    struct bytes value;
    uint64_t wait_ms = 0;
    if (web_param(ask, "index", &value) && value.len > 0 &&
        text_parse_u64(value, &read->read.min_index) != ERR_OK) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Invalid index");
        return false;
    }
    if (web_param(ask, "wait", &value) && value.len > 0 &&
        text_parse_duration_ms(value, &wait_ms) != ERR_OK) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Invalid wait time");
        return false;
    }
    wait_ms = wait_ms == 0 ? WAIT_DEFAULT_MS : wait_ms;
    wait_ms = wait_ms > WAIT_MAX_MS ? WAIT_MAX_MS : wait_ms;
    /* Spreads the answers of many clients that began to wait at the same moment. */
    uint64_t jitter = wait_ms / JITTER_PART;
    if (read->read.min_index > 0 && jitter > 0) {
        wait_ms += rnd_below(loop_rnd(ask->frontend->web->loop), jitter + 1);
    }
    read->read.wait_ms = wait_ms;
    return true;
}

size_t consul_param_count(const struct web_ask *ask, const char *name)
{
    struct bytes query = ask->http->query.text;
    size_t count = 0;
    for (struct http_param param; http_query_next(&query, &param);) {
        count += bytes_eq_str(param.name, name) ? 1 : 0;
    }
    return count;
}

static bool parse_tags(struct consul_read *read)
{
    const struct web_ask *ask = &read->ask;
    struct bytes query = ask->http->query.text;
    struct http_param param;
    while (http_query_may_have(ask->http->query, "tag") && http_query_next(&query, &param)) {
        if (!bytes_eq_str(param.name, "tag") || param.value.len == 0) {
            continue;
        }
        if (read->tags == NULL) {
            read->tags =
                arena_alloc(ask->http->arena, consul_param_count(ask, "tag") * sizeof(*read->tags));
        }
        if (read->tags == NULL ||
            http_percent_decode(param.value, HTTP_PLUS_IS_SPACE, ask->http->arena,
                                &read->tags[read->tag_count]) != ERR_OK) {
            web_refuse(
                ask->frontend, ask->http, ERR_BAD_INPUT,
                "a tag parameter has a malformed escape, or the request needs too much memory");
            return false;
        }
        read->tag_count++;
    }
    return true;
}

static bool parse_passing(struct consul_read *read)
{
    struct bytes value;
    read->passing = web_param(&read->ask, "passing", &value);
    if (read->passing && value.len > 0 && !filter_truth(value, &read->passing)) {
        web_refuse(read->ask.frontend, read->ask.http, ERR_BAD_INPUT, "Invalid value for ?passing");
        return false;
    }
    return true;
}

static void answer(struct web_read *web_read, const struct node_snapshot *snapshot, uint64_t index);

static struct consul_read *new_read(const struct web_ask *ask)
{
    struct consul_read *read = web_op_new(ask->frontend, ask->http, sizeof(*read));
    if (read == NULL) {
        return NULL;
    }
    read->ask = *ask;
    read->read.ask = &read->ask;
    read->read.answer = answer;
    read->read.consistency = NODE_STALE;
    if (consul_refuse_scope(ask) || !parse_tags(read) || !parse_passing(read)) {
        return NULL;
    }
    return read;
}

struct consul_read *consul_agent_read_new(const struct web_ask *ask)
{
    struct consul_read *read = new_read(ask);
    if (read != NULL) {
        read->read.group = CATALOG_GROUP;
    }
    return read;
}

struct consul_read *consul_read_new(const struct web_ask *ask)
{
    struct consul_read *read = new_read(ask);
    if (read == NULL || !parse_consistency(read) || !consul_read_blocking(read)) {
        return NULL;
    }
    return read;
}

struct consul_read *consul_services_read_new(const struct web_ask *ask)
{
    struct consul_read *read = consul_read_new(ask);
    if (read != NULL) {
        read->read.group = CATALOG_GROUP;
        read->read.falls_back = !http_query_has(ask->http->query, "consistent");
    }
    return read;
}

void consul_read_watch(struct consul_read *read, enum table_id table, struct bytes key, bool prefix)
{
    CHECK(read->read.topic_count < WEB_TOPICS_MAX);
    read->read.topics[read->read.topic_count++] =
        (struct web_topic){.table = table, .key = key, .prefix = prefix};
}

void consul_read_watch_id(struct consul_read *read, enum table_id table, uint8_t letter,
                          struct bytes text)
{
    struct access_id id;
    uint8_t *key = arena_alloc(read->ask.http->arena, 1 + sizeof(id.bytes));
    if (key == NULL) {
        consul_read_watch(read, table, bytes_of(NULL, 0), true);
    } else if (access_id_parse(text, &id)) {
        key[0] = letter;
        memcpy(key + 1, id.bytes, sizeof(id.bytes));
        consul_read_watch(read, table, bytes_of(key, 1 + sizeof(id.bytes)), false);
    }
}

enum err consul_read_find_node(struct consul_read *read, struct table_txn *txn,
                               bool *ret_still_missing)
{
    struct member member;
    enum err err = external_node_any_find(txn, read->ask.rest, &member);
    *ret_still_missing = err == ERR_NOT_FOUND && read->node == 0 && read->read.found > 0;
    read->node = err == ERR_OK ? member.node : 0;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

bool consul_is_of_found_node(struct web_read *web_read, const struct apply_change *change)
{
    uint32_t node = CONTAINER_OF(web_read, struct consul_read, read)->node;
    uint32_t changed = change->table == TABLE_NODES      ? external_node_number_of_key(change->key)
                       : change->key.len == sizeof(node) ? get_u32_be(change->key.data)
                                                         : 0;
    return node == 0 || changed == 0 || changed == node;
}

void consul_read_watch_node(struct consul_read *read)
{
    static const enum table_id tables[] = {TABLE_MEMBERS, TABLE_NODES};

    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++) {
        consul_read_watch(read, tables[i], bytes_of(NULL, 0), true);
        read->read.topics[read->read.topic_count - 1].concerns = consul_is_of_found_node;
    }
}

void consul_read_scans(struct consul_read *read, enum table_id table)
{
    read->scans = table;
}

void consul_read_start(struct consul_read *read)
{
    CHECK(read->render != NULL);
    web_read_start(&read->read);
}

/* ---- answers --------------------------------------------------------------------------------- */

static void add_header(struct consul_headers *headers, struct bytes name, struct bytes value)
{
    CHECK(headers->count < WEB_SHARED_FIELDS_MAX);
    headers->fields[headers->count++] = (struct http_field){name, value};
}

void consul_headers_make(struct consul_headers *headers, const struct consul_read *read,
                         const struct node_snapshot *snapshot, uint64_t index)
{
    headers->fields = CONTAINER_OF(read->ask.frontend, struct consul, frontend)->fields;
    headers->count = 0;
    if (read->label == NULL) {
        return;
    }
    add_header(headers, BYTES_LITERAL("X-Consul-Index"), text_u64(index, headers->index));
    add_header(headers, BYTES_LITERAL("X-Consul-KnownLeader"),
               snapshot->known_leader ? BYTES_LITERAL("true") : BYTES_LITERAL("false"));
    add_header(headers, BYTES_LITERAL("X-Consul-LastContact"),
               text_u64(snapshot->last_contact_ms, headers->contact));
    add_header(headers, BYTES_LITERAL("X-Consul-Effective-Consistency"),
               read->read.consistency == NODE_STALE ? BYTES_LITERAL("stale")
                                                    : bytes_of_str(read->label));
    add_header(headers, BYTES_LITERAL("X-Consul-Query-Backend"), BYTES_LITERAL("blocking-query"));
    const struct access_holder *who = web_caller(read->ask.http);
    if (who != NULL) {
        add_header(headers, BYTES_LITERAL("X-Consul-Default-ACL-Policy"),
                   access_allows_rest(who) ? BYTES_LITERAL("allow") : BYTES_LITERAL("deny"));
    }
    bool is_hit = read->cached && read->read.consistency == NODE_STALE;
    if (read->cached) {
        add_header(headers, BYTES_LITERAL("X-Cache"),
                   is_hit ? BYTES_LITERAL("HIT") : BYTES_LITERAL("MISS"));
    }
    if (is_hit) {
        uint64_t age_s = snapshot->last_contact_ms / 1000;
        add_header(headers, BYTES_LITERAL("Age"),
                   text_u64(age_s < INT32_MAX ? age_s : INT32_MAX, headers->age));
    }
}

/* Who has shown no token is not told that there is more. */
bool consul_shows(const struct consul_read *read, enum access_resource resource, struct bytes name)
{
    bool may = web_may(&read->ask, resource, ACCESS_READ, name);
    const struct access_holder *who = may ? NULL : web_caller(read->ask.http);
    if (who != NULL && read->shared != NULL &&
        memcmp(&who->id, &ACCESS_ANONYMOUS, sizeof(who->id)) != 0) {
        web_shared_remark(read->shared,
                          (struct http_field){BYTES_LITERAL("X-Consul-Results-Filtered-By-ACLs"),
                                              BYTES_LITERAL("true")});
    }
    return may;
}

static enum err render_some(struct consul_read *read, const struct node_snapshot *snapshot,
                            struct json_out *out)
{
    struct consul_view view = {
        .txn = snapshot->txn,
        .cfg = consul_cfg(&read->ask),
        .out = out,
        .arena = read->ask.http->arena,
        .request = &read->ask,
        .caller = web_calling_service(read->ask.http),
    };
    return read->render(read, &view);
}

static enum err write_part(struct web_stream *stream, const struct node_snapshot *snapshot)
{
    return render_some(CONTAINER_OF(stream, struct consul_read, stream), snapshot, &stream->out);
}

/* For an answer that may leave in a later turn. */
static bool keep_headers(struct consul_headers *headers, struct arena *arena)
{
    void *copy =
        arena_dup(arena, bytes_of(headers->fields, headers->count * sizeof(*headers->fields)));
    headers->fields = copy != NULL ? copy : headers->fields;
    return copy != NULL;
}

enum err consul_answer_rendered(struct consul_read *read, const struct node_snapshot *snapshot,
                                struct consul_headers *headers)
{
    if (!keep_headers(headers, read->ask.http->arena)) {
        return ERR_FULL;
    }
    if (read->scans != 0) {
        web_stream_scans(&read->stream, read->ask.http->arena, read->scans);
    }
    read->stream.write = write_part;
    return web_stream_start(&read->stream, &read->ask, snapshot, headers->fields, headers->count);
}

static void refuse_rendering(struct consul_read *read, enum err err)
{
    const struct web_ask *ask = &read->ask;
    if (err == ERR_NOT_FOUND && read->missing != NULL) {
        web_refuse_status(ask->frontend, ask->http, read->missing_is_denied ? 403 : 404,
                          err_name(err), "%s%.*s", read->missing, BYTES_PRINT(ask->rest));
    } else if (err == ERR_BAD_INPUT && read->choice != NULL) {
        web_refuse_status(ask->frontend, ask->http, 400, "costly_filter",
                          "the filter takes too long to evaluate; simplify it, especially its "
                          "regular expressions");
    } else {
        web_refuse(ask->frontend, ask->http, err == ERR_NOT_FOUND ? ERR_CORRUPT : err, NULL);
    }
}

struct sharing {
    struct web_shared shared;
    struct consul_read *read;
};

static enum err write_shared(struct web_shared *shared, const struct node_snapshot *snapshot,
                             struct json_out *out)
{
    return render_some(CONTAINER_OF(shared, struct sharing, shared)->read, snapshot, out);
}

static void on_not_shared(struct web_shared *shared, enum err err)
{
    struct consul_read *read = CONTAINER_OF(shared, struct sharing, shared)->read;
    if (err != ERR_TOO_LARGE) {
        refuse_rendering(read, err);
    } else if (read->is_ordered) {
        web_refuse_status(read->ask.frontend, read->ask.http, 500, "answer_too_large",
                          "the response is too large to sort; narrow the query or omit near");
    } else {
        read->is_shared = false;
        read->shared = NULL;
        read->begun = false;
        read->read.min_index = 0;
        web_read_start(&read->read);
    }
}

static void answer_shared(struct consul_read *read, const struct node_snapshot *snapshot,
                          uint64_t index)
{
    struct sharing *sharing = arena_alloc(read->ask.http->arena, sizeof(*sharing));
    if (sharing == NULL || !keep_headers(&read->headers, read->ask.http->arena)) {
        refuse_rendering(read, ERR_FULL);
        return;
    }
    sharing->read = read;
    sharing->shared = (struct web_shared){
        .state = index,
        .is_fleeting = read->is_ordered, /* distances change without an index */
        .scans = read->scans,
        .write = write_shared,
        .failed = on_not_shared,
        .fields = read->headers.fields,
        .field_count = read->headers.count,
    };
    read->shared = &sharing->shared;
    web_shared_answer(read->shared, &read->ask, snapshot);
}

static void answer(struct web_read *web_read, const struct node_snapshot *snapshot, uint64_t index)
{
    struct consul_read *read = CONTAINER_OF(web_read, struct consul_read, read);
    consul_headers_make(&read->headers, read, snapshot, index);
    if (web_read->group == CATALOG_GROUP) {
        web_tell_consistency(&read->ask, snapshot, read->service);
    }
    if (read->is_shared) {
        answer_shared(read, snapshot, index);
        return;
    }
    if (read->hash.len > 0) {
        add_header(&read->headers, BYTES_LITERAL("X-Consul-ContentHash"), read->hash);
    }
    enum err err = consul_answer_rendered(read, snapshot, &read->headers);
    if (err == ERR_NOT_FOUND && read->catches_up) {
        /* It may have been registered through another node a moment ago. */
        read->catches_up = false;
        read->begun = false;
        read->read.consistency = NODE_CONSISTENT;
        read->read.falls_back = true;
        web_read_start(&read->read);
    } else if (err != ERR_OK) {
        refuse_rendering(read, err);
    }
}
