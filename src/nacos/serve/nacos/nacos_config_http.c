/* Serves the parts of Nacos's configuration service that only HTTP has: the long poll of 1.x and
 * Node.js clients, and the search of the Go and Python SDKs.
 *
 * Source: LongPollingService, MD5Util and ConfigController in Nacos. */
#include "nacos/nacos_config_priv.h"
#include "text/text.h"

enum {
    POLL_MARGIN_MS = 500, /* the response must arrive before the client's timeout */
    POLL_MAX_MS = 10 * 60 * 1000,
    LOCAL_POLL_MS = 3000, /* of a node without a quorum */
    UNCHANGED = 1,        /* values of a poll's index */
    CHANGED = 2,
    PAGE_SIZE_DEFAULT = 10
};

/* ---- long polls ------------------------------------------------------------------------------ */

/* Allocated by web_op_new. */
struct long_poll {
    struct web_read read;
    size_t count;
    struct nacos_wanted items[];
};

static bool is_polled_key(struct web_read *read, const struct apply_change *change)
{
    const struct long_poll *poll = CONTAINER_OF(read, struct long_poll, read);
    bool found = change->below;
    for (size_t i = 0; i < poll->count && !found; i++) {
        found = bytes_eq(poll->items[i].key, change->key);
    }
    return found;
}

/* A document that is not text ends no poll, because the client would fail to read it and poll again
 * at once. It is only listed in a response that is sent anyway. */
static enum err compare_polled(struct web_read *read, struct table_txn *txn, uint64_t *ret_index)
{
    const struct long_poll *poll = CONTAINER_OF(read, struct long_poll, read);
    const bool is_local = read->consistency == NODE_STALE;
    bool differs = false;
    for (size_t i = 0; i < poll->count && !differs; i++) {
        struct nacos_document document;
        TRY(nacos_config_get(nacos_call_of(read->op.request), txn, poll->items[i].key, &document));
        differs = document.digest.is_text &&
                  nacos_config_differs(&document, poll->items[i].md5, is_local);
    }
    read->wait_ms = is_local ? min_u64(read->wait_ms, LOCAL_POLL_MS) : read->wait_ms;
    *ret_index = differs ? CHANGED : UNCHANGED;
    return ERR_OK;
}

static enum err append_polled_name(const struct nacos_document_name *name, struct buf *to)
{
    const struct bytes fields[] = {name->data_id, name->group, name->tenant};
    const size_t count = name->tenant.len > 0 ? 3 : 2;
    for (size_t i = 0; i < count; i++) {
        TRY(text_percent_encode(fields[i], "", to));
        TRY(buf_append(to, bytes_of_str(i + 1 < count ? "%02" : "%01")));
    }
    return ERR_OK;
}

static void respond_to_poll(struct web_read *read, const struct node_snapshot *snapshot,
                            uint64_t index)
{
    const struct long_poll *poll = CONTAINER_OF(read, struct long_poll, read);
    struct nacos_call *call = nacos_call_of(read->op.request);
    struct http_request *http = call->ask.http;
    enum err err = ERR_OK;
    (void)index;
    for (size_t i = 0; i < poll->count && err == ERR_OK; i++) {
        const struct nacos_wanted *item = &poll->items[i];
        struct nacos_document document;
        if (web_refuse_access(&call->ask, ACCESS_KEY, ACCESS_READ, item->key)) {
            return;
        }
        err = nacos_config_get(call, snapshot->txn, item->key, &document);
        if (err == ERR_OK &&
            nacos_config_differs(&document, item->md5, read->consistency == NODE_STALE)) {
            err = append_polled_name(&item->name, http->out);
        }
    }
    /* Without a quorum, the node cannot tell that nothing has changed. Clients try another one. */
    if (err == ERR_OK && http->out->len == 0 && read->consistency == NODE_STALE) {
        err = ERR_NO_LEADER;
    }
    if (err != ERR_OK) {
        web_refuse(call->ask.frontend, http, err, NULL);
        return;
    }
    http_respond(http, &(struct http_answer){.status = 200,
                                             .content_type = BYTES_LITERAL("text/plain"),
                                             .body = buf_bytes(http->out)});
}

/* Fills the items, and narrows the first topic to the prefix that their keys share. Returns false
 * after ending the call. */
