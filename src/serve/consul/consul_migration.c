/* A migration: its things, and reading them from an API. */
#include "consul/consul_migration.h"

#include "access/access_rules.h"
#include "consul/consul_migration_priv.h"
#include "map/map.h"
#include "text/text.h"
#include "json/json_in.h"

#include <stdio.h>

enum {
    ASK_TEXT_MAX = 64 * 1024 * 1024,
    ANSWER_BYTES_MAX = 512 * 1024 * 1024,
    ANSWER_DEPTH_MAX = 32,
    RULES_ARENA_CHUNK = 4096,
    RULES_ARENA_MAX = 4 * 1024 * 1024
};

/* The fields that travel. */
/* clang-format off */
static const char *const MIGRATION_FIELDS[MIGRATION_KINDS] = {
    [MIGRATION_KEY]     = "Flags,Value",
    [MIGRATION_NODE]    = "ID,Node,Address,TaggedAddresses,NodeMeta",
    [MIGRATION_SERVICE] = "ID,Service,Kind,Tags,Address,Port,Meta,TaggedAddresses,Weights,"
                          "EnableTagOverride",
    [MIGRATION_CHECK]   = "CheckID,Name,Status,Notes,Output,ServiceID,Definition",
    [MIGRATION_POLICY]  = "ID,Name,Description,Rules,Datacenters,Idle",
    [MIGRATION_ROLE]    = "ID,Name,Description,Policies,ServiceIdentities,NodeIdentities,"
                          "TemplatedPolicies",
    [MIGRATION_METHOD]  = "Name,Type,DisplayName,Description,MaxTokenTTL,TokenLocality,Config,"
                          "NamespaceRules",
    [MIGRATION_BINDING] = "ID,Description,AuthMethod,Selector,BindType,BindName,BindVars",
    [MIGRATION_TOKEN]   = "AccessorID,SecretID,Description,Policies,Roles,ServiceIdentities,"
                          "NodeIdentities,TemplatedPolicies,Local,ExpirationTime,Rules,AuthMethod",
    [MIGRATION_QUERY]   = "Name,Session,Token,Template,Service,DNS",
};

/* clang-format on */

void migration_init(struct migration *migration)
{
    for (size_t i = 0; i < MIGRATION_KINDS; i++) {
        migration->of[i] = json_object();
    }
}

void migration_done(struct migration *migration)
{
    for (size_t i = 0; i < MIGRATION_KINDS; i++) {
        json_decref(migration->of[i]);
    }
}

size_t migration_count(const struct migration *migration, enum migration_area area)
{
    size_t count = 0;
    for (size_t i = MIGRATION_FIRST[area]; i < MIGRATION_FIRST[area + 1]; i++) {
        count += json_object_size(migration->of[i]);
    }
    return count;
}

void migration_tell_many(struct migration_report *report, const char *what, size_t count,
                         const char *why)
{
    char number[TEXT_U64_MAX + 16];
    (void)snprintf(number, sizeof(number), "(%zu of them)", count);
    if (count > 0) {
        report->left_out(report, what, bytes_of_str(number), bytes_of_str(why));
    }
}

json_t *migration_pick(enum migration_kind kind, const json_t *thing)
{
    json_t *picked = json_object();
    struct bytes rest = bytes_of_str(MIGRATION_FIELDS[kind]);
    for (struct bytes name; text_next_item(&rest, &name);) {
        json_t *value = json_object_getn(thing, (const char *)name.data, name.len);
        if (json_is_true(value) || json_integer_value(value) != 0 ||
            json_string_length(value) > 0 || json_array_size(value) > 0 ||
            json_object_size(value) > 0) {
            (void)json_object_setn(picked, (const char *)name.data, name.len, value);
        }
    }
    return picked;
}

const char *migration_text(const json_t *thing, const char *field)
{
    const char *text = json_string_value(json_object_get(thing, field));
    return text != NULL ? text : "";
}

bool migration_is_own(enum migration_kind kind, const json_t *thing)
{
    return (kind == MIGRATION_SERVICE && strcmp(migration_text(thing, "Service"), "consul") == 0) ||
           (kind == MIGRATION_POLICY &&
            strcmp(migration_text(thing, "ID"), MIGRATION_MANAGEMENT_ID) == 0);
}

