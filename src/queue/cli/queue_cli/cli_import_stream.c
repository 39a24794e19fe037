/* Copies one stream's configuration and messages for `flotilla import nats`. */
#include "cli_common/cli_dump.h"
#include "crc/crc32c.h"
#include "json_in/json_member.h"
#include "loop/loop.h"
#include "queue_cli/cli_import_nats.h"
#include "subject/subject.h"
#include "text/text.h"

#include <stdio.h>

enum {
    COPY_AHEAD = 2048,
    COPY_AHEAD_BYTES = 8 * 1024 * 1024,
    /* maximum deleted sequences whose list still fits in one response */
    GAPS_LISTED_MAX = 256 * 1024,
    DIFF_BATCH_MAX = 1024,
    /* allowance for clock skew; the node does not accept timestamps ahead of its own clock */
    CLOCKS_APART_MS = 60000,
    NUMBER_MAX = TEXT_U64_MAX + 1,
    NATS_LINE_MAX = 1024
};

#define PROGRESS_INTERVAL CLK_S(10)

struct sequence_range {
    uint64_t messages;
    uint64_t first;
    uint64_t last;
};

/* The state of one attempt to copy a stream. */
struct stream_copy {
    struct nats_import *import;
    const char *name;
    const json_t *config; /* the stream's configuration at the source */
    const json_t *wanted; /* the configuration to apply at the destination */
    bool is_unlimited;    /* max_msg_size is temporarily removed at the destination */
    bool too_few_nodes;   /* this cluster has too few nodes for a replicated copy */
    struct sequence_range source;
    struct sequence_range destination;
    uint64_t sent; /* highest sequence that is copied or in flight */
    size_t in_flight;
    size_t in_flight_bytes;
    clk_ns reported_at;
    bool is_found; /* the last message lookup found a message */
    uint32_t crc;
    char subject[NATSMSG_LINE_MAX];
};

static struct sequence_range stream_count_and_seq_range(const json_t *info)
{
    const json_t *state = json_object_get(info, "state");
    return (struct sequence_range){client_number(state, "messages"),
                                   client_number(state, "first_seq"),
                                   client_number(state, "last_seq")};
}

static uint64_t count_sequence_gaps(struct sequence_range range)
{
    return range.messages == 0 ? 0 : range.last - range.first + 1 - range.messages;
}

static bool source_config_flag(const struct stream_copy *self, const char *key)
{
    return json_member_is_true(self->config, key);
}

static enum err call_destination_api(const struct stream_copy *self, const char *verb, json_t *body,
                                     json_t **ret_json, struct err_note *note)
{
    return nats_client_call_api(self->import->destination,
                                (struct nats_client_api_subject){verb, self->name, NULL}, body,
                                ret_json, note);
}

/* Waits for the responses to all in-flight requests and adds the successes to `*done`. Returns the
 * error of the earliest rejected request, because it causes the later rejections. */
static enum err await_pending_responses(struct stream_copy *self, size_t *done,
                                        struct err_note *note)
{
    size_t count = self->in_flight;
    size_t earliest = count;
    enum err rejection = ERR_OK;
    self->in_flight = 0;
    self->in_flight_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        struct natsmsg_op response;
        struct err_note why;
        size_t number = 0;
        TRY(nats_client_next_response(self->import->destination, &response, &number, note));
        enum err err = nats_client_parse_response(self->import->destination, &response, NULL, &why);
        *done += err == ERR_OK;
        if (err != ERR_OK && number < earliest) {
            earliest = number;
            rejection = err_note_set(note, err, "%s", why.text);
        }
    }
    return rejection;
}

/* ---- the configuration ----------------------------------------------------------------------- */

void nats_import_report_skipped(struct nats_import *self, const char *kind, const char *name,
                                bool is_loss, const char *why)
{
    char what[NATS_LINE_MAX];
    (void)snprintf(what, sizeof(what), "%s %s", kind, name);
    if (json_object_get(self->reported, what) == NULL) {
        (void)json_object_set_new(self->reported, what, json_true());
        cli_import_report_skipped(&self->import, bytes_of_str(what), bytes_of_str(why));
        self->import.round.skipped--;
    }
    self->import.round.skipped += is_loss;
}

