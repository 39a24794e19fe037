/* Implements `flotilla import nats`: iterates over all streams in each round and copies their
 * consumers (see cli_import_nats.h). Key-value buckets and object stores are copied as ordinary
 * streams. */
#include "queue_cli/cli_import_nats.h"

#include "cli_common/cli_dump.h"
#include "json_in/json_in.h"
#include "stream/stream.h"
#include "subject/subject.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    NATS_PAUSE_MS = 1000,
    NATS_ATTEMPTS = 3, /* maximum consecutive attempts without progress */
    NATS_KEY_MAX = 2 * STREAM_NAME_MAX + 2
};

/* True if a server rejected only the current item, which is then skipped. Any other error aborts
 * the round. */
static bool is_skippable_import_error(enum err err)
{
    return err == ERR_CONFLICT || err == ERR_EXISTS || err == ERR_NOT_FOUND ||
           err == ERR_TOO_LARGE || err == ERR_MISMATCH;
}

/* Converts an array of stream or consumer infos to an object keyed by name. The caller owns the
 * result. */
static json_t *index_infos_by_name(const json_t *list)
{
    json_t *named = json_object();
    for (size_t i = 0; i < json_array_size(list); i++) {
        json_t *one = json_array_get(list, i);
        const json_t *holder = json_object_get(one, "name") ? one : json_object_get(one, "config");
        (void)json_object_set(named, client_text(holder, "name"), one);
    }
    return named;
}

static enum err list_infos_by_name(struct nats_client *nats_client, const char *stream,
                                   json_t **ret_named, struct err_note *note)
{
    json_t *list = NULL;
    enum err err = nats_client_list_infos(nats_client, stream, &list, note);
    *ret_named = index_infos_by_name(list);
    json_decref(list);
    return err;
}

static uint64_t stream_state_number(const json_t *info, const char *key)
{
    return client_number(json_object_get(info, "state"), key);
}

/* Fetches the number of streams at the source. The login may be restricted to the requests needed
 * for copying; the count is then 0. */
static enum err count_source_streams(struct nats_import *self, uint64_t *ret_count,
                                     struct err_note *note)
{
    static const char *const COUNTS[][2] = {{"INFO", "streams"}, {"STREAM.NAMES", "total"}};
    for (; self->denied_counts < COUNT_OF(COUNTS); self->denied_counts++) {
        const struct nats_client_api_subject call = {COUNTS[self->denied_counts][0], NULL, NULL};
        json_t *info = NULL;
        enum err err = nats_client_call_api(self->source, call, NULL, &info, note);
        *ret_count = client_number(info, COUNTS[self->denied_counts][1]);
        json_decref(info);
        if (err != ERR_DENIED) {
            return err;
        }
    }
    *ret_count = 0;
    nats_import_report_skipped(self, "the count check of", "streams", false,
                               "allow the user to publish to $JS.API.INFO or $JS.API.STREAM.NAMES");
    return ERR_OK;
}

/* Fetches the source's own count of the consumers of `stream`, or of the account's streams if
 * `stream` is NULL. */
static enum err count_source_streams_or_consumers(struct nats_import *self, const char *stream,
                                                  uint64_t *ret_count, struct err_note *note)
{
    if (stream == NULL) {
        return count_source_streams(self, ret_count, note);
    }
    const struct nats_client_api_subject call = {"STREAM.INFO", stream, NULL};
    json_t *info = NULL;
    enum err err = nats_client_call_api(self->source, call, NULL, &info, note);
    *ret_count = stream_state_number(info, "consumer_count");
    json_decref(info);
    return err;
}

/* Lists the consumers of `stream` at the source, or the source's streams if `stream` is NULL.
 * Reports a list that is shorter than the source's own count. The count is fetched before and after
 * the list, because entries may be added or deleted meanwhile. The caller owns `*ret_named`, even
 * after a failure. */
