/* Implements `flotilla kv watch`, which prints each change to a key, or to all keys under a prefix,
 * until it is stopped.
 *
 * A blocking query signals that something has changed. Comparing each key's index with the index
 * seen before shows what changed. So no changed key is missed while the node is unreachable, but
 * several changes to one key during that time are reported as one. */
#include "kv_cli/cli_kv_rows.h"
#include "map/map.h"
#include "mem/mem.h"
#include "process/process.h"
#include "text/utf8.h"
#include "json/json_out.h"

#include <stdio.h>

enum {
    LINE_MAX_BYTES = 4 * 1024 * 1024,
    WAIT_S = 20,
    FAILOVER_WAIT_S = 3, /* shorter, so that a silent node is left soon */
    RETRY_PAUSE_MS = 500
};

/* A key that existed in the latest response. */
struct watched_key {
    struct map_node by_key;
    struct list link; /* entry in the list `kv_watch.all` */
    uint64_t index;
    uint64_t poll_number; /* number of the last poll that returned this key */
    size_t len;
    uint8_t key[];
};

struct kv_watch {
    const struct cli_work *work;
    struct map keys;
    struct list all; /* all known keys, least recently seen first */
    struct hash_seed seed;
    struct buf line;
    bool tree;
    uint64_t index; /* X-Consul-Index of the latest response */
    uint64_t poll_number;
    bool away; /* the server is unavailable, and this has been reported */
};

static bool watched_key_eq(const struct map_node *node, const void *key)
{
    const struct watched_key *seen = CONTAINER_OF_CONST(node, struct watched_key, by_key);
    return bytes_eq(bytes_of(seen->key, seen->len), *(const struct bytes *)key);
}

/* ---- output ---------------------------------------------------------------------------------- */

static void format_change_json(struct json_out *out, const struct cli_kv_row *row, bool deleted)
{
    json_out_object(out);
    json_out_field_bytes(out, "key", row->key);
    if (deleted) {
        json_out_field_bool(out, "deleted", true);
    } else {
        json_out_field_u64(out, "flags", row->flags);
        json_out_field_base64(out, "value", row->value);
    }
    json_out_field_u64(out, "index", row->index);
    json_out_object_end(out);
}

/* Formats one change as a line of text. The key and the value are quoted, so that a value cannot be
 * mistaken for another output line. */
static enum err format_change_text(struct buf *line, struct json_out *out,
                                   const struct cli_kv_row *row, bool deleted)
{
    enum err err = buf_append(line, deleted ? BYTES_LITERAL("deleted ") : BYTES_LITERAL("put "));
    json_out_bytes(out, row->key);
    if (err == ERR_OK && !deleted) {
        bool text = text_is_plain_utf8(row->value);
        err = buf_append(line, text ? BYTES_LITERAL(" ") : BYTES_LITERAL(" base64 "));
        if (text) {
            json_out_bytes(out, row->value);
        } else {
            json_out_base64(out, row->value);
        }
    }
    return err;
}

static enum err print_change(struct kv_watch *self, const struct cli_kv_row *row, bool deleted)
{
    struct json_out out;
    buf_clear(&self->line);
    json_out_init(&out, &self->line, false);
    if (self->work->options.json) {
        format_change_json(&out, row, deleted);
    } else {
        TRY(format_change_text(&self->line, &out, row, deleted));
    }
    TRY(buf_append(&self->line, BYTES_LITERAL("\n")));
    TRY(out.err);
    return client_print(&self->work->client, buf_bytes(&self->line)) != CLIENT_OK ? ERR_CLOSED
                                                                                  : ERR_OK;
}

/* ---- detecting changes ----------------------------------------------------------------------- */

static enum err print_key_if_changed(void *context, const struct cli_kv_row *row,
                                     struct err_note *note)
{
    struct kv_watch *self = context;
    (void)note;
    uint64_t hash = hash_bytes(self->seed, row->key);
    struct map_node *node = map_find(&self->keys, hash, watched_key_eq, &row->key);
    struct watched_key *seen = node == NULL ? NULL : CONTAINER_OF(node, struct watched_key, by_key);
    if (seen == NULL) {
        seen = mem_alloc(sizeof(*seen) + row->key.len);
        seen->len = row->key.len;
        memcpy(seen->key, row->key.data, row->key.len);
        map_insert(&self->keys, &seen->by_key, hash);
        list_init(&seen->link);
    }
    list_move_to_tail(&self->all, &seen->link);
    bool changed = seen->index != row->index;
    seen->index = row->index;
    seen->poll_number = self->poll_number;
    return changed ? print_change(self, row, false) : ERR_OK;
}

static void forget_key(struct kv_watch *self, struct watched_key *seen)
{
    map_remove(&self->keys, &seen->by_key);
    list_remove(&seen->link);
    mem_free(seen);
}