json_t *nats_import_clone_config_json(const json_t *info)
{
    json_t *config = json_deep_copy(json_object_get(info, "config"));
    json_t *metadata = json_object_get(config, "metadata");
    void *at = json_object_iter(metadata);
    while (at != NULL) {
        const char *key = json_object_iter_key(at);
        at = json_object_iter_next(metadata, at);
        if (strncmp(key, "_nats.", strlen("_nats.")) == 0) {
            (void)json_object_del(metadata, key);
        }
    }
    if (json_object_size(metadata) == 0) {
        (void)json_object_del(config, "metadata");
    }
    return config;
}

/* Returns the configuration for the copy: the source's, without unsupported settings. "sealed" is
 * also removed, because a stream is sealed only after its messages are copied. */
static json_t *build_destination_config(const struct stream_copy *self, const json_t *source)
{
    static const char *const WITHOUT[][2] = {
        {"placement", "Flotilla places streams automatically"},
        {"sources", "sources are not imported; messages already sourced are copied, but no new "
                    "ones will arrive"}};
    json_t *config = nats_import_clone_config_json(source);
    for (size_t i = 0; i < COUNT_OF(WITHOUT); i++) {
        if (json_object_del(config, WITHOUT[i][0]) == 0) {
            char kind[32];
            (void)snprintf(kind, sizeof(kind), "%s of stream", WITHOUT[i][0]);
            nats_import_report_skipped(self->import, kind, self->name, i > 0, WITHOUT[i][1]);
        }
    }
    (void)json_object_del(config, "sealed");
    return config;
}

static enum err configure_destination(struct stream_copy *self, const char *verb,
                                      const json_t *wanted, bool seal, struct err_note *note)
{
    json_t *config = json_deep_copy(wanted);
    (void)json_object_set_new(config, "sealed", json_boolean(seal));
    /* A single server accepts an update to replicas that it cannot have. */
    enum err err = self->too_few_nodes && client_number(config, "num_replicas") > 1
                       ? ERR_MISMATCH
                       : call_destination_api(self, verb, json_incref(config), NULL, note);
    if (err == ERR_MISMATCH) {
        self->too_few_nodes = true;
        nats_import_report_skipped(self->import, "num_replicas of stream", self->name, false,
                                   "this cluster has too few nodes; num_replicas was set to 1");
        (void)json_object_set_new(config, "num_replicas", json_integer(1));
        err = call_destination_api(self, verb, json_incref(config), NULL, note);
    }
    json_decref(config);
    return err;
}

/* ---- checking that the destination stream is a copy of the source ---------------------------- */

static enum err record_checksum_and_subject(void *context,
                                            const struct nats_client_stream_msg *message,
                                            struct err_note *note)
{
    struct stream_copy *self = context;
    self->is_found = true;
    self->crc = crc32c(0, message->subject.data, message->subject.len);
    self->crc = crc32c(self->crc, message->headers.data, message->headers.len);
    self->crc = crc32c(self->crc, message->data.data, message->data.len);
    return bytes_to_cstr(message->subject, self->subject, sizeof(self->subject)) == ERR_OK
               ? ERR_OK
               : err_note_set(note, ERR_TOO_LARGE, "a subject is too long: the limit is %zu bytes",
                              sizeof(self->subject) - 1);
}

static enum err fetch_message_checksum(struct stream_copy *self, struct nats_client *nats_client,
                                       uint64_t sequence, const char *filter, struct err_note *note)
{
    const struct nats_client_stream_scan_options scan = {.stream = self->name,
                                                         .filter = filter,
                                                         .from = sequence,
                                                         .to = sequence,
                                                         .limit = 1,
                                                         .visit = record_checksum_and_subject,
                                                         .context = self};
    self->is_found = false;
    return nats_client_scan_stream(nats_client, &scan, note);
}

static uint64_t json_time_ms(const json_t *object, const char *key)
{
    uint64_t ms = 0;
    return text_parse_utc(json_member_text(object, key), &ms) == ERR_OK ? ms : 0;
}

/* Raises the last sequence of the destination stream to `last`. The node rejects this if a client
 * has published to the stream. */