static enum err list_source_streams_or_consumers(struct nats_import *self, const char *stream,
                                                 json_t **ret_named, struct err_note *note)
{
    uint64_t count = 0;
    *ret_named = NULL;
    enum err err = count_source_streams_or_consumers(self, stream, &count, note);
    for (int attempt = 0; attempt < NATS_ATTEMPTS && err == ERR_OK; attempt++) {
        json_decref(*ret_named);
        err = list_infos_by_name(self->source, stream, ret_named, note);
        if (err == ERR_OK && json_object_size(*ret_named) < count) {
            err = count_source_streams_or_consumers(self, stream, &count, note);
        }
        if (json_object_size(*ret_named) >= count) {
            return err;
        }
    }
    if (err == ERR_OK) {
        char why[CLI_SHOWN_MAX];
        (void)snprintf(why, sizeof(why),
                       "the source counts %llu %s but lists only %zu; run the import again",
                       (unsigned long long)count, stream != NULL ? "consumers" : "streams",
                       json_object_size(*ret_named));
        nats_import_report_skipped(
            self, stream != NULL ? "part of the consumer list of" : "part of the list of",
            stream != NULL ? stream : "streams", true, why);
    }
    return err;
}

/* ---- consumers ------------------------------------------------------------------------------- */

struct consumer_import {
    struct nats_import *import;
    const char *stream;
    json_t *existing; /* the consumers at the destination, keyed by name */
    bool by_interest;
    /* a consumer is active at the destination, so messages it acknowledged are not missing */
    bool is_in_use;
    size_t durable;
};

static bool consumer_has_delivered(const json_t *dest)
{
    return json_object_get(json_object_get(dest, "delivered"), "last_active") != NULL;
}

static enum err create_consumer_copy(struct consumer_import *self, const json_t *source,
                                     const char *key, struct err_note *note)
{
    struct nats_import *import = self->import;
    const char *name = client_text(source, "name");
    const json_t *dest = json_object_get(self->existing, name);
    json_t *wanted = nats_import_clone_config_json(source);
    json_t *made = NULL;
    enum err err = ERR_OK;
    (void)json_object_del(wanted, "num_replicas"); /* a consumer uses the replicas of its stream */
    /* keep the copy from expiring while no client uses it yet */
    if (import->import.work.options.follow) {
        (void)json_object_del(wanted, "inactive_threshold");
    }
    if (consumer_has_delivered(dest)) {
        self->is_in_use = true;
        err = err_note_set(note, ERR_EXISTS, "it has already delivered messages in this cluster");
    } else if (dest == NULL || !json_equal(json_object_get(import->configs, key), wanted)) {
        err = nats_client_call_api(
            import->destination,
            (struct nats_client_api_subject){"CONSUMER.DURABLE.CREATE", self->stream, name},
            json_pack("{ss sO}", "stream_name", self->stream, "config", wanted), &made, note);
    }
    if (made != NULL) {
        import->import.round.copied += dest == NULL;
        (void)json_object_set_new(self->existing, name, made);
        (void)json_object_set(import->configs, key, wanted);
    }
    json_decref(wanted);
    return err;
}

/* State of the search for a consumer's start position, that is, for a message that was certainly
 * not delivered to the consumer. The search is needed because nats-server reports an ack floor of 0
 * until the first message is acknowledged, wherever the consumer started. */
struct start_seq_search {
    struct nats_client *source;
    struct nats_client_stream_scan_options scan;
    /* the consumer's subject filters; NULL if `scan` holds its only filter */
    const json_t *filters;
    uint64_t created_ns; /* creation time of the consumer */
    uint64_t count;      /* number of visited messages that match the consumer */
    uint64_t spare;      /* how many of the first matching messages were not delivered */
    uint64_t done;
};

static bool subject_matches_consumer_filters(const struct start_seq_search *self,
                                             struct bytes subject)
{
    bool wants = json_array_size(self->filters) == 0;
    for (size_t i = 0; i < json_array_size(self->filters) && !wants; i++) {
        struct bytes filter = json_in_text(json_array_get(self->filters, i));
        wants = subject_is_filter(filter) && subject_matches(filter, subject);
    }
    return wants;
}

static enum err count_matching_message(void *context, const struct nats_client_stream_msg *message,
                                       struct err_note *note)
{
    struct start_seq_search *self = context;
    (void)note;
    if (subject_matches_consumer_filters(self, message->subject) && self->count++ < self->spare &&
        message->time_ns < self->created_ns) {
        self->done = message->sequence;
    }
    return ERR_OK;
}

