/* Implements `flotilla kv export` and `flotilla kv import`, which use the file format of `consul kv
 * export`.
 *
 * An import validates the whole file before it writes anything, so a truncated or invalid file
 * changes nothing. It then writes many keys concurrently and retries requests that got no response.
 * This is safe because repeating a put does no harm. */
#include "kv/kv.h"
#include "kv_cli/cli_kv_rows.h"
#include "loop/loop.h"
#include "mem/mem.h"
#include "text/text.h"
#include "json/json_out.h"

#include <stdio.h>

enum {
    ENTRY_MAX = 2 * 1024 * 1024,
    BATCH_KEYS = 256,
    BATCH_BYTES = 4 * 1024 * 1024,
    RETRY_PAUSE_MS = 200
};

/* ---- export ---------------------------------------------------------------------------------- */

struct kv_export {
    struct buf out;
    uint64_t count;
    uint64_t non_utf8_count; /* number of keys that are not UTF-8, which JSON cannot represent */
};

/* Prints one exported entry. The indentation matches Go's, so that the file can be compared with
 * Consul's export. */
static enum err export_entry(void *context, const struct cli_kv_row *row, struct err_note *note)
{
    struct kv_export *self = context;
    struct json_out out;
    buf_clear(&self->out);
    /* The server replaces bytes that are not valid UTF-8 with U+FFFD, so count the keys that
     * contain it. */
    self->non_utf8_count += memmem(row->key.data, row->key.len, "\xef\xbf\xbd", 3) != NULL;
    enum err err = buf_printf(&self->out, "%s\n\t{\n\t\t\"key\": ", self->count++ == 0 ? "" : ",");
    json_out_init(&out, &self->out, false);
    json_out_bytes(&out, row->key);
    if (err == ERR_OK) {
        err = buf_printf(
            &self->out, ",\n\t\t\"flags\": %llu,\n\t\t\"value\": ", (unsigned long long)row->flags);
    }
    json_out_base64(&out, row->value);
    if (err == ERR_OK) {
        err = buf_append(&self->out, BYTES_LITERAL("\n\t}"));
    }
    if (err != ERR_OK || out.err != ERR_OK ||
        fwrite(self->out.data, 1, self->out.len, stdout) != self->out.len) {
        return err_note_set(note, ERR_IO, "cannot write the output");
    }
    return ERR_OK;
}

static int export_rows(const struct cli_work *work, struct bytes text)
{
    struct kv_export self = {.count = 0};
    struct err_note note = {{0}};
    buf_init(&self.out, ENTRY_MAX);
    int code = client_print(&work->client, BYTES_LITERAL("["));
    if (code == CLIENT_OK && text.len > 0 &&
        cli_kv_rows(text, export_entry, &self, &note) != ERR_OK) {
        code = client_fail(&work->client, CLIENT_FAILED, "%s", note.text);
    }
    buf_done(&self.out);
    if (code == CLIENT_OK) {
        code = client_print(&work->client,
                            self.count == 0 ? BYTES_LITERAL("]\n") : BYTES_LITERAL("\n]\n"));
    }
    CLIENT_TRY(code);
    if (self.non_utf8_count > 0) {
        return client_fail(
            &work->client, CLIENT_FAILED,
            "keys that are not valid UTF-8 were exported with replacement "
            "characters (%llu); use \"flotilla cluster snapshot save\" for an exact copy",
            (unsigned long long)self.non_utf8_count);
    }
    return CLIENT_OK;
}

int cli_kv_export(const struct cli_work *work)
{
    char target[CLIENT_TARGET_MAX];
    struct cli_mapped_text text = {.map = NULL};
    struct http_reply reply;
    struct err_note note = {{0}};
    const char *prefix = work->words.count > 0 ? work->words.at[0] : "";
    CLIENT_TRY(cli_target(
        work, "/v1/kv/", prefix,
        work->options.stale ? "?recurse&general&stale" : "?recurse&general&consistent", target));
    enum err err = cli_mapped_text_fetch(&work->client, bytes_of_str(target),
                                         work->options.timeout_s, &text, &reply, &note);
    if (err != ERR_OK) {
        return client_unanswered(&work->client, err, &note);
    }
    int code = reply.status == 200 || cli_kv_is_none(&reply)
                   ? export_rows(work, text.text)
                   : client_refused(&work->client, &reply);
    if (code == CLIENT_OK && text.text.len <= strlen("[]\n")) {
        client_explain_empty_list(&work->client);
    }
    http_reply_done(&reply);
    cli_mapped_text_done(&text);
    return code;
}