static enum err advance_destination_seq(const struct stream_copy *self, uint64_t last,
                                        struct err_note *note)
{
    char number[NUMBER_MAX];
    (void)snprintf(number, sizeof(number), "%llu", (unsigned long long)last);
    return nats_client_call_api(self->import->destination,
                                (struct nats_client_api_subject){"STREAM.SKIP", self->name, number},
                                NULL, NULL, note);
}

/* True if the source stream was created after the copy's first message and has no sequence in
 * common with the copy. A message that is older than the copy still carries the source's timestamp,
 * so clock skew cannot cause a false result. */
static bool copy_predates_source(const struct stream_copy *self, const json_t *source,
                                 const json_t *dest)
{
    uint64_t copied_ms = json_time_ms(dest, "created");
    return self->destination.messages > 0 && self->source.first > self->destination.last &&
           json_time_ms(json_object_get(dest, "state"), "first_ts") < copied_ms &&
           copied_ms < json_time_ms(source, "created");
}

/* Fails with ERR_EXISTS if the destination stream is not a copy of the source stream. If the source
 * stream was recreated or belongs to another server, the same sequence numbers refer to different
 * messages. This is detected from the destination's last message: it is past the end of the source
 * stream, or older than that stream and all its messages, or different from the source's message
 * with the same sequence. */
static enum err verify_is_copy_of_source(struct stream_copy *self, const json_t *source,
                                         const json_t *dest, struct err_note *note)
{
    uint64_t last_ms = json_time_ms(json_object_get(dest, "state"), "last_ts") + CLOCKS_APART_MS;
    bool is_older = self->destination.messages > 0 && last_ms < json_time_ms(source, "created") &&
                    last_ms < json_time_ms(json_object_get(source, "state"), "first_ts");
    bool is_other = self->destination.last > self->source.last || is_older ||
                    copy_predates_source(self, source, dest);
    enum err err = advance_destination_seq(self, self->destination.last, note);
    self->is_found = false;
    if (err == ERR_OK && !is_other && self->destination.messages > 0) {
        err =
            fetch_message_checksum(self, self->import->source, self->destination.last, NULL, note);
    }
    if (err == ERR_OK && self->is_found) {
        uint32_t source_crc = self->crc;
        err = fetch_message_checksum(self, self->import->destination, self->destination.last, NULL,
                                     note);
        is_other = self->is_found && self->crc != source_crc;
    }
    if (err != ERR_OK || !is_other) {
        return err;
    }
    return err_note_set(note, ERR_EXISTS,
                        "a stream of this name with different messages exists in this "
                        "cluster; delete it and import again");
}

/* Fails with ERR_EXISTS if, during this run, the source stream's creation time has changed or its
 * sequences have gone back. The failure is remembered until the copy is deleted: a source that lost
 * its data may refill the stream past the copy's last sequence, and would then look as if it had
 * deleted the copied messages. */
static enum err check_source_not_recreated(const struct stream_copy *self, const json_t *source,
                                           bool has_copy, struct err_note *note)
{
    json_t *sources = self->import->sources;
    const json_t *known = has_copy ? json_object_get(sources, self->name) : NULL;
    json_int_t created_ms = (json_int_t)json_time_ms(source, "created");
    bool is_same =
        known == NULL || (json_is_integer(known) && self->source.last >= self->destination.last &&
                          json_integer_value(known) == created_ms);
    (void)json_object_set_new(sources, self->name,
                              is_same ? json_integer(created_ms) : json_false());
    return is_same ? ERR_OK
                   : err_note_set(note, ERR_EXISTS,
                                  "it was recreated or lost messages at the source, or a client "
                                  "published to the copy; delete the copy and import again");
}

/* ---- copying new messages -------------------------------------------------------------------- */

/* Checks that the message's subject is valid and was read intact. In JSON, each byte that is not
 * UTF-8 is replaced by U+FFFD. Only the source can tell whether a subject really contains that
 * character: if so, a lookup by this subject finds the message. */