/* Reports the keys that the latest poll did not return as deleted, and forgets them. */
static enum err print_deleted_keys(struct kv_watch *self)
{
    enum err err = ERR_OK;
    while (err == ERR_OK && !list_empty(&self->all)) {
        struct watched_key *seen = CONTAINER_OF(self->all.next, struct watched_key, link);
        if (seen->poll_number == self->poll_number) {
            break;
        }
        const struct cli_kv_row row = {.key = bytes_of(seen->key, seen->len), .index = self->index};
        err = print_change(self, &row, true);
        forget_key(self, seen);
    }
    return err;
}

/* ---- polling --------------------------------------------------------------------------------- */

static int handle_poll_response(struct kv_watch *self, const struct http_reply *reply,
                                struct bytes text)
{
    const struct client *client = &self->work->client;
    struct err_note note = {{0}};
    if (text_parse_u64(http_reply_header(reply, BYTES_LITERAL("X-Consul-Index")), &self->index) !=
        ERR_OK) {
        return client_fail(client, CLIENT_FAILED,
                           "the response from %s has no index; check that it is a Flotilla node",
                           client->addr_text);
    }
    self->poll_number++;
    enum err err = text.len > 0 ? cli_kv_rows(text, print_key_if_changed, self, &note) : ERR_OK;
    if (err == ERR_OK) {
        err = print_deleted_keys(self);
    }
    if (err != ERR_OK && err != ERR_CLOSED) {
        return client_fail(client, CLIENT_FAILED, "%s",
                           note.text[0] == '\0' ? err_text(err) : note.text);
    }
    return err == ERR_OK ? CLIENT_OK : CLIENT_FAILED;
}

/* Handles a temporary failure, such as an unreachable server or a missing leader: reports it once
 * and pauses before the retry. A failure of the very first poll is fatal instead. */
static int pause_before_retry(struct kv_watch *self, const char *why)
{
    if (self->poll_number == 0) {
        return client_fail(&self->work->client, CLIENT_UNREACHABLE, "%s", why);
    }
    if (!self->away) {
        (void)client_fail(&self->work->client, CLIENT_OK, "%s; retrying", why);
    }
    self->away = true;
    cli_pause_ms(RETRY_PAUSE_MS);
    return CLIENT_OK;
}

static int poll_for_changes(struct kv_watch *self)
{
    const struct client *client = &self->work->client;
    const char *key = self->work->words.count > 0 ? self->work->words.at[0] : "";
    char target[CLIENT_TARGET_MAX];
    char suffix[96];
    const unsigned wait_s = client->fails_over ? FAILOVER_WAIT_S : WAIT_S;
    (void)snprintf(suffix, sizeof(suffix), "?%sindex=%llu&wait=%us", self->tree ? "recurse&" : "",
                   (unsigned long long)self->index, wait_s);
    int code = cli_target(self->work, "/v1/kv/", key, suffix, target);
    CLIENT_TRY(code);
    struct cli_mapped_text text = {.map = NULL};
    struct http_reply reply = {0};
    struct err_note note = {{0}};
    enum err err =
        cli_mapped_text_fetch(client, bytes_of_str(target),
                              2 * (uint64_t)wait_s + client->timeout_s, &text, &reply, &note);
    if (err != ERR_OK) {
        return self->poll_number == 0 ? client_unanswered(client, err, &note)
                                      : pause_before_retry(self, note.text);
    }
    if (reply.status == 200 || cli_kv_is_none(&reply)) {
        self->away = false;
        code = handle_poll_response(self, &reply, text.text);
    } else if (reply.status == 429 || reply.status >= 500) {
        char why[64];
        (void)snprintf(why, sizeof(why), "the server responded with status %u", reply.status);
        code = pause_before_retry(self, why);
    } else {
        code = client_refused(client, &reply);
    }
    http_reply_done(&reply);
    cli_mapped_text_done(&text);
    return code;
}

int cli_kv_watch(const struct cli_work *work)
{
    int code = CLIENT_OK;
    const char *key = work->words.count > 0 ? work->words.at[0] : "";
    size_t len = strlen(key);
    struct kv_watch self = {
        .work = work,
        .tree = kv_options(work)->recurse || len == 0 || key[len - 1] == '/',
    };
    map_init(&self.keys, 0);
    list_init(&self.all);
    process_random(&self.seed, sizeof(self.seed));
    buf_init(&self.line, LINE_MAX_BYTES);
    while (code == CLIENT_OK) {
        code = poll_for_changes(&self);
    }
    while (!list_empty(&self.all)) {
        forget_key(&self, CONTAINER_OF(self.all.next, struct watched_key, link));
    }
    map_done(&self.keys);
    buf_done(&self.line);
    return code;
}