/* As Consul's API has it. node: of a service. A key's Flags are a string, its Value is base64. */
static void migration_add(struct migration *migration, enum migration_kind kind,
                          const json_t *thing, const json_t *node)
{
    static const char *const NAMED_BY[MIGRATION_KINDS] = {
        "Key", "Node", "ID", "CheckID", "Name", "Name", "Name", "ID", "AccessorID", "ID"};
    json_t *name = json_incref(json_object_get(thing, NAMED_BY[kind]));
    json_t *body = migration_pick(kind, thing);
    if (kind == MIGRATION_QUERY && json_object_get(body, "Session") == NULL) {
        json_decref(name); /* the template for all names has none */
        name = json_sprintf("\"%s\"", migration_text(thing, "Name"));
    }
    if (kind == MIGRATION_NODE && json_object_size(json_object_get(thing, "Meta")) > 0) {
        (void)json_object_set(body, "NodeMeta", json_object_get(thing, "Meta"));
    } else if (kind == MIGRATION_SERVICE || kind == MIGRATION_CHECK) {
        const char *on = migration_text(node, "Node");
        json_decref(name);
        name = json_sprintf("%s/%s", on, migration_text(thing, NAMED_BY[kind]));
        body = json_pack("{sssbso}", "Node", on, "SkipNodeUpdate", true,
                         kind == MIGRATION_SERVICE ? "Service" : "Check", body);
    }
    if (!migration_is_own(kind, thing) && json_string_length(name) > 0) {
        (void)json_object_setn_nocheck(migration->of[kind], json_string_value(name),
                                       json_string_length(name), body);
    }
    json_decref(body);
    json_decref(name);
}

void migration_add_record(struct migration *migration, const struct migration_record *record)
{
    struct buf value;
    if (record->kind != MIGRATION_KEY) {
        migration_add(migration, record->kind, record->thing, record->node);
        return;
    }
    buf_init(&value, 2 * record->of_key.value.len + 4);
    enum err err = text_base64_encode(record->of_key.value, &value);
    CHECK(err == ERR_OK);
    json_t *key =
        json_pack("{sososo}", "Key",
                  json_stringn_nocheck(record->key.len > 0 ? (const char *)record->key.data : "",
                                       record->key.len),
                  "Flags", json_sprintf("%llu", (unsigned long long)record->of_key.flags), "Value",
                  json_stringn_nocheck(value.len > 0 ? (const char *)value.data : "", value.len));
    migration_add(migration, MIGRATION_KEY, key, NULL);
    json_decref(key);
    buf_done(&value);
}

/* ---- policies, roles and tokens -------------------------------------------------------------- */

/* Names have no slash here, and Consul's built-in ones do. */
json_t *migration_access_name(const char *name)
{
    char *plain = mem_strdup(name);
    for (char *slash = strchr(plain, '/'); slash != NULL; slash = strchr(slash, '/')) {
        *slash = '-';
    }
    json_t *string = json_string(plain);
    mem_free(plain);
    return string;
}

/* One that was kept to others must not hold everywhere. */
bool migration_holds_in(const json_t *thing, const char *datacenter)
{
    const json_t *list = json_object_get(thing, "Datacenters");
    const char *one = migration_text(thing, "Datacenter");
    bool holds = json_array_size(list) == 0;
    for (size_t i = 0; i < json_array_size(list); i++) {
        holds = holds || bytes_eq_str(json_in_text(json_array_get(list, i)), datacenter);
    }
    return holds && (one[0] == '\0' || strcmp(one, datacenter) == 0);
}

void migration_note_idle(json_t *policy, const char *datacenter)
{
    bool idle = datacenter[0] != '\0' && !migration_holds_in(policy, datacenter);
    (void)json_object_set_new(policy, "Idle", json_boolean(idle));
}

/* Also "read" does: it counts before a "write" with a shorter prefix, and before default_policy. */
static enum err migration_rule_gives_all(void *context, const struct access_rule *rule)
{
    (void)context;
    return rule->level == ACCESS_WRITE ? ERR_OK : ERR_DENIED;
}

bool migration_restricts(const json_t *policy)
{
    struct arena arena;
    struct err_note note = {{0}};
    if (json_is_true(json_object_get(policy, "Idle"))) {
        return false;
    }
    arena_init(&arena, RULES_ARENA_CHUNK, RULES_ARENA_MAX);
    enum err err = access_rules_read(json_in_text(json_object_get(policy, "Rules")), &arena,
                                     migration_rule_gives_all, NULL, &note);
    arena_done(&arena);
    return err != ERR_OK;
}