static enum err validate_message_subject(struct stream_copy *self,
                                         const struct nats_client_stream_msg *message,
                                         struct err_note *note)
{
    static const char REPLACED[] = "\xef\xbf\xbd";
    char filter[NATSMSG_LINE_MAX];
    if (!subject_is_filter(message->subject)) {
        return err_note_set(note, ERR_TOO_LARGE, "its subject is invalid");
    }
    if (memmem(message->subject.data, message->subject.len, REPLACED, strlen(REPLACED)) == NULL) {
        return ERR_OK;
    }
    if (bytes_to_cstr(message->subject, filter, sizeof(filter)) != ERR_OK) {
        return err_note_set(note, ERR_TOO_LARGE, "its subject is too long: the limit is %zu bytes",
                            sizeof(filter) - 1);
    }
    TRY(fetch_message_checksum(self, self->import->source, message->sequence, filter, note));
    if (self->is_found) {
        return ERR_OK;
    }
    return err_note_set(note, ERR_TOO_LARGE,
                        "its subject is not valid UTF-8 and cannot be read; delete the "
                        "message at the source");
}

static void print_copy_progress(struct stream_copy *self)
{
    char shown[CLI_SHOWN_MAX];
    if (loop_clock() > self->reported_at + PROGRESS_INTERVAL) {
        self->reported_at = loop_clock();
        (void)client_fail(&self->import->import.work.client, CLIENT_OK,
                          "%s: at sequence %llu of %llu",
                          cli_dump_shown(bytes_of_str(self->name), shown),
                          (unsigned long long)self->sent, (unsigned long long)self->source.last);
    }
}

/* Removes max_msg_size at the destination if a message of `size` bytes exceeds it. Such messages
 * exist because a stream keeps them when its limit is lowered. copy_stream, or the next attempt,
 * restores the limit. */
static enum err lift_message_size_limit(struct stream_copy *self, size_t size,
                                        struct err_note *note)
{
    uint64_t limit = client_number(self->config, "max_msg_size");
    if (self->is_unlimited || limit == 0 || size <= limit) {
        return ERR_OK;
    }
    json_t *unlimited = json_deep_copy(self->wanted);
    (void)json_object_del(unlimited, "max_msg_size");
    (void)json_object_del(self->import->configs, self->name);
    self->is_unlimited = true;
    enum err err = await_pending_responses(self, &self->import->import.round.copied, note);
    if (err == ERR_OK) {
        err = configure_destination(self, "STREAM.UPDATE", unlimited, false, note);
    }
    json_decref(unlimited);
    return err;
}

static enum err copy_message(void *context, const struct nats_client_stream_msg *message,
                             struct err_note *note)
{
    struct stream_copy *self = context;
    char subject[2 * NATSMSG_LINE_MAX];
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.COPY.%s.%llu.%llu.%llu.%.*s",
                   self->name, (unsigned long long)self->sent,
                   (unsigned long long)message->sequence, (unsigned long long)message->time_ns,
                   BYTES_PRINT(message->subject));
    const struct natsmsg_op op = {
        .subject = bytes_of_str(subject), .headers = message->headers, .data = message->data};
    enum err err = validate_message_subject(self, message, note);
    if (err == ERR_OK) {
        err = lift_message_size_limit(self, op.headers.len + op.data.len, note);
    }
    if (err == ERR_OK && self->in_flight == 0) {
        err = nats_client_ensure_connected(self->import->destination, note);
    }
    if (err == ERR_OK) {
        err = nats_client_send_request(self->import->destination, &op, note);
    }
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "cannot copy the stream starting at message %llu",
                             (unsigned long long)message->sequence);
    }
    self->sent = message->sequence;
    print_copy_progress(self);
    self->in_flight++;
    self->in_flight_bytes += op.headers.len + op.data.len;
    return self->in_flight == COPY_AHEAD || self->in_flight_bytes > COPY_AHEAD_BYTES
               ? await_pending_responses(self, &self->import->import.round.copied, note)
               : ERR_OK;
}