static bool admit_polled(struct nacos_call *call, struct bytes list, struct long_poll *poll)
{
    struct bytes *prefix = &poll->read.topics[0].key;
    for (size_t i = 0; i < poll->count; i++) {
        struct nacos_wanted *item = &poll->items[i];
        struct err_note note = {{0}};
        CHECK_OK(nacos_document_next_polled(&list, &item->name, &item->md5));
        if (nacos_config_resolve(call, item, &note) != ERR_OK) {
            nacos_fail(call, NACOS_INVALID_PARAM, "entry %zu of Listening-Configs: %s", i + 1,
                       note.text);
            return false;
        }
        if (web_refuse_access(&call->ask, ACCESS_KEY, ACCESS_READ, item->key)) {
            return false;
        }
        *prefix = i == 0 ? item->key : *prefix;
        while (!bytes_has_prefix(item->key, *prefix)) {
            prefix->len--;
        }
    }
    return true;
}

/* Returns 0 if the list is malformed. */
static size_t count_polled(struct bytes list)
{
    size_t count = 0;
    for (struct nacos_wanted item; list.len > 0; count++) {
        if (nacos_document_next_polled(&list, &item.name, &item.md5) != ERR_OK) {
            return 0;
        }
    }
    return count;
}

void nacos_config_poll(struct nacos_call *call)
{
    const struct bytes list = nacos_param(call, "Listening-Configs");
    const struct bytes timeout = nacos_header(call, "Long-Pulling-Timeout");
    const size_t count = count_polled(list);
    uint64_t timeout_ms = 0;
    if (count == 0 || count > NACOS_CLIENT_LISTENERS_MAX) {
        nacos_fail(call, NACOS_INVALID_PARAM,
                   "Listening-Configs must have 1 to %d entries of the form "
                   "DATAID%%02GROUP%%02MD5[%%02TENANT]%%01",
                   NACOS_CLIENT_LISTENERS_MAX);
        return;
    }
    if (timeout.len > 0 && text_parse_u64(timeout, &timeout_ms) != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "Long-Pulling-Timeout must be in milliseconds");
        return;
    }
    struct long_poll *poll = web_op_new(call->ask.frontend, call->ask.http,
                                        sizeof(*poll) + count * sizeof(poll->items[0]));
    if (poll == NULL) {
        return;
    }
    struct web_read *read = &poll->read;
    poll->count = count;
    read->topics[0] = (struct web_topic){TABLE_KV, .prefix = true, .concerns = is_polled_key};
    read->topics[1] = (struct web_topic){TABLE_RELEASES, .prefix = true};
    read->topic_count = 2;
    read->consistency = NODE_CONSISTENT;
    read->falls_back = true;
    read->ask = &call->ask;
    read->index = compare_polled;
    read->answer = respond_to_poll;
    if (timeout_ms > POLL_MARGIN_MS &&
        !bytes_eq_str(nacos_header(call, "Long-Pulling-Timeout-No-Hangup"), "true")) {
        read->min_index = UNCHANGED;
        read->wait_ms = min_u64(timeout_ms, POLL_MAX_MS) - POLL_MARGIN_MS;
    }
    if (admit_polled(call, list, poll)) {
        web_read_start(read);
    }
}

/* ---- search ---------------------------------------------------------------------------------- */

/* Allocated by web_op_new. */
struct document_search {
    struct web_read read;
    struct nacos_document_name filter; /* an empty group or data ID matches all */
    struct bytes folder;
    bool has_wildcards;
    uint64_t page; /* from 1 */
    uint64_t page_size;
    uint64_t found;
    struct json_out out;
};

/* In a blurred search, a star matches any text. */
static bool matches(const struct document_search *search, struct bytes pattern, struct bytes name)
{
    size_t at = 0;
    size_t after_star = 0; /* where the pattern resumes after a mismatch; 0 before the first star */
    size_t resume = 0;
    for (size_t in_name = 0; in_name < name.len || at < pattern.len;) {
        if (at < pattern.len && pattern.data[at] == '*' && search->has_wildcards) {
            after_star = ++at;
            resume = in_name;
        } else if (at < pattern.len && in_name < name.len &&
                   pattern.data[at] == name.data[in_name]) {
            at++;
            in_name++;
        } else if (after_star > 0 && resume < name.len) {
            at = after_star;
            in_name = ++resume;
        } else {
            return pattern.len == 0;
        }
    }
    return true;
}