json_t *migration_access_here(enum migration_kind kind, const json_t *body, const char *datacenter,
                              const char **ret_why)
{
    json_t *made = json_deep_copy(body);
    (void)json_object_del(made, "Idle");
    if (kind == MIGRATION_POLICY || kind == MIGRATION_ROLE) {
        (void)json_object_set_new(made, "Name",
                                  migration_access_name(migration_text(body, "Name")));
    }
    /* One that held there would arrive, and no longer hold anybody back. */
    bool is_idle = json_is_true(json_object_get(body, "Idle"));
    *ret_why = !is_idle && !migration_holds_in(body, datacenter) ? "it is for other data centers"
               : kind == MIGRATION_TOKEN && json_object_get(body, "Rules") != NULL
                   ? "it has rules of its own: give it policies instead"
                   : NULL;
    return made;
}

/* ---- asking ---------------------------------------------------------------------------------- */

enum err migration_refused(const struct http_reply *reply, struct err_note *note)
{
    struct bytes text = text_trim(buf_bytes(&reply->body));
    size_t len = 0;
    while (len < text.len && len < ERR_NOTE_MAX && text.data[len] >= ' ' && text.data[len] < 0x7f) {
        len++;
    }
    return err_note_set(note, ERR_DENIED, "status %u: %.*s", reply->status, (int)len,
                        len > 0 ? (const char *)text.data : "");
}

/* Consul refuses much with 500; ours says when that is for good. */
static bool migration_may_pass(const struct http_reply *reply)
{
    struct bytes reason = http_reply_header(reply, BYTES_LITERAL("X-Flotilla-Reason"));
    return reply->status == 429 || (reply->status >= 500 && reply->status != 501 &&
                                    !bytes_eq_str(reason, err_name(ERR_REFUSED)));
}

enum err migration_batch_end(struct migration_batch *batch)
{
    struct http_result *results = mem_alloc_array(batch->count, sizeof(*results));
    if (batch->err == ERR_OK && batch->count > 0) {
        http_call_all(batch->calls, batch->count, results);
    }
    for (size_t i = 0; i < batch->count; i++) {
        const struct http_reply *reply = &results[i].reply;
        if (batch->err == ERR_OK && results[i].err != ERR_OK) {
            batch->err = err_note_set(batch->note, results[i].err, "%s", results[i].note.text);
        } else if (batch->err == ERR_OK) {
            batch->err = migration_may_pass(reply)
                             ? migration_refused(reply, batch->note)
                             : batch->on_answer(batch, batch->about[i], reply);
        }
        http_reply_done(&results[i].reply);
        buf_done(&batch->texts[i]);
    }
    mem_free(results);
    batch->count = 0;
    return batch->err;
}

void migration_batch_add(struct migration_batch *batch, const struct migration_ask *ask)
{
    struct buf *text = &batch->texts[batch->count];
    struct http_call *call = &batch->calls[batch->count];
    if (batch->err != ERR_OK) {
        return;
    }
    buf_init(text, ASK_TEXT_MAX);
    enum err err = buf_append(text, bytes_of_str(ask->path));
    err = err == ERR_OK ? text_percent_encode(ask->rest, "", text) : err;
    err = err == ERR_OK && ask->query != NULL ? buf_append(text, bytes_of_str(ask->query)) : err;
    size_t target_len = text->len;
    if (err == ERR_OK) {
        err = ask->json != NULL ? json_in_write(ask->json, text)
                                : text_base64_decode(ask->base64, text);
    }
    *call = *batch->side;
    call->method = ask->method;
    call->target = bytes_of(text->data, target_len);
    call->body = bytes_from(buf_bytes(text), target_len);
    call->body_max = ANSWER_BYTES_MAX;
    batch->about[batch->count++] = ask->about;
    if (err != ERR_OK) {
        batch->err =
            err_note_set(batch->note, ERR_BAD_INPUT, "a value is malformed, or far too large");
    }
    if (batch->count == MIGRATION_BATCH) {
        batch->err = migration_batch_end(batch);
    }
}

/* jansson's numbers end at 2^63, and flags do not: they become strings. A quote inside of a string
 * has a backslash before it, so this is found in no string. */
static enum err migration_quote_flags(struct bytes text, struct buf *to)
{
    const struct bytes mark = BYTES_LITERAL("\"Flags\":");
    struct writer w = writer_of(to);
    for (const uint8_t *at;
         text.len > 0 && (at = memmem(text.data, text.len, mark.data, mark.len)) != NULL;) {
        size_t begin = (size_t)(at - text.data) + mark.len;
        begin += begin < text.len && text.data[begin] == ' ' ? 1 : 0;
        size_t end = begin;
        while (end < text.len && text.data[end] >= '0' && text.data[end] <= '9') {
            end++;
        }
        struct bytes quote = bytes_of("\"", end > begin ? 1 : 0);
        write_raw(&w, bytes_of(text.data, begin));
        write_raw(&w, quote);
        write_raw(&w, bytes_of(text.data + begin, end - begin));
        write_raw(&w, quote);
        text = bytes_from(text, end);
    }
    write_raw(&w, text);
    return w.err;
}

