/* Sends the HTTP requests of a Consul migration in batches, decodes the responses, and records what
 * their headers say about completeness. */
#include "consul_migration/consul_migration_priv.h"
#include "json_in/json_in.h"
#include "map/map.h"
#include "text/text.h"

enum {
    REQUEST_TEXT_MAX = 64 * 1024 * 1024,
    ANSWER_BYTES_MAX = 512 * 1024 * 1024,
    ANSWER_DEPTH_MAX = 32,
    LAST_CONTACT_MAX_MS = 5000
};

/* ---- sending requests ------------------------------------------------------------------------ */

enum err migration_error_from_reply(const struct http_reply *reply, struct err_note *note)
{
    struct bytes text = text_trim(buf_bytes(&reply->body));
    size_t len = 0;
    while (len < text.len && len < ERR_NOTE_MAX && text.data[len] >= ' ' && text.data[len] < 0x7f) {
        len++;
    }
    return err_note_set(note, ERR_DENIED, "status %u: %.*s", reply->status, (int)len,
                        len > 0 ? (const char *)text.data : "");
}

/* True if the response may be a transient failure. Consul uses status 500 for many rejections;
 * Flotilla marks permanent rejections with a header. */
static bool is_transient_failure(const struct http_reply *reply)
{
    struct bytes reason = http_reply_header(reply, BYTES_LITERAL("X-Flotilla-Reason"));
    return reply->status == 429 || (reply->status >= 500 && reply->status != 501 &&
                                    !bytes_eq_str(reason, err_name(ERR_REFUSED)));
}

enum err migration_batch_send_all(struct migration_http_batch *batch)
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
            batch->err = is_transient_failure(reply)
                             ? migration_error_from_reply(reply, batch->note)
                             : batch->on_answer(batch, batch->about[i], reply);
        }
        http_reply_done(&results[i].reply);
        buf_done(&batch->texts[i]);
    }
    mem_free(results);
    batch->count = 0;
    return batch->err;
}

void migration_batch_add(struct migration_http_batch *batch,
                         const struct migration_http_request *request)
{
    struct buf *text = &batch->texts[batch->count];
    struct http_call *call = &batch->calls[batch->count];
    if (batch->err != ERR_OK) {
        return;
    }
    buf_init(text, REQUEST_TEXT_MAX);
    enum err err = buf_append(text, bytes_of_str(request->path));
    if (err == ERR_OK) {
        err = text_percent_encode(request->rest, "", text);
    }
    if (err == ERR_OK && request->query != NULL) {
        err = buf_append(text, bytes_of_str(request->query));
    }
    size_t target_len = text->len;
    if (err == ERR_OK) {
        err = request->json != NULL ? json_in_write(request->json, text)
                                    : text_base64_decode(request->base64, text);
    }
    *call = *batch->api;
    call->method = request->method;
    call->target = bytes_of(text->data, target_len);
    call->body = bytes_from(buf_bytes(text), target_len);
    call->body_max = ANSWER_BYTES_MAX;
    batch->about[batch->count++] = request->about;
    if (err != ERR_OK) {
        batch->err = err_note_set(batch->note, ERR_BAD_INPUT,
                                  "a value is malformed or too large for a request to %s: it must "
                                  "be valid base64 or JSON, and the request at most %d MiB",
                                  request->path, REQUEST_TEXT_MAX / (1024 * 1024));
    }
    if (batch->count == MIGRATION_BATCH) {
        batch->err = migration_batch_send_all(batch);
    }
}

/* ---- reading responses ----------------------------------------------------------------------- */

static uint64_t header_number(const struct http_reply *reply, const char *name)
{
    uint64_t number = 0;
    return text_parse_u64(http_reply_header(reply, bytes_of_str(name)), &number) == ERR_OK ? number
                                                                                           : 0;
}

static bool header_is(const struct http_reply *reply, const char *name, const char *value)
{
    return bytes_eq_str(http_reply_header(reply, bytes_of_str(name)), value);
}

/* Updates `source` from the response headers that indicate whether the response is complete. */
static void check_completeness_headers(struct migration_source *source, struct bytes path,
                                       bool is_list, const struct http_reply *reply)
{
    if (header_is(reply, "X-Consul-Results-Filtered-By-ACLs", "true")) {
        migration_set_incomplete_reason(
            &source->gap,
            "Consul filtered %.*s by ACLs; set CONSUL_HTTP_TOKEN to a token that "
            "can read everything",
            BYTES_PRINT(path));
    }
    if (header_is(reply, "X-Consul-KnownLeader", "false") ||
        header_number(reply, "X-Consul-LastContact") > LAST_CONTACT_MAX_MS) {
        migration_set_incomplete_reason(
            &source->gap,
            "%.*s came from a server without contact to a leader and may be stale; "
            "import again when Consul has a leader",
            BYTES_PRINT(path));
    }
    if (is_list) {
        const char *key = (const char *)path.data;
        uint64_t index = header_number(reply, "X-Consul-Index");
        if (index <
            (uint64_t)json_integer_value(json_object_getn(source->indexes, key, path.len))) {
            source->was_rolled_back = true;
            (void)json_object_clear(source->indexes);
        }
        (void)json_object_setn_new(source->indexes, key, path.len, json_integer((json_int_t)index));
    }
}