/* ---- import ---------------------------------------------------------------------------------- */

struct kv_import {
    const struct cli_work *work;
    const struct client *node;
    struct http_call calls[BATCH_KEYS];
    struct http_result results[BATCH_KEYS];
    char targets[BATCH_KEYS][CLIENT_TARGET_MAX];
    size_t count;
    struct buf values; /* request bodies of `calls`; never reallocated */
    uint64_t written;
};

/* Validates one entry before the import. `context` is the set of keys seen so far that contain
 * U+FFFD. An export writes that character for each byte that is not UTF-8, so two equal keys with
 * it were originally different keys. */
static enum err validate_import_entry(void *context, const struct cli_kv_row *row,
                                      struct err_note *note)
{
    json_t *replaced = context;
    const char *key = (const char *)row->key.data;
    if (row->key.len > 0 && memmem(key, row->key.len, "\xef\xbf\xbd", 3) != NULL) {
        if (json_object_getn(replaced, key, row->key.len) != NULL) {
            return err_note_set(
                note, ERR_BAD_INPUT,
                "\"%.*s\" represents several keys that are not valid UTF-8, so nothing was "
                "imported; use flotilla import consul or a snapshot for an exact copy",
                (int)(row->key.len > 80 ? 80 : row->key.len), key);
        }
        (void)json_object_setn_new_nocheck(replaced, key, row->key.len, json_true());
    }
    if (row->key.len > KV_KEY_MAX || row->value.len > KV_VALUE_MAX) {
        return err_note_set(
            note, ERR_TOO_LARGE,
            "\"%.*s\": keys are limited to %d bytes and values to %d; nothing was imported",
            (int)(row->key.len > 80 ? 80 : row->key.len), (const char *)row->key.data, KV_KEY_MAX,
            KV_VALUE_MAX);
    }
    return ERR_OK;
}

/* True if the failure may be temporary, for example because there is no leader, the node is
 * restarting or a queue is full. */
static bool is_temporary_failure(const struct http_result *result)
{
    uint16_t status = result->err == ERR_OK ? result->reply.status : 0;
    return status == 0 || status == 429 || status == 500 || status == 503 || status == 504;
}

static enum err describe_failed_write(const struct kv_import *self, size_t at,
                                      struct err_note *note)
{
    const struct http_result *result = &self->results[at];
    struct bytes answer = text_trim(buf_bytes(&result->reply.body));
    if (result->err != ERR_OK) {
        return err_note_set(note, result->err, "%s (keys imported: %llu)", result->note.text,
                            (unsigned long long)self->written);
    }
    return err_note_set(note, result->reply.status == 403 ? ERR_DENIED : ERR_REFUSED,
                        "%s: status %u: %.*s (keys imported: %llu)", self->targets[at],
                        result->reply.status, (int)(answer.len > 200 ? 200 : answer.len),
                        (const char *)answer.data, (unsigned long long)self->written);
}

/* Sends all pending requests. Afterwards, `self->calls` holds only the requests that must be
 * retried. */
static enum err send_batch_once(struct kv_import *self, bool last, struct err_note *note)
{
    size_t left = 0;
    enum err err = ERR_OK;
    http_call_all(self->calls, self->count, self->results);
    for (size_t i = 0; i < self->count && err == ERR_OK; i++) {
        const struct http_result *result = &self->results[i];
        if (result->err == ERR_OK && result->reply.status == 200) {
            self->written++;
        } else if (last || !is_temporary_failure(result)) {
            err = describe_failed_write(self, i, note);
        } else {
            self->calls[left++] = self->calls[i];
        }
    }
    for (size_t i = 0; i < self->count; i++) {
        http_reply_done(&self->results[i].reply);
    }
    self->count = left;
    return err;
}