struct migration_getting {
    struct migration_batch batch;
    json_t *answers; /* null for what is not there */
    char *mark;      /* NULL: not wanted */
};

static enum err migration_on_got(struct migration_batch *batch, struct bytes about,
                                 const struct http_reply *reply)
{
    struct migration_getting *getting = CONTAINER_OF(batch, struct migration_getting, batch);
    struct bytes index = http_reply_header(reply, BYTES_LITERAL("X-Consul-Index"));
    json_t *json = json_null();
    /* Consul has no tokens. Elsewhere it is a proxy's word, and does not mean that all has gone. */
    bool is_off = reply->status == 401 && bytes_has_prefix(about, BYTES_LITERAL("/v1/acl/"));
    if (reply->status != 200 && reply->status != 404 && !is_off) {
        return migration_refused(reply, batch->note);
    }
    if (getting->mark != NULL) {
        size_t len = strlen(getting->mark);
        /* Not every list's index moves when something goes. */
        struct hash_seed seed = {hash_bytes((struct hash_seed){0, 0}, index), 0};
        text_hex64(hash_bytes(seed, buf_bytes(&reply->body)), getting->mark + len);
        return is_off || index.len > 0
                   ? ERR_OK
                   : err_note_set(batch->note, ERR_BAD_INPUT, "its answers are not Consul's");
    }
    struct buf text;
    buf_init(&text, 2 * reply->body.len + 1);
    bool of_keys = bytes_has_prefix(about, BYTES_LITERAL("/v1/kv/"));
    enum err err = of_keys ? migration_quote_flags(buf_bytes(&reply->body), &text) : ERR_OK;
    if (err == ERR_OK && reply->status == 200) {
        err = json_in_parse(buf_bytes(of_keys ? &text : &reply->body), ANSWER_DEPTH_MAX, &json,
                            batch->note);
    }
    buf_done(&text);
    (void)(err == ERR_OK ? json_array_append_new(getting->answers, json) : 0);
    return err;
}

static struct migration_getting *migration_getting_new(const struct http_call *side,
                                                       struct err_note *note)
{
    struct migration_getting *getting = mem_alloc(sizeof(*getting));
    getting->batch.side = side;
    getting->batch.on_answer = migration_on_got;
    getting->batch.note = note;
    getting->answers = json_array();
    return getting;
}

static void migration_getting_add(struct migration_getting *getting, const char *path,
                                  struct bytes rest)
{
    const struct migration_ask ask = {
        .method = HTTP1_METHOD_GET, .path = path, .rest = rest, .about = bytes_of_str(path)};
    migration_batch_add(&getting->batch, &ask);
}

/* Frees. *ret_answers is the caller's, also after an error. */
static enum err migration_getting_end(struct migration_getting *getting, json_t **ret_answers)
{
    enum err err = migration_batch_end(&getting->batch);
    *ret_answers = getting->answers;
    mem_free(getting);
    return err;
}

enum err migration_get(const struct http_call *side, const char *target, json_t **ret_json,
                       struct err_note *note)
{
    struct migration_getting *getting = migration_getting_new(side, note);
    json_t *answers = NULL;
    migration_getting_add(getting, target, BYTES_LITERAL(""));
    enum err err = migration_getting_end(getting, &answers);
    json_t *first = json_array_get(answers, 0);
    *ret_json = json_is_null(first) ? NULL : json_incref(first);
    json_decref(answers);
    return err == ERR_OK ? err : err_note_wrap(note, err, "%s", target);
}

