/* Reads a JetStream stream's messages without a consumer.
 *
 * A window of pipelined requests asks for "the first message at or after this sequence", for
 * consecutive sequences. The responses contain all messages up to the highest sequence returned. A
 * message after a gap is returned several times, so the next window is twice the number of distinct
 * messages in the last one. Message sizes are known only from the responses: if a window returns
 * too much data for this client or for the server, it is abandoned and reading continues with a
 * single request. */
#include "client/client.h"
#include "json_in/json_in.h"
#include "loop/loop.h"
#include "nats_client/nats_client_priv.h"
#include "text/text.h"

enum {
    WALK_WINDOW_MAX = 256,
    /* well below the amount at which a server treats its client as a slow consumer */
    WALK_WINDOW_BYTES = 4 * 1024 * 1024,
    WALK_HELD_MAX = 4 * WALK_WINDOW_BYTES
};

struct walking {
    struct nats_client *nats_client;
    struct nats_client_walk left;
    size_t window;
    size_t largest; /* size of the largest recent response */
    bool ended;
    json_t *answers[WALK_WINDOW_MAX]; /* parsed responses; NULL where no such message exists */
    struct buf headers;
    struct buf data;
};

static enum err walk_fetch(struct walking *self, struct err_note *note)
{
    const struct nats_client_call call = {"STREAM.MSG.GET", self->left.stream, NULL};
    const char *filter = self->left.filter != NULL ? self->left.filter : ">";
    enum err err = nats_client_begin(self->nats_client, note);
    for (size_t i = 0; i < self->window && err == ERR_OK; i++) {
        json_t *body = json_pack("{sI ss}", "seq", (json_int_t)self->left.from + (json_int_t)i,
                                 "next_by_subj", filter);
        err = nats_client_api_ahead(self->nats_client, call, body, note);
    }
    bool heard[WALK_WINDOW_MAX] = {false};
    size_t held = 0;
    for (size_t count = 0; count < self->window && err == ERR_OK;) {
        struct natsmsg_op answer;
        size_t i = 0;
        if (held > WALK_HELD_MAX) {
            nats_client_drop(self->nats_client);
            return ERR_CLOSED;
        }
        err = nats_client_hear(self->nats_client, &answer, &i, note);
        if (err == ERR_OK && !heard[i]) {
            heard[i] = true;
            count++;
            held += answer.data.len;
            self->largest = answer.data.len > self->largest ? answer.data.len : self->largest;
            err = nats_client_judge(self->nats_client, &answer, &self->answers[i], note);
            /* Only "no message found" marks the end. A deleted stream must be reported
             * as an error, so that a partial read is not mistaken for the whole stream. */
            bool is_end = err == ERR_NOT_FOUND &&
                          nats_client_cause(self->nats_client) == NATS_CLIENT_NO_MESSAGE;
            err = is_end ? ERR_OK : err;
        }
    }
    return err;
}

static enum err walk_visit(struct walking *self, const json_t *json, struct err_note *note)
{
    struct nats_client_stored message = {.sequence = client_number(json, "seq"),
                                         .subject = json_in_text(json_object_get(json, "subject"))};
    buf_clear(&self->headers);
    buf_clear(&self->data);
    if (text_parse_utc_ns(json_in_text(json_object_get(json, "time")), &message.time_ns) !=
            ERR_OK ||
        text_base64_decode(json_in_text(json_object_get(json, "hdrs")), &self->headers) != ERR_OK ||
        text_base64_decode(json_in_text(json_object_get(json, "data")), &self->data) != ERR_OK) {
        return nats_client_fail(self->nats_client, note, ERR_BAD_INPUT,
                                "message %llu cannot be read",
                                (unsigned long long)message.sequence);
    }
    message.headers = buf_bytes(&self->headers);
    message.data = buf_bytes(&self->data);
    self->left.from = message.sequence + 1;
    self->left.limit--;
    return self->left.visit(self->left.context, &message, note);
}

static enum err walk_take(struct walking *self, struct err_note *note)
{
    uint64_t limit = self->left.limit;
    enum err err = ERR_OK;
    for (size_t i = 0; i < self->window && err == ERR_OK && !self->ended; i++) {
        const json_t *message = json_object_get(self->answers[i], "message");
        uint64_t sequence = client_number(message, "seq");
        self->ended = self->answers[i] == NULL || sequence > self->left.to;
        if (!self->ended && sequence >= self->left.from) {
            err = walk_visit(self, message, note);
        } else if (!self->ended && i == 0) {
            err = nats_client_fail(self->nats_client, note, ERR_BAD_INPUT,
                                   "the server returned an unexpected message, sequence %llu",
                                   (unsigned long long)sequence);
        }
    }
    self->window = 2 * (size_t)(limit - self->left.limit);
    return err;
}

static void walk_narrow(struct walking *self)
{
    const uint64_t bounds[] = {WALK_WINDOW_MAX, self->left.limit,
                               self->left.to - self->left.from + 1,
                               WALK_WINDOW_BYTES / (self->largest + 1) + 1};
    for (size_t i = 0; i < COUNT_OF(bounds); i++) {
        self->window = bounds[i] < self->window ? (size_t)bounds[i] : self->window;
    }
    self->largest -= self->largest / 8;
}

enum err nats_client_walk(struct nats_client *c, const struct nats_client_walk *walk,
                          struct err_note *note)
{
    struct walking self = {.nats_client = c, .left = *walk, .window = 1};
    enum err err = ERR_OK;
    self.left.from = walk->from > 0 ? walk->from : 1;
    self.left.to = walk->to < INT64_MAX ? walk->to : INT64_MAX;
    buf_init(&self.headers, NATS_CLIENT_ANSWER_MAX);
    buf_init(&self.data, NATS_CLIENT_ANSWER_MAX);
    clk_ns began = loop_clock();
    while (err == ERR_OK && !self.ended && self.left.limit > 0 && self.left.from <= self.left.to) {
        walk_narrow(&self);
        size_t asked = self.window;
        err = walk_fetch(&self, note);
        if (err == ERR_OK) {
            err = walk_take(&self, note);
            began = loop_clock();
        } else if (((err == ERR_CLOSED || err == ERR_TIMEOUT) && asked > 1) ||
                   (err == ERR_NO_LEADER && nats_client_bears(c, began))) {
            self.window = 1;
            err = ERR_OK;
        }
        for (size_t i = 0; i < asked; i++) {
            json_decref(self.answers[i]);
            self.answers[i] = NULL;
        }
    }
    buf_done(&self.headers);
    buf_done(&self.data);
    return err;
}