static enum err flush_batch(struct kv_import *self, struct err_note *note)
{
    clk_ns until = loop_clock() + CLK_S(self->work->options.timeout_s);
    enum err err = ERR_OK;
    while (err == ERR_OK && self->count > 0) {
        size_t before = self->count;
        err = send_batch_once(self, loop_clock() >= until, note);
        if (self->count == before) {
            cli_pause_ms(RETRY_PAUSE_MS);
        }
    }
    buf_clear(&self->values);
    return err;
}

/* True if the current batch already has a write to the same key. Two writes in one batch could be
 * applied in either order. */
static bool batch_has_key(const struct kv_import *self, const char *target)
{
    struct bytes path = bytes_of(target, strcspn(target, "?") + 1);
    for (size_t i = 0; i < self->count; i++) {
        if (bytes_has_prefix(self->calls[i].target, path)) {
            return true;
        }
    }
    return false;
}

/* Adds one entry to the batch of writes. If a key appears twice, the batch is flushed first, so
 * that the last entry wins as it would with sequential writes. */
static enum err add_entry_to_batch(void *context, const struct cli_kv_row *row,
                                   struct err_note *note)
{
    struct kv_import *self = context;
    char target[CLIENT_TARGET_MAX];
    char suffix[32];
    (void)snprintf(suffix, sizeof(suffix), "?flags=%llu", (unsigned long long)row->flags);
    cli_kv_target(row->key, suffix, target);
    if (self->count == BATCH_KEYS || self->values.len + row->value.len > BATCH_BYTES ||
        batch_has_key(self, target)) {
        TRY(flush_batch(self, note));
    }
    size_t at = self->values.len;
    enum err err = buf_append(&self->values, row->value);
    memcpy(self->targets[self->count], target, sizeof(target));
    struct http_call *call = &self->calls[self->count];
    *call = client_call(self->node, HTTP1_METHOD_PUT, bytes_of_str(self->targets[self->count]));
    call->body = bytes_of(self->values.data + at, row->value.len);
    self->count++;
    return err;
}

static int import_rows(const struct cli_work *work, const char *name, struct bytes text)
{
    struct err_note note = {{0}};
    json_t *replaced = json_object();
    enum err err = cli_kv_rows(text, validate_import_entry, replaced, &note);
    json_decref(replaced);
    if (err != ERR_OK) {
        return client_next(
            client_fail(&work->client, CLIENT_FAILED, "%s: %s", name, note.text),
            "fix the file: it must be in the format of flotilla kv export or consul kv export");
    }
    struct client node;
    err = client_pin(&work->client, &node, &note);
    if (err != ERR_OK) {
        return client_unanswered(&work->client, err, &note);
    }
    struct kv_import *self = mem_alloc(sizeof(*self));
    self->work = work;
    self->node = &node;
    buf_init(&self->values, BATCH_BYTES);
    /* allocate once, because the requests point into this buffer */
    err = buf_reserve(&self->values, BATCH_BYTES);
    if (err == ERR_OK) {
        err = cli_kv_rows(text, add_entry_to_batch, self, &note);
    }
    if (err == ERR_OK) {
        err = flush_batch(self, &note);
    }
    uint64_t written = self->written;
    buf_done(&self->values);
    mem_free(self);
    if (err != ERR_OK) {
        text_hide_controls((uint8_t *)note.text, strlen(note.text));
        return client_next(client_fail(&work->client, CLIENT_FAILED, "%s", note.text),
                           "%s; then repeat the whole import, which is safe",
                           err == ERR_DENIED
                               ? "provide a token with write permission (flotilla help tokens)"
                               : "check flotilla status");
    }
    (void)printf(work->options.json ? "{\"imported\": %llu}\n"
                 : written == 1     ? "%llu key imported\n"
                                    : "%llu keys imported\n",
                 (unsigned long long)written);
    return fflush(stdout) == 0 ? CLIENT_OK : CLIENT_FAILED;
}

int cli_kv_import(const struct cli_work *work)
{
    /* Accept "@FILE" as well, as `consul kv import` does. */
    const char *path = work->words.at[0] + (work->words.at[0][0] == '@' ? 1 : 0);
    struct cli_mapped_text text = {.map = NULL};
    int code = cli_mapped_text_read(work, path, &text);
    if (code == CLIENT_OK) {
        code = import_rows(work, strcmp(path, "-") == 0 ? "standard input" : path, text.text);
    }
    cli_mapped_text_done(&text);
    return code;
}