enum err migration_mark(const struct http_call *side, enum migration_area area,
                        char dest[MIGRATION_MARK_MAX], struct err_note *note)
{
    static const char *const LISTS[MIGRATION_AREAS] = {
        "/v1/kv/?keys&separator=/", "/v1/catalog/nodes,/v1/catalog/services,/v1/health/state/any",
        "/v1/acl/policies,/v1/acl/roles,/v1/acl/auth-methods,/v1/acl/binding-rules,/v1/acl/tokens",
        "/v1/query"};
    struct migration_getting *getting = migration_getting_new(side, note);
    struct bytes rest = bytes_of_str(LISTS[area]);
    json_t *answers = NULL;
    dest[0] = '\0';
    getting->mark = dest;
    for (struct bytes one; text_next_item(&rest, &one);) {
        char target[MIGRATION_MARK_MAX];
        (void)snprintf(target, sizeof(target), "%.*s", BYTES_PRINT(one));
        const struct migration_ask ask = {.method = HTTP1_METHOD_GET, .path = target, .about = one};
        migration_batch_add(&getting->batch, &ask);
    }
    enum err err = migration_getting_end(getting, &answers);
    json_decref(answers);
    return err;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* How a kind is read: a list, and perhaps each of its items by one of their fields. */
static const struct migration_reading {
    const char *list;
    const char *item;
    const char *field;
} MIGRATION_READINGS[MIGRATION_KINDS] = {
    [MIGRATION_KEY] = {"/v1/kv/?recurse", NULL, NULL},
    [MIGRATION_NODE] = {"/v1/catalog/nodes", NULL, NULL},
    [MIGRATION_SERVICE] = {"/v1/catalog/nodes", "/v1/catalog/node/", "Node"},
    [MIGRATION_CHECK] = {"/v1/health/state/any", NULL, NULL},
    [MIGRATION_POLICY] = {"/v1/acl/policies", "/v1/acl/policy/", "ID"},
    [MIGRATION_ROLE] = {"/v1/acl/roles", NULL, NULL},
    [MIGRATION_METHOD] = {"/v1/acl/auth-methods", "/v1/acl/auth-method/", "Name"},
    [MIGRATION_BINDING] = {"/v1/acl/binding-rules", NULL, NULL},
    [MIGRATION_TOKEN] = {"/v1/acl/tokens", "/v1/acl/token/", "AccessorID"},
    [MIGRATION_QUERY] = {"/v1/query", NULL, NULL},
};

/* Of data centers the nearest is named first, which is its own. */
static enum err migration_note_all_idle(const struct http_call *side, json_t *policies,
                                        struct err_note *note)
{
    json_t *names = NULL;
    enum err err = migration_get(side, "/v1/catalog/datacenters", &names, note);
    const char *own = json_string_value(json_array_get(names, 0));
    for (size_t i = 0; i < json_array_size(policies); i++) {
        migration_note_idle(json_array_get(policies, i), own != NULL ? own : "");
    }
    json_decref(names);
    return err;
}

static enum err migration_read_kind(const struct http_call *side, enum migration_kind kind,
                                    struct migration *migration, struct err_note *note)
{
    const struct migration_reading *reading = &MIGRATION_READINGS[kind];
    json_t *things = NULL;
    enum err err = migration_get(side, reading->list, &things, note);
    if (err == ERR_OK && reading->item != NULL) {
        struct migration_getting *getting = migration_getting_new(side, note);
        for (size_t i = 0; i < json_array_size(things); i++) {
            migration_getting_add(
                getting, reading->item,
                json_in_text(json_object_get(json_array_get(things, i), reading->field)));
        }
        json_decref(things);
        err = migration_getting_end(getting, &things);
    }
    err = err == ERR_OK && kind == MIGRATION_POLICY ? migration_note_all_idle(side, things, note)
                                                    : err;
    for (size_t i = 0; err == ERR_OK && i < json_array_size(things); i++) {
        const json_t *thing = json_array_get(things, i);
        json_t *services = json_object_get(thing, "Services");
        for (void *at = json_object_iter(services); at != NULL;
             at = json_object_iter_next(services, at)) {
            migration_add(migration, MIGRATION_SERVICE, json_object_iter_value(at),
                          json_object_get(thing, "Node"));
        }
        if (kind != MIGRATION_SERVICE) {
            migration_add(migration, kind, thing, thing);
        }
    }
    json_decref(things);
    return err;
}

enum err migration_count_sessions(const struct http_call *side, size_t *ret_count,
                                  struct err_note *note)
{
    json_t *sessions = NULL;
    enum err err = migration_get(side, "/v1/session/list", &sessions, note);
    *ret_count = json_array_size(sessions);
    json_decref(sessions);
    return err;
}

enum err migration_read(const struct http_call *side, enum migration_area area,
                        struct migration *migration, struct err_note *note)
{
    enum err err = ERR_OK;
    for (size_t kind = MIGRATION_FIRST[area]; kind < MIGRATION_FIRST[area + 1] && err == ERR_OK;
         kind++) {
        err = migration_read_kind(side, (enum migration_kind)kind, migration, note);
    }
    return err;
}