/* Finds the consumer's start position from its delivery count: N deliveries can cover at most the
 * last N matching messages, so earlier messages were not delivered. */
static enum err find_start_seq_by_delivery_count(struct start_seq_search *self, uint64_t deliveries,
                                                 struct err_note *note)
{
    struct nats_client_stream_scan_options *scan = &self->scan;
    enum err err = ERR_OK;
    scan->visit = count_matching_message;
    for (uint64_t span = deliveries + 1;
         err == ERR_OK && self->count <= deliveries && scan->from != 1; span *= 2) {
        scan->from = scan->to > span ? scan->to - span + 1 : 1;
        self->count = 0;
        err = nats_client_scan_stream(self->source, scan, note);
    }
    self->spare = self->count > deliveries ? self->count - deliveries : 0;
    self->count = 0;
    TRY(err);
    return self->spare > 0 ? nats_client_scan_stream(self->source, scan, note) : ERR_OK;
}

static enum err count_if_predates_consumer(void *context, const struct nats_client_stream_msg *next,
                                           struct err_note *note)
{
    struct start_seq_search *self = context;
    (void)note;
    self->count += next->time_ns < self->created_ns;
    return ERR_OK;
}

/* Message callback that finds the start position of a consumer with the policy last_per_subject.
 * Skips each message whose subject already had a newer message when the consumer was created.
 * Returns ERR_CANCELED at the first message that had none. */
static enum err skip_superseded_message(void *context, const struct nats_client_stream_msg *message,
                                        struct err_note *note)
{
    struct start_seq_search *self = context;
    char subject[NATSMSG_LINE_MAX];
    const struct nats_client_stream_scan_options next = {.stream = self->scan.stream,
                                                         .filter = subject,
                                                         .from = message->sequence + 1,
                                                         .to = UINT64_MAX,
                                                         .limit = 1,
                                                         .visit = count_if_predates_consumer,
                                                         .context = self};
    if (!subject_matches_consumer_filters(self, message->subject)) {
        return ERR_OK;
    }
    self->count = 0;
    if (subject_is_literal(message->subject) &&
        bytes_to_cstr(message->subject, subject, sizeof(subject)) == ERR_OK) {
        TRY(nats_client_scan_stream(self->source, &next, note));
    }
    if (self->count == 0) {
        return ERR_CANCELED;
    }
    self->done = message->sequence;
    return ERR_OK;
}

static enum err find_consumer_start_seq(const struct consumer_import *self, const json_t *source,
                                        uint64_t *ret_done, struct err_note *note)
{
    const json_t *config = json_object_get(source, "config");
    const json_t *delivered = json_object_get(source, "delivered");
    const char *policy = client_text(config, "deliver_policy");
    const char *filter = client_text(config, "filter_subject");
    struct start_seq_search search = {.source = self->import->source,
                                      .scan = {.stream = self->stream,
                                               .filter = filter[0] != '\0' ? filter : NULL,
                                               .to = client_number(delivered, "stream_seq"),
                                               .limit = UINT64_MAX,
                                               .context = &search},
                                      .filters = json_object_get(config, "filter_subjects")};
    enum err err = ERR_OK;
    if (strcmp(policy, "all") == 0 ||
        text_parse_utc_ns(json_in_text(json_object_get(source, "created")), &search.created_ns) !=
            ERR_OK) {
        return ERR_OK;
    }
    if (strcmp(policy, "last_per_subject") == 0) {
        search.scan.visit = skip_superseded_message;
        err = nats_client_scan_stream(search.source, &search.scan, note);
        err = err == ERR_CANCELED ? ERR_OK : err;
    } else {
        err = find_start_seq_by_delivery_count(&search, client_number(delivered, "consumer_seq"),
                                               note);
    }
    *ret_done = err == ERR_OK ? search.done : *ret_done;
    return err;
}

/* Sets the position of the copied consumer to that of the source consumer. No server reports which
 * messages after the first unacknowledged message were acknowledged, so those messages are
 * delivered again. */