static enum err copy_messages(struct stream_copy *self, struct err_note *note)
{
    const struct nats_client_stream_scan_options scan = {.stream = self->name,
                                                         .from = self->destination.last + 1,
                                                         .to = self->source.last,
                                                         .limit = UINT64_MAX,
                                                         .visit = copy_message,
                                                         .context = self};
    self->reported_at = loop_clock();
    enum err err = nats_client_scan_stream(self->import->source, &scan, note);
    TRY(await_pending_responses(self, &self->import->import.round.copied, note));
    TRY(err);
    return self->sent < self->source.last ? advance_destination_seq(self, self->source.last, note)
                                          : ERR_OK;
}

/* ---- removing messages that were deleted at the source --------------------------------------- */

static enum err purge_destination(struct stream_copy *self, const char *filter, uint64_t below,
                                  struct err_note *note)
{
    json_t *response = NULL;
    json_t *body = json_pack("{ss* sI}", "filter", filter, "seq", (json_int_t)below);
    /* the filter came from JSON, so packing succeeds; otherwise everything would be purged */
    CHECK(body != NULL && below > 1);
    enum err err = call_destination_api(self, "STREAM.PURGE", body, &response, note);
    self->import->import.round.removed += client_number(response, "purged");
    json_decref(response);
    return err;
}

/* Deletes one message at the destination. If the stream denies deletes, as key-value buckets do,
 * the source must have removed the message together with the older messages of its subject, so
 * those are purged instead. */
static enum err delete_copied_message(struct stream_copy *self, uint64_t sequence,
                                      struct err_note *note)
{
    struct nats_client *destination = self->import->destination;
    if (source_config_flag(self, "deny_delete")) {
        TRY(fetch_message_checksum(self, destination, sequence, NULL, note));
        return self->is_found && subject_is_literal(bytes_of_str(self->subject))
                   ? purge_destination(self, self->subject, sequence + 1, note)
                   : ERR_OK;
    }
    if (self->in_flight == 0) {
        TRY(nats_client_ensure_connected(destination, note));
    }
    TRY(nats_client_send_api_request(
        destination, (struct nats_client_api_subject){"STREAM.MSG.DELETE", self->name, NULL},
        json_pack("{sI sb}", "seq", (json_int_t)sequence, "no_erase", 1), note));
    self->in_flight++;
    return self->in_flight == COPY_AHEAD
               ? await_pending_responses(self, &self->import->import.round.removed, note)
               : ERR_OK;
}

static enum err fetch_deleted_sequences(const struct stream_copy *self,
                                        struct nats_client *nats_client, json_t **ret_info,
                                        struct err_note *note)
{
    return nats_client_call_api(nats_client,
                                (struct nats_client_api_subject){"STREAM.INFO", self->name, NULL},
                                json_pack("{sb}", "deleted_details", 1), ret_info, note);
}

/* True if the ascending JSON array `list` contains `sequence`. `*at` is a cursor into the array, so
 * successive calls must pass ascending sequences. */
static bool sorted_list_contains(const json_t *list, size_t *at, uint64_t sequence)
{
    while (*at < json_array_size(list) &&
           (uint64_t)json_integer_value(json_array_get(list, *at)) < sequence) {
        ++*at;
    }
    return (uint64_t)json_integer_value(json_array_get(list, *at)) == sequence;
}

/* Deletes the copied messages that precede the source's first message or are in its list of deleted
 * sequences. Messages that reached the destination after it was verified to be a copy are not
 * deleted. */
static enum err delete_messages_gone_at_source(struct stream_copy *self, const json_t *source,
                                               const json_t *dest, struct err_note *note)
{
    const json_t *source_gaps = json_object_get(json_object_get(source, "state"), "deleted");
    const json_t *dest_gaps = json_object_get(json_object_get(dest, "state"), "deleted");
    uint64_t front = stream_count_and_seq_range(source).first;
    uint64_t first = stream_count_and_seq_range(dest).first;
    uint64_t last = stream_count_and_seq_range(dest).last < self->sent
                        ? stream_count_and_seq_range(dest).last
                        : self->sent;
    size_t at = 0;
    for (uint64_t gone = first; gone < front && gone <= last; gone++) {
        if (!sorted_list_contains(dest_gaps, &at, gone)) {
            TRY(delete_copied_message(self, gone, note));
        }
    }
    for (size_t i = 0; i < json_array_size(source_gaps); i++) {
        uint64_t gone = (uint64_t)json_integer_value(json_array_get(source_gaps, i));
        bool is_live = gone >= first && gone <= last && !sorted_list_contains(dest_gaps, &at, gone);
        if (is_live) {
            TRY(delete_copied_message(self, gone, note));
        }
    }
    return await_pending_responses(self, &self->import->import.round.removed, note);
}

