/* Reads a JetStream stream's messages without a consumer.
 *
 * A window of pipelined requests asks for "the first message at or after this sequence", for
 * consecutive sequences. The responses contain all messages up to the highest sequence returned. A
 * message after a gap is returned several times, so the next window is twice the number of distinct
 * messages in the last one. Message sizes are known only from the responses: if a window returns
 * too much data for this client or for the server, it is abandoned and reading continues with a
 * single request. */
#include "client/client.h"
#include "json_in/json_member.h"
#include "loop/loop.h"
#include "nats_client/nats_client_priv.h"
#include "text/text.h"

enum {
    SCAN_WINDOW_MAX = 256,
    /* well below the amount at which a server treats its client as a slow consumer */
    SCAN_WINDOW_BYTES = 4 * 1024 * 1024,
    SCAN_HELD_MAX = 4 * SCAN_WINDOW_BYTES
};

struct scan_state {
    struct nats_client *nats_client;
    struct nats_client_stream_scan_options remaining;
    size_t window;
    size_t largest; /* size of the largest recent response */
    bool ended;
    json_t *responses[SCAN_WINDOW_MAX]; /* parsed responses; NULL where no such message exists */
    struct buf headers;
    struct buf data;
};

static enum err fetch_message_window(struct scan_state *self, struct err_note *note)
{
    const struct nats_client_api_subject call = {"STREAM.MSG.GET", self->remaining.stream, NULL};
    const char *filter = self->remaining.filter != NULL ? self->remaining.filter : ">";
    enum err err = nats_client_ensure_connected(self->nats_client, note);
    for (size_t i = 0; i < self->window && err == ERR_OK; i++) {
        json_t *body = json_pack("{sI ss}", "seq", (json_int_t)self->remaining.from + (json_int_t)i,
                                 "next_by_subj", filter);
        err = nats_client_send_api_request(self->nats_client, call, body, note);
    }
    bool received[SCAN_WINDOW_MAX] = {false};
    size_t held = 0;
    for (size_t count = 0; count < self->window && err == ERR_OK;) {
        struct natsmsg_op response;
        size_t i = 0;
        if (held > SCAN_HELD_MAX) {
            nats_client_disconnect(self->nats_client);
            return ERR_CLOSED;
        }
        err = nats_client_next_response(self->nats_client, &response, &i, note);
        if (err == ERR_OK && !received[i]) {
            received[i] = true;
            count++;
            held += response.data.len;
            self->largest = response.data.len > self->largest ? response.data.len : self->largest;
            err =
                nats_client_parse_response(self->nats_client, &response, &self->responses[i], note);
            /* Only "no message found" marks the end. A deleted stream must be reported
             * as an error, so that a partial read is not mistaken for the whole stream. */
            bool is_end = err == ERR_NOT_FOUND &&
                          nats_client_last_error_cause(self->nats_client) == NATS_CLIENT_NO_MESSAGE;
            err = is_end ? ERR_OK : err;
        }
    }
    return err;
}

static enum err decode_and_visit_message(struct scan_state *self, const json_t *json,
                                         struct err_note *note)
{
    struct nats_client_stream_msg message = {.sequence = client_number(json, "seq"),
                                             .subject = json_member_text(json, "subject")};
    buf_clear(&self->headers);
    buf_clear(&self->data);
    if (text_parse_utc_ns(json_member_text(json, "time"), &message.time_ns) != ERR_OK ||
        text_base64_decode(json_member_text(json, "hdrs"), &self->headers) != ERR_OK ||
        text_base64_decode(json_member_text(json, "data"), &self->data) != ERR_OK) {
        return nats_client_format_error(self->nats_client, note, ERR_BAD_INPUT,
                                        "message %llu cannot be read",
                                        (unsigned long long)message.sequence);
    }
    message.headers = buf_bytes(&self->headers);
    message.data = buf_bytes(&self->data);
    self->remaining.from = message.sequence + 1;
    self->remaining.limit--;
    return self->remaining.visit(self->remaining.context, &message, note);
}

static enum err visit_fetched_window(struct scan_state *self, struct err_note *note)
{
    uint64_t limit = self->remaining.limit;
    enum err err = ERR_OK;
    for (size_t i = 0; i < self->window && err == ERR_OK && !self->ended; i++) {
        const json_t *message = json_object_get(self->responses[i], "message");
        uint64_t sequence = client_number(message, "seq");
        self->ended = self->responses[i] == NULL || sequence > self->remaining.to;
        if (!self->ended && sequence >= self->remaining.from) {
            err = decode_and_visit_message(self, message, note);
        } else if (!self->ended && i == 0) {
            err =
                nats_client_format_error(self->nats_client, note, ERR_BAD_INPUT,
                                         "the server returned an unexpected message, sequence %llu",
                                         (unsigned long long)sequence);
        }
    }
    self->window = 2 * (size_t)(limit - self->remaining.limit);
    return err;
}

static void limit_window_size(struct scan_state *self)
{
    const uint64_t bounds[] = {SCAN_WINDOW_MAX, self->remaining.limit,
                               self->remaining.to - self->remaining.from + 1,
                               SCAN_WINDOW_BYTES / (self->largest + 1) + 1};
    for (size_t i = 0; i < COUNT_OF(bounds); i++) {
        self->window = bounds[i] < self->window ? (size_t)bounds[i] : self->window;
    }
    self->largest -= self->largest / 8;
}

enum err nats_client_scan_stream(struct nats_client *c,
                                 const struct nats_client_stream_scan_options *scan,
                                 struct err_note *note)
{
    struct scan_state self = {.nats_client = c, .remaining = *scan, .window = 1};
    enum err err = ERR_OK;
    self.remaining.from = scan->from > 0 ? scan->from : 1;
    self.remaining.to = scan->to < INT64_MAX ? scan->to : INT64_MAX;
    buf_init(&self.headers, NATS_CLIENT_RESPONSE_MAX);
    buf_init(&self.data, NATS_CLIENT_RESPONSE_MAX);
    clk_ns began = loop_clock();
    while (err == ERR_OK && !self.ended && self.remaining.limit > 0 &&
           self.remaining.from <= self.remaining.to) {
        limit_window_size(&self);
        size_t requested = self.window;
        err = fetch_message_window(&self, note);
        if (err == ERR_OK) {
            err = visit_fetched_window(&self, note);
            began = loop_clock();
        } else if (((err == ERR_CLOSED || err == ERR_TIMEOUT) && requested > 1) ||
                   (err == ERR_NO_LEADER && nats_client_fail_over_and_pause(c, began))) {
            self.window = 1;
            err = ERR_OK;
        }
        for (size_t i = 0; i < requested; i++) {
            json_decref(self.responses[i]);
            self.responses[i] = NULL;
        }
    }
    buf_done(&self.headers);
    buf_done(&self.data);
    return err;
}