static enum err copy_consumer_position(struct consumer_import *self, const json_t *source,
                                       const char *key, struct err_note *note)
{
    const char *name = client_text(source, "name");
    const json_t *dest = json_object_get(self->existing, name);
    bool has_out = client_number(source, "num_ack_pending") > 0;
    uint64_t done =
        client_number(json_object_get(source, has_out ? "ack_floor" : "delivered"), "stream_seq");
    uint64_t count = client_number(json_object_get(source, "delivered"), "consumer_seq");
    const json_t *place = json_object_get(dest, "delivered");
    if (has_out && !self->import->import.work.options.follow) {
        const unsigned long long out = client_number(source, "num_ack_pending");
        char why[128];
        enum err found = done == 0 ? find_consumer_start_seq(self, source, &done, note) : ERR_OK;
        if (found != ERR_OK) {
            return found;
        }
        (void)snprintf(
            why, sizeof(why),
            "%llu %s not acknowledged; all messages after sequence %llu will be redelivered", out,
            out == 1 ? "is" : "are", (unsigned long long)done);
        nats_import_report_skipped(self->import, "the pending ack state of consumer", key, false,
                                   why);
    }
    if (client_number(place, "stream_seq") == done &&
        client_number(place, "consumer_seq") == count) {
        return ERR_OK;
    }
    enum err err = nats_client_call_api(
        self->import->destination,
        (struct nats_client_api_subject){"CONSUMER.PLACE", self->stream, name},
        json_pack("{sI sI}", "stream_seq", (json_int_t)done, "consumer_seq", (json_int_t)count),
        NULL, note);
    self->import->import.round.copied += err == ERR_OK && self->import->has_listed;
    return err;
}

static enum err copy_listed_consumers(struct consumer_import *self, const json_t *list,
                                      struct err_note *note)
{
    JSON_IN_FOREACH (source, list) {
        char key[NATS_KEY_MAX];
        (void)snprintf(key, sizeof(key), "%s.%s", self->stream, client_text(source, "name"));
        if (client_text(json_object_get(source, "config"), "durable_name")[0] == '\0') {
            nats_import_report_skipped(self->import, "each ephemeral consumer of", self->stream,
                                       false, "its client will recreate it");
            continue;
        }
        self->durable++;
        enum err err = create_consumer_copy(self, source, key, note);
        if (err == ERR_OK) {
            err = copy_consumer_position(self, source, key, note);
        }
        if (is_skippable_import_error(err)) {
            nats_import_report_skipped(self->import, "consumer", key, true, note->text);
        } else if (err != ERR_OK) {
            return err;
        }
    }
    return ERR_OK;
}

/* Deletes a copied consumer, but only after the source confirms that the original is not found. The
 * consumer list alone is not proof: it can miss an existing consumer, for example when a deletion
 * shifts its pages. */
static enum err delete_consumer_if_gone(struct consumer_import *self, const char *name,
                                        const char *key, struct err_note *note)
{
    struct nats_import *import = self->import;
    struct nats_client_api_subject call = {"CONSUMER.INFO", self->stream, name};
    enum err err = nats_client_call_api(import->source, call, NULL, NULL, note);
    if (err == ERR_DENIED) {
        nats_import_report_skipped(
            import, "the deletion of consumer", key, false,
            "the user may not publish to $JS.API.CONSUMER.INFO to confirm it; delete "
            "the copy manually");
        (void)json_object_del(import->configs, key);
        return ERR_OK;
    }
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    uint64_t unused = 0;
    /* fails if the whole stream is missing at the source */
    TRY(count_source_streams_or_consumers(import, self->stream, &unused, note));
    call.verb = "CONSUMER.DELETE";
    TRY(nats_client_call_api(import->destination, call, NULL, NULL, note));
    import->import.round.removed++;
    return ERR_OK;
}

/* Deletes the copied consumers that the source no longer lists, but only those that this run
 * created and that are not in use at the destination. */