/* Deletes the copied messages that the source lists as deleted. Sets `*ret_is_whole` to false if
 * that list is incomplete: nats-server may omit the gaps between its storage blocks. */
static enum err delete_seqs_listed_as_deleted(struct stream_copy *self, bool *ret_is_whole,
                                              struct err_note *note)
{
    json_t *source = NULL;
    json_t *dest = NULL;
    enum err err = fetch_deleted_sequences(self, self->import->source, &source, note);
    if (err == ERR_OK) {
        err = fetch_deleted_sequences(self, self->import->destination, &dest, note);
    }
    if (err == ERR_OK) {
        err = delete_messages_gone_at_source(self, source, dest, note);
    }
    *ret_is_whole = json_array_size(json_object_get(json_object_get(source, "state"), "deleted")) ==
                    count_sequence_gaps(stream_count_and_seq_range(source));
    json_decref(source);
    json_decref(dest);
    return err;
}

struct destination_only_sequences {
    /* ascending destination sequences; set to 0 if also at the source */
    uint64_t sequences[DIFF_BATCH_MAX];
    size_t count;
    size_t at;
};

static enum err collect_destination_seq(void *context, const struct nats_client_stream_msg *message,
                                        struct err_note *note)
{
    struct destination_only_sequences *diff = context;
    (void)note;
    diff->sequences[diff->count++] = message->sequence;
    return ERR_OK;
}

static enum err mark_seq_in_source(void *context, const struct nats_client_stream_msg *message,
                                   struct err_note *note)
{
    struct destination_only_sequences *diff = context;
    (void)note;
    for (; diff->at < diff->count && diff->sequences[diff->at] <= message->sequence; diff->at++) {
        uint64_t *sequence = &diff->sequences[diff->at];
        *sequence = *sequence == message->sequence ? 0 : *sequence;
    }
    return ERR_OK;
}

/* Deletes the copied messages that the source no longer has, by reading the messages of both sides.
 * Used when there is no usable list of deleted sequences, for example when a frequently updated key
 * leaves millions of gaps. */
static enum err delete_by_full_comparison(struct stream_copy *self, struct err_note *note)
{
    struct destination_only_sequences diff;
    struct nats_client_stream_scan_options dest_scan = {.stream = self->name,
                                                        .to = self->sent,
                                                        .limit = DIFF_BATCH_MAX,
                                                        .visit = collect_destination_seq,
                                                        .context = &diff};
    enum err err = ERR_OK;
    do {
        diff.count = diff.at = 0;
        err = nats_client_scan_stream(self->import->destination, &dest_scan, note);
        if (err != ERR_OK || diff.count == 0) {
            return err;
        }
        const struct nats_client_stream_scan_options source_scan = {
            .stream = self->name,
            .from = diff.sequences[0],
            .to = diff.sequences[diff.count - 1],
            .limit = UINT64_MAX,
            .visit = mark_seq_in_source,
            .context = &diff};
        dest_scan.from = source_scan.to + 1;
        err = nats_client_scan_stream(self->import->source, &source_scan, note);
        for (size_t i = 0; i < diff.count && err == ERR_OK; i++) {
            if (diff.sequences[i] != 0) {
                err = delete_copied_message(self, diff.sequences[i], note);
            }
        }
        if (err == ERR_OK) {
            err = await_pending_responses(self, &self->import->import.round.removed, note);
        }
    } while (err == ERR_OK);
    return err;
}

/* Deletes the copied messages that no longer exist at the source, but only if the destination has
 * more than `most` messages. */