/* Copies JSON text, putting quotes around every Flags number, because jansson's integers end at
 * 2^63 and flags can be larger. The search pattern cannot match inside a string, where every quote
 * is escaped. */
static enum err migration_quote_kv_flags_in_json(struct bytes text, struct buf *to)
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

static enum err on_get_response(struct migration_http_batch *batch, struct bytes about,
                                const struct http_reply *reply)
{
    struct migration_get_batch *get_batch = CONTAINER_OF(batch, struct migration_get_batch, batch);
    struct bytes index = http_reply_header(reply, BYTES_LITERAL("X-Consul-Index"));
    json_t *json = json_null();
    /* A 401 from /v1/acl means that ACLs are disabled in Consul. On other paths it comes from a
     * proxy, and does not mean that all data was deleted. */
    bool is_off = reply->status == 401 && bytes_has_prefix(about, BYTES_LITERAL("/v1/acl/"));
    if (reply->status != 200 && reply->status != 404 && !is_off && !get_batch->is_optional) {
        return migration_error_from_reply(reply, batch->note);
    }
    /* A response without an index, such as a proxy's 404, must not be taken for an empty list. */
    if (get_batch->of_lists && !is_off && index.len == 0) {
        return err_note_set(
            batch->note, ERR_BAD_INPUT,
            "the server's responses are not Consul API responses (no X-Consul-Index header): check "
            "the address and any proxy in front of the server");
    }
    if (get_batch->source != NULL) {
        check_completeness_headers(get_batch->source, about, get_batch->of_lists, reply);
    }
    if (get_batch->fingerprint != NULL) {
        size_t len = strlen(get_batch->fingerprint);
        /* Hash the body too, because the index of some lists does not change when an entry is
         * deleted. */
        struct hash_seed seed = {hash_bytes((struct hash_seed){0, 0}, index), 0};
        text_hex64(hash_bytes(seed, buf_bytes(&reply->body)), get_batch->fingerprint + len);
        return ERR_OK;
    }
    struct buf text;
    buf_init(&text, 2 * reply->body.len + 1);
    bool of_keys = bytes_has_prefix(about, BYTES_LITERAL("/v1/kv/"));
    enum err err =
        of_keys ? migration_quote_kv_flags_in_json(buf_bytes(&reply->body), &text) : ERR_OK;
    if (err == ERR_OK && reply->status == 200) {
        err = json_in_parse(buf_bytes(of_keys ? &text : &reply->body), ANSWER_DEPTH_MAX, &json,
                            batch->note);
    }
    buf_done(&text);
    if (err == ERR_OK) {
        (void)json_array_append_new(get_batch->answers, json);
    }
    return err;
}

struct migration_get_batch *migration_get_batch_new(const struct http_call *api,
                                                    struct err_note *note)
{
    struct migration_get_batch *batch = mem_alloc(sizeof(*batch));
    batch->batch.api = api;
    batch->batch.on_answer = on_get_response;
    batch->batch.note = note;
    batch->answers = json_array();
    return batch;
}

void migration_get_batch_add(struct migration_get_batch *batch, const char *path, struct bytes rest,
                             const char *query)
{
    const struct migration_http_request request = {.method = HTTP1_METHOD_GET,
                                                   .path = path,
                                                   .rest = rest,
                                                   .query = query,
                                                   .about = bytes_of_str(path)};
    migration_batch_add(&batch->batch, &request);
}

enum err migration_get_batch_send_and_free(struct migration_get_batch *batch, json_t **ret_answers)
{
    enum err err = migration_batch_send_all(&batch->batch);
    *ret_answers = batch->answers;
    mem_free(batch);
    return err;
}

enum err migration_http_get_json(const struct http_call *api, const char *target, json_t **ret_json,
                                 struct err_note *note)
{
    struct migration_get_batch *batch = migration_get_batch_new(api, note);
    json_t *answers = NULL;
    migration_get_batch_add(batch, target, BYTES_LITERAL(""), NULL);
    enum err err = migration_get_batch_send_and_free(batch, &answers);
    json_t *first = json_array_get(answers, 0);
    *ret_json = json_is_null(first) ? NULL : json_incref(first);
    json_decref(answers);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "%s", target);
    }
    return ERR_OK;
}

/* Consul lists the nearest data center first, so the first name is the source's own data center. */
enum err migration_mark_other_dc_policies(const struct http_call *api, json_t *policies,
                                          struct err_note *note)
{
    json_t *names = NULL;
    enum err err = migration_http_get_json(api, "/v1/catalog/datacenters", &names, note);
    const char *own = json_string_value(json_array_get(names, 0));
    for (size_t i = 0; i < json_array_size(policies); i++) {
        migration_mark_if_for_other_dc(json_array_get(policies, i), own != NULL ? own : "");
    }
    json_decref(names);
    return err;
}