static enum err delete_stale_consumers(struct consumer_import *self, const json_t *source,
                                       struct err_note *note)
{
    struct nats_import *import = self->import;
    enum err err = ERR_OK;
    for (void *at = json_object_iter(self->existing); at != NULL && err == ERR_OK;
         at = json_object_iter_next(self->existing, at)) {
        const char *name = json_object_iter_key(at);
        char key[NATS_KEY_MAX];
        (void)snprintf(key, sizeof(key), "%s.%s", self->stream, name);
        if (json_object_get(source, name) != NULL ||
            json_object_get(import->configs, key) == NULL ||
            consumer_has_delivered(json_object_iter_value(at))) {
            continue;
        }
        err = delete_consumer_if_gone(self, name, key, note);
    }
    return err;
}

/* Creates, updates and deletes the consumers of a copied stream to match `list`. With interest
 * retention, new consumers are created first, because changing or deleting a consumer drops the
 * messages that no consumer wants. Otherwise they are created last, because in a work queue they
 * may need subjects that another consumer must release first. */
static enum err sync_consumers(struct consumer_import *self, json_t *list, struct err_note *note)
{
    enum err err =
        list_infos_by_name(self->import->destination, self->stream, &self->existing, note);
    json_t *fresh = json_array();
    json_t *known = json_array();
    for (void *at = json_object_iter(list); at != NULL; at = json_object_iter_next(list, at)) {
        json_t *one = json_object_iter_value(at);
        bool is_known = json_object_get(self->existing, client_text(one, "name")) != NULL;
        (void)json_array_append(is_known ? known : fresh, one);
    }
    if (err == ERR_OK && self->by_interest) {
        err = copy_listed_consumers(self, fresh, note);
    }
    if (err == ERR_OK) {
        err = delete_stale_consumers(self, list, note);
    }
    if (err == ERR_OK) {
        err = copy_listed_consumers(self, known, note);
    }
    if (err == ERR_OK && !self->by_interest) {
        err = copy_listed_consumers(self, fresh, note);
    }
    json_decref(fresh);
    json_decref(known);
    json_decref(self->existing);
    return err;
}

/* ---- streams --------------------------------------------------------------------------------- */

static void print_stream_summary(const struct nats_import *self, const json_t *source,
                                 size_t durable)
{
    char shown[CLI_SHOWN_MAX];
    const char *name = client_text(json_object_get(source, "config"), "name");
    if (!self->has_listed && !self->import.work.options.json) {
        const unsigned long long messages = stream_state_number(source, "messages");
        (void)printf("%s: %llu message%s, up to sequence %llu; %zu consumer%s\n",
                     cli_dump_shown(bytes_of_str(name), shown), messages, messages == 1 ? "" : "s",
                     (unsigned long long)stream_state_number(source, "last_seq"), durable,
                     durable == 1 ? "" : "s");
        (void)fflush(stdout);
    }
}

/* Makes one attempt to copy a stream and its consumers. `source` and `dest` are the stream info
 * from the source's and the destination's lists; if `source` is NULL, both are fetched. Consumers
 * are read before the stream, so that no consumer is positioned past the last copied message. */