static enum err sync_deleted_messages(struct stream_copy *self, uint64_t most,
                                      struct err_note *note)
{
    json_t *info = NULL;
    enum err err = call_destination_api(self, "STREAM.INFO", NULL, &info, note);
    struct sequence_range dest = stream_count_and_seq_range(info);
    json_decref(info);
    if (err != ERR_OK || dest.messages <= most) {
        return err;
    }
    bool by_limits = strcmp(client_text(self->config, "retention"), "limits") == 0;
    if (source_config_flag(self, "deny_delete") &&
        (!by_limits || source_config_flag(self, "deny_purge"))) {
        nats_import_report_skipped(self->import, "the removal of messages from stream", self->name,
                                   !by_limits,
                                   "the stream's configuration forbids removing messages");
        return ERR_OK;
    }
    bool is_sparse = count_sequence_gaps(dest) > GAPS_LISTED_MAX ||
                     count_sequence_gaps(self->source) > GAPS_LISTED_MAX;
    TRY(advance_destination_seq(self, self->destination.last, note));
    const struct cli_import_round *round = &self->import->import.round;
    size_t before = round->removed;
    bool is_done = false;
    if (!is_sparse) {
        TRY(delete_seqs_listed_as_deleted(self, &is_done, note));
    }
    is_done = is_done || dest.messages <= most + (round->removed - before);
    return is_done ? ERR_OK : delete_by_full_comparison(self, note);
}

/* ---- copying the whole stream ---------------------------------------------------------------- */

/* True if copying new messages could make a stream limit evict a valid message at the destination,
 * because messages already deleted at the source still count toward the limit there. A per-subject
 * limit is safe if deletes are denied, since both sides then drop a subject's oldest messages
 * first. */
static bool copy_may_evict_messages(const struct stream_copy *self)
{
    const json_t *config = self->config;
    bool drops = strcmp(client_text(config, "discard"), "new") != 0 &&
                 (client_number(config, "max_msgs") > 0 || client_number(config, "max_bytes") > 0);
    bool replaces = client_number(config, "max_msgs_per_subject") > 0 &&
                    !source_config_flag(self, "deny_delete");
    return (drops || replaces) && self->destination.messages > 0 &&
           self->destination.last < self->source.last && count_sequence_gaps(self->source) > 0;
}

static enum err sync_stream_messages(struct stream_copy *self, struct err_note *note)
{
    uint64_t below = self->source.first <= self->destination.last ? self->source.first
                                                                  : self->destination.last + 1;
    enum err err = ERR_OK;
    if (self->destination.messages > 0 && self->destination.first < below && below > 1 &&
        !source_config_flag(self, "deny_purge")) {
        err = purge_destination(self, NULL, below, note);
    }
    self->sent = self->destination.last;
    if (err == ERR_OK && copy_may_evict_messages(self)) {
        err = sync_deleted_messages(self, 0, note);
    }
    if (err == ERR_OK) {
        err = copy_messages(self, note);
    }
    if (err == ERR_CONFLICT) {
        /* The destination may be full of messages that were deleted at the source. Remove them, so
         * that the next attempt has space. */
        struct err_note ignored;
        enum err compared = sync_deleted_messages(self, 0, &ignored);
        return compared == ERR_OK ? err : err_note_set(note, compared, "%s", ignored.text);
    }
    if (err == ERR_OK && self->destination.messages > 0) {
        return sync_deleted_messages(self, self->source.messages, note);
    }
    return err;
}