static enum err write_if_found(void *context, struct bytes key, const struct kv_record *record)
{
    struct document_search *search = context;
    struct json_out *out = &search->out;
    const struct bytes rest = bytes_from(key, search->folder.len);
    const struct bytes group = bytes_of(rest.data, bytes_find(rest, '/'));
    const struct bytes data_id = bytes_from(rest, min_u64(group.len + 1, rest.len));
    if (data_id.len == 0 || !matches(search, search->filter.group, group) ||
        !matches(search, search->filter.data_id, data_id) ||
        search->found++ / search->page_size + 1 != search->page) {
        return ERR_OK;
    }
    char md5[NACOS_MD5_TEXT];
    char digits[TEXT_U64_MAX];
    TRY(nacos_document_md5(record->value, md5));
    json_out_object(out);
    json_out_field_bytes(out, "id", text_u64(search->found, digits));
    json_out_field_bytes(out, "dataId", data_id);
    json_out_field_bytes(out, "group", group);
    json_out_field_bytes(out, "tenant", search->filter.tenant);
    json_out_field_bytes(out, "content", record->value);
    json_out_field_str(out, "md5", md5);
    json_out_field_str(out, "type", nacos_document_type(key, record->flags));
    json_out_object_end(out);
    return out->err;
}

static void respond_to_search(struct web_read *read, const struct node_snapshot *snapshot,
                              uint64_t index)
{
    struct document_search *search = CONTAINER_OF(read, struct document_search, read);
    struct nacos_call *call = nacos_call_of(read->op.request);
    struct json_out *out = &search->out;
    (void)index;
    nacos_response_begin(call, out);
    json_out_field_array(out, "pageItems");
    const enum err err = kv_scan(snapshot->txn, search->folder, write_if_found, search);
    if (err == ERR_FULL) {
        nacos_fail(call, NACOS_INVALID_PARAM, "the page is too large; use a smaller pageSize");
    } else if (err != ERR_OK) {
        web_refuse(call->ask.frontend, call->ask.http, err, NULL);
    } else {
        json_out_array_end(out);
        json_out_field_u64(out, "totalCount", search->found);
        json_out_field_u64(out, "pageNumber", search->page);
        json_out_field_u64(out, "pagesAvailable",
                           search->found > 0 ? (search->found - 1) / search->page_size + 1 : 0);
        nacos_response_send(call, out);
    }
}

/* Reads a page's number or size. An absent parameter and 0 both give `fallback`. */
static enum err read_page_number(const struct nacos_call *call, const char *name, uint64_t fallback,
                                 uint64_t *ret_number)
{
    const struct bytes text = nacos_param(call, name);
    uint64_t number = 0;
    if (text.len > 0) {
        TRY(text_parse_u64(text, &number));
    }
    *ret_number = number > 0 ? number : fallback;
    return ERR_OK;
}

static enum err read_search(const struct nacos_call *call, struct document_search *search,
                            struct err_note *note)
{
    static const char *const UNSUPPORTED[] = {"appName", "tag", "config_tags", "config_detail",
                                              "types"};
    for (size_t i = 0; i < COUNT_OF(UNSUPPORTED); i++) {
        if (nacos_param(call, UNSUPPORTED[i]).len > 0) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "a search by %s is not supported; search by dataId and group",
                                UNSUPPORTED[i]);
        }
    }
    if (read_page_number(call, "pageNo", 1, &search->page) != ERR_OK ||
        read_page_number(call, "pageSize", PAGE_SIZE_DEFAULT, &search->page_size) != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT, "pageNo and pageSize must be whole numbers");
    }
    search->filter = (struct nacos_document_name){
        nacos_param(call, "tenant"), nacos_param(call, "group"), nacos_param(call, "dataId")};
    search->has_wildcards = bytes_eq_str(nacos_param(call, "search"), "blur");
    if (search->filter.group.len + search->filter.data_id.len > KV_KEY_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "group and dataId exceed %d bytes", KV_KEY_MAX);
    }
    struct buf *folder = &call->nacos->config->key;
    buf_clear(folder);
    TRY(nacos_document_folder(nacos_config_project(call), search->filter.tenant, folder, note));
    search->folder = bytes_of(arena_dup(call->ask.http->arena, buf_bytes(folder)), folder->len);
    return search->folder.data != NULL ? ERR_OK
                                       : err_note_set(note, ERR_FULL, "the request is too large");
}

void nacos_config_search(struct nacos_call *call)
{
    struct err_note note = {{0}};
    struct document_search *search =
        web_op_new(call->ask.frontend, call->ask.http, sizeof(*search));
    if (search == NULL) {
        return;
    }
    if (read_search(call, search, &note) != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "%s", note.text);
    } else if (!web_refuse_access_below(&call->ask, ACCESS_KEY, ACCESS_READ, search->folder)) {
        search->read.consistency = NODE_CONSISTENT;
        search->read.answer = respond_to_search;
        web_read_start(&search->read);
    }
}