static enum err try_import_stream(struct nats_import *self, const char *name, json_t *source,
                                  json_t *dest, struct err_note *note)
{
    const struct nats_client_api_subject info = {"STREAM.INFO", name, NULL};
    struct consumer_import consumers = {.import = self, .stream = name};
    json_t *list = NULL;
    bool is_again = source == NULL;
    bool has_any = is_again || stream_state_number(source, "consumer_count") +
                                       stream_state_number(dest, "consumer_count") >
                                   0;
    enum err err = has_any ? list_source_streams_or_consumers(self, name, &list, note) : ERR_OK;
    /* for example, a watcher's consumer is on a server that is down; the messages can still be
     * copied */
    if (err == ERR_NO_LEADER) {
        nats_import_report_skipped(self, "each consumer of", name, true, note->text);
        json_decref(list);
        list = NULL;
        err = ERR_OK;
    }
    source = has_any ? NULL : json_incref(source);
    dest = is_again ? NULL : json_incref(dest);
    if (err == ERR_OK && source == NULL) {
        err = nats_client_call_api(self->source, info, NULL, &source, note);
    }
    if (err == ERR_OK && is_again) {
        err = nats_client_call_api(self->destination, info, NULL, &dest, note);
        err = err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    const struct cli_import_round before = self->import.round;
    if (err == ERR_OK) {
        err = nats_import_stream(self, source, dest, note);
    }
    consumers.by_interest =
        strcmp(client_text(json_object_get(source, "config"), "retention"), "interest") == 0;
    if (err == ERR_OK && list != NULL) {
        err = sync_consumers(&consumers, list, note);
    }
    bool is_unchanged =
        self->import.round.copied == before.copied &&
        self->import.round.removed == before.removed &&
        stream_state_number(dest, "messages") == stream_state_number(source, "messages");
    if (err == ERR_OK && !is_unchanged && !consumers.is_in_use) {
        err = nats_import_verify_count(self, source, note);
    }
    if (err == ERR_OK) {
        self->import.round.found += 1 + stream_state_number(source, "messages") + consumers.durable;
        print_stream_summary(self, source, consumers.durable);
    }
    json_decref(list);
    json_decref(source);
    json_decref(dest);
    return err;
}

/* Copies one stream, with retries. An attempt can fail because either side loses its leader, or
 * because a message disappears between its lookup and its removal. */
static enum err import_stream_with_retry(struct nats_import *self, const char *name, json_t *source,
                                         json_t *dest, struct err_note *note)
{
    const struct cli_import_round *round = &self->import.round;
    enum err err = try_import_stream(self, name, source, dest, note);
    for (int idle = 1; idle < NATS_ATTEMPTS &&
                       (err_retryable(err) || err == ERR_CONFLICT || err == ERR_NOT_FOUND);) {
        size_t before = round->copied + round->removed;
        err = try_import_stream(self, name, NULL, NULL, note);
        idle = round->copied + round->removed > before ? 1 : idle + 1;
    }
    if (is_skippable_import_error(err)) {
        nats_import_report_skipped(self, "stream", name, true, note->text);
        return ERR_OK;
    }
    return err;
}

/* Fetches the info of the streams to import, keyed by name. Streams selected with --stream are
 * requested individually, because a list request fails if any stream is unavailable. */
static enum err list_selected_streams(struct nats_import *self, struct nats_client *nats_client,
                                      json_t **ret_named, struct err_note *note)
{
    const struct flag_texts *chosen = &queue_cli_get_options(&self->import.work)->streams;
    if (chosen->count == 0) {
        return nats_client == self->source
                   ? list_source_streams_or_consumers(self, NULL, ret_named, note)
                   : list_infos_by_name(nats_client, NULL, ret_named, note);
    }
    enum err err = ERR_OK;
    *ret_named = json_object();
    for (size_t i = 0; i < chosen->count && err == ERR_OK; i++) {
        const struct nats_client_api_subject call = {"STREAM.INFO", chosen->at[i], NULL};
        json_t *info = NULL;
        if (stream_name_is_valid(bytes_of_str(call.stream))) {
            err = nats_client_call_api(nats_client, call, NULL, &info, note);
            err = err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        if (info != NULL) {
            (void)json_object_set_new(*ret_named, call.stream, info);
        }
    }
    return err;
}

/* Reports streams that are missing at the source. A copied stream is never deleted, so that
 * decommissioning the old servers cannot destroy the copy. */
static void report_missing_streams(struct nats_import *self, json_t *source, json_t *dest)
{
    const struct flag_texts *chosen = &queue_cli_get_options(&self->import.work)->streams;
    for (size_t i = 0; i < chosen->count; i++) {
        if (json_object_get(source, chosen->at[i]) == NULL) {
            nats_import_report_skipped(self, "stream", chosen->at[i], true,
                                       "it does not exist at the source");
        }
    }
    for (void *at = json_object_iter(dest); at != NULL; at = json_object_iter_next(dest, at)) {
        const char *name = json_object_iter_key(at);
        if (json_object_get(self->configs, name) != NULL && json_object_get(source, name) == NULL) {
            nats_import_report_skipped(self, "the deletion of stream", name, false,
                                       "its copy in this cluster is kept");
        }
    }
}

/* Connects to both servers and checks that they are different and that the source is version 2.9 or
 * later. Older servers respond "no message" at the first gap in the sequence numbers. */
static enum err connect_and_check_servers(struct nats_import *self, struct err_note *note)
{
    enum err err = nats_client_ensure_connected(self->source, note);
    if (err != ERR_OK) {
        return err != ERR_DENIED
                   ? err
                   : err_note_wrap(note, err,
                                   "set the source's credentials in the URL or FLOTILLA_NATS_AUTH");
    }
    const json_t *info = nats_client_server_info(self->source);
    char *rest = NULL;
    unsigned long major = strtoul(client_text(info, "version"), &rest, 10);
    if (major < 2 || (major == 2 && (*rest != '.' || strtoul(rest + 1, NULL, 10) < 9))) {
        return nats_client_format_error(
            self->source, note, ERR_BAD_INPUT,
            "the server is version %.20s; the import requires 2.9 or later",
            client_text(info, "version"));
    }
    err = nats_client_ensure_connected(self->destination, note);
    if (err == ERR_OK &&
        strcmp(client_text(info, "server_id"),
               client_text(nats_client_server_info(self->destination), "server_id")) == 0) {
        return nats_client_format_error(
            self->source, note, ERR_BAD_INPUT,
            "the source is also the destination; select a destination node with --addr");
    }
    return err;
}

static enum err run_import_round(struct cli_import *import, struct err_note *note)
{
    struct nats_import *self = CONTAINER_OF(import, struct nats_import, import);
    json_t *source = NULL;
    json_t *dest = NULL;
    import->round = (struct cli_import_round){.pause_ms = NATS_PAUSE_MS};
    enum err err = connect_and_check_servers(self, note);
    if (err == ERR_OK) {
        err = list_selected_streams(self, self->source, &source, note);
    }
    if (err == ERR_OK) {
        err = list_selected_streams(self, self->destination, &dest, note);
    }
    for (void *at = json_object_iter(source); at != NULL && err == ERR_OK;
         at = json_object_iter_next(source, at)) {
        const char *name = json_object_iter_key(at);
        err = import_stream_with_retry(self, name, json_object_iter_value(at),
                                       json_object_get(dest, name), note);
    }
    if (err == ERR_OK) {
        report_missing_streams(self, source, dest);
        self->has_listed = true;
    }
    json_decref(source);
    json_decref(dest);
    /* the server did respond, so do not report it as unreachable */
    return err == ERR_UNSUPPORTED ? ERR_BAD_INPUT : err;
}

/* Reads the source's URL and credentials into `cfg`. The Flotilla token is never sent to the
 * source. */
static int parse_source_url(const struct cli_work *work, struct nats_client_cfg *cfg)
{
    const char *login = getenv("FLOTILLA_NATS_AUTH");
    struct err_note note = {{0}};
    if (login != NULL && nats_client_parse_credentials(bytes_of_str(login), cfg, &note) != ERR_OK) {
        return cli_usage(work->call, "FLOTILLA_NATS_AUTH: %s", note.text);
    }
    if (nats_client_parse_server_urls(work->words.at[0], cfg, &note) != ERR_OK) {
        return cli_usage(work->call, "URL: %s", note.text);
    }
    cfg->timeout = CLK_S(work->options.timeout_s);
    return client_read_trust(&cfg->trust, &note) == ERR_OK ? CLIENT_OK
                                                           : cli_usage(work->call, "%s", note.text);
}

int cli_import_nats(const struct cli_work *work)
{
    struct nats_import self = {.import = {.work = *work,
                                          .item_name = "objects",
                                          .json_key = "things",
                                          .run_round = run_import_round}};
    struct nats_client_cfg cfg = {.count = 0};
    CLIENT_TRY(parse_source_url(work, &cfg));
    CLIENT_TRY(cli_queue_new_client(work, &self.destination));
    self.source = nats_client_new(&cfg);
    self.configs = json_object();
    self.sources = json_object();
    self.reported = json_object();
    int code = cli_import_run(&self.import);
    json_decref(self.configs);
    json_decref(self.sources);
    json_decref(self.reported);
    nats_client_free(self.source);
    nats_client_free(self.destination);
    return code;
}