static enum err copy_stream(struct stream_copy *self, const json_t *source, const json_t *dest,
                            json_t *wanted, struct err_note *note)
{
    json_t *configs = self->import->configs;
    bool is_set = dest != NULL && json_equal(json_object_get(configs, self->name), wanted);
    bool is_level = self->destination.last == self->source.last &&
                    self->destination.messages <= self->source.messages;
    bool seal = source_config_flag(self, "sealed");
    if (json_member_is_true(json_object_get(dest, "config"), "sealed")) {
        return is_level ? ERR_OK
                        : err_note_set(note, ERR_EXISTS,
                                       "the copy in this cluster is sealed and differs from the "
                                       "source; delete the copy and import again");
    }
    if (is_set && is_level && !seal) {
        return ERR_OK;
    }
    if (dest != NULL) {
        TRY(verify_is_copy_of_source(self, source, dest, note));
    }
    if (!is_set) {
        TRY(configure_destination(self, dest == NULL ? "STREAM.CREATE" : "STREAM.UPDATE", wanted,
                                  false, note));
    }
    if (dest == NULL) {
        uint64_t first = client_number(wanted, "first_seq");
        self->destination.last = first > 0 ? first - 1 : 0;
        self->import->import.round.copied++;
    }
    (void)json_object_set(configs, self->name, wanted);
    enum err err = sync_stream_messages(self, note);
    if (self->is_unlimited) {
        struct err_note why;
        enum err limited = configure_destination(self, "STREAM.UPDATE", wanted, false, &why);
        if (limited != ERR_OK) {
            return err_note_set(note, limited, "cannot restore max_msg_size: %s", why.text);
        }
        (void)json_object_set(configs, self->name, wanted);
    }
    if (err == ERR_OK && seal) {
        return configure_destination(self, "STREAM.UPDATE", wanted, true, note);
    }
    return err;
}

enum err nats_import_stream(struct nats_import *import, const json_t *source, const json_t *dest,
                            struct err_note *note)
{
    const json_t *config = json_object_get(source, "config");
    struct stream_copy self = {.import = import,
                               .too_few_nodes =
                                   dest != NULL && json_object_get(dest, "cluster") == NULL,
                               .name = client_text(config, "name"),
                               .config = config,
                               .source = stream_count_and_seq_range(source),
                               .destination = stream_count_and_seq_range(dest)};
    if (json_is_object(json_object_get(config, "mirror"))) {
        return err_note_set(note, ERR_EXISTS, "mirrors are not imported; create the mirror again");
    }
    json_t *wanted = build_destination_config(&self, source);
    self.wanted = wanted;
    enum err err = check_source_not_recreated(&self, source, dest != NULL, note);
    if (err == ERR_OK) {
        err = copy_stream(&self, source, dest, wanted, note);
    }
    json_decref(wanted);
    return err;
}

/* Returns a lower bound on the number of source messages that are missing from the copy. Any
 * message now at the source, up to the copy's last sequence, also existed when that range was
 * copied. However, the oldest messages may have expired (max_age) at the destination first. */
static uint64_t count_missing_messages(const json_t *info, struct sequence_range dest)
{
    struct sequence_range source = stream_count_and_seq_range(info);
    uint64_t age_ms = client_number(json_object_get(info, "config"), "max_age") / CLK_MS(1);
    uint64_t oldest_ms = json_time_ms(json_object_get(info, "state"), "first_ts");
    uint64_t explained = dest.messages + (source.last > dest.last ? source.last - dest.last : 0);
    if (age_ms > 0 && oldest_ms + age_ms < loop_wall_clock() + CLOCKS_APART_MS &&
        dest.first > source.first) {
        explained += dest.first - source.first;
    }
    return source.messages > explained ? source.messages - explained : 0;
}

enum err nats_import_verify_count(struct nats_import *import, const json_t *source,
                                  struct err_note *note)
{
    const char *name = client_text(json_object_get(source, "config"), "name");
    const struct nats_client_api_subject call = {"STREAM.INFO", name, NULL};
    json_t *info = NULL;
    enum err err = nats_client_call_api(import->destination, call, NULL, &info, note);
    struct sequence_range dest = stream_count_and_seq_range(info);
    json_decref(info);
    if (err != ERR_OK || count_missing_messages(source, dest) == 0) {
        return err;
    }
    TRY(nats_client_call_api(import->source, call, NULL, &info, note));
    unsigned long long missing = count_missing_messages(info, dest);
    bool has_subject_limit =
        client_number(json_object_get(info, "config"), "max_msgs_per_subject") > 0;
    json_decref(info);
    if (missing > 0) {
        char why[CLI_SHOWN_MAX];
        (void)snprintf(why, sizeof(why),
                       "%llu of its messages were removed from the copy by a limit or a request, "
                       "or it was recreated at the source: %sdelete the copy and import again",
                       missing,
                       has_subject_limit ? "raise max_msgs_per_subject at the source, " : "");
        nats_import_report_skipped(import, "part of stream", name, true, why);
    }
    return ERR_OK;
}
