/* Checks the permissions that a JetStream request needs in addition to publishing to its own
 * subject (see js_api.c).
 *
 * Subject rules are often written for nats-server: they allow all of $JS.API except for some denied
 * subjects. Flotilla's API extensions must not bypass such rules. So a request that names a subject
 * to store a message under needs permission to publish to that subject, and a request that sets up
 * a stream or consumer needs permission to create it. A mirror or source needs permission to get
 * the messages of its origin.
 *
 * A deployed service administers the streams in its `needs`, and must not reach other subjects
 * through them. So it can name only subjects that it may use anyway, or that the stream's name
 * implies. */
#include "jetstream_api/js_api.h"
#include "jetstream_api/js_consumer.h"
#include "jetstream_api/js_replay_import.h"
#include "jetstream_api/js_snapshot.h"
#include "jetstream_api/js_streams.h"
#include "jetstream_runtime/js_publish.h"
#include "json_in/json_member.h"
#include "subject/subject.h"

#include <stdio.h>

/* True if the client may publish to the subject that follows the first `numbers` tokens of
 * request->rest. Also true if no subject follows, because the handler rejects that request. */
static bool may_publish_trailing_subject(const struct js_request *request, size_t numbers)
{
    struct bytes subject = request->rest;
    struct bytes token;
    while (numbers > 0 && subject_next_token(&subject, &token)) {
        numbers--;
    }
    return subject.len == 0 || broker_publisher_may_publish(request->edge->broker, subject);
}

/* True if the client may create the stream or consumer that the request names. Truncation is
 * harmless, because a name that long cannot exist. */
static bool may_create_stream_or_consumer(const struct js_request *request)
{
    char subject[2 * JS_NAME_MAX + 48];
    if (request->consumer_name.len == 0) {
        (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.CREATE.%.*s",
                       BYTES_PRINT(request->stream_name));
    } else {
        (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.DURABLE.CREATE.%.*s.%.*s",
                       BYTES_PRINT(request->stream_name), BYTES_PRINT(request->consumer_name));
    }
    return broker_publisher_may_publish(request->edge->broker, bytes_of_str(subject));
}

bool js_may_publish_dead_letters(const struct js_request *request)
{
    json_t *root = js_body_parse(request->msg.data);
    const json_t *metadata = json_object_get(json_object_get(root, "config"), "metadata");
    struct bytes subject = json_member_text(metadata, "dead_letter_subject");
    bool may = subject.len == 0 || broker_publisher_may_publish(request->edge->broker, subject);
    json_decref(root);
    return may;
}

/* Also true for an invalid name, because no such configuration is accepted. */
static bool may_read_source_stream(const struct js_request *request, const json_t *origin)
{
    char subject[JS_NAME_MAX + 32];
    struct bytes name = json_member_text(origin, "name");
    if (!stream_name_is_valid(name)) {
        return true;
    }
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.MSG.GET.%.*s", BYTES_PRINT(name));
    return broker_publisher_may_publish(request->edge->broker, bytes_of_str(subject));
}

static bool may_read_mirror_and_sources(const struct js_request *request)
{
    json_t *root = js_body_parse(request->msg.data);
    const json_t *config =
        request->route->handle == js_on_stream_restore ? json_object_get(root, "config") : root;
    const json_t *sources = json_object_get(config, "sources");
    bool may = may_read_source_stream(request, json_object_get(config, "mirror"));
    for (size_t i = 0; may && i < json_array_size(sources); i++) {
        may = may_read_source_stream(request, json_array_get(sources, i));
    }
    json_decref(root);
    return may;
}

/* True for mail.> and the stream MAIL, and for the subjects of a bucket, of an object store or of
 * dead letters. */
static bool is_named_after_stream(struct bytes filter, struct bytes stream)
{
    static const struct {
        const char *first_token;
        const char *prefix; /* of the stream's name, before the second token */
        const char *suffix;
    } FORMS[] = {{"$KV", "KV_", ""}, {"$O", "OBJ_", ""}, {"$DEAD", "", "-dead"}};

    struct bytes first = BYTES_LITERAL("");
    struct bytes second = BYTES_LITERAL("");
    (void)subject_next_token(&filter, &first);
    (void)subject_next_token(&filter, &second);
    for (size_t i = 0; i < COUNT_OF(FORMS); i++) {
        if (bytes_eq_str(first, FORMS[i].first_token)) {
            char name[JS_NAME_MAX + 2];
            (void)snprintf(name, sizeof(name), "%s%.*s%s", FORMS[i].prefix, BYTES_PRINT(second),
                           FORMS[i].suffix);
            return subject_is_literal(second) && bytes_eq_str(stream, name);
        }
    }
    return bytes_eq_nocase(first, stream) && !bytes_has_prefix(first, BYTES_LITERAL("$")) &&
           !bytes_eq_str(first, "_INBOX");
}

/* Also true for an invalid filter, because no such configuration is accepted. */
static bool may_claim(const struct js_request *request, struct bytes filter)
{
    const struct js_cached_stream *stream = js_stream_by_name(request->edge, request->stream_name);
    struct bytes subjects = stream != NULL ? stream->config.subjects : bytes_of(NULL, 0);
    if (!subject_is_filter(filter) || broker_publisher_may_claim(request->edge->broker, filter)) {
        return true;
    }
    for (struct bytes stored; stream_filters_next(&subjects, &stored);) {
        if (bytes_eq(filter, stored)) {
            return true;
        }
    }
    return is_named_after_stream(filter, request->stream_name);
}

/* Returns the subjects to which the configuration republishes, unless the stream does so
 * already. */
static struct bytes find_new_republish_filter(const struct js_request *request,
                                              const json_t *config, uint8_t dest[JS_MAPPING_MAX])
{
    const struct js_cached_stream *stream = js_stream_by_name(request->edge, request->stream_name);
    struct js_subject_mapping mapping = {.from = {NULL, 0}};
    bool ok = true;
    js_read_mapping_fields(json_object_get(config, "republish"), &mapping, &ok);
    if (mapping.from.len == 0 || !js_mapping_is_valid(&mapping, true) ||
        (stream != NULL && bytes_eq(mapping.from, stream->extra.republish.from) &&
         bytes_eq(mapping.to, stream->extra.republish.to))) {
        return BYTES_LITERAL("");
    }
    return js_mapping_output_filter(&mapping, dest);
}

/* Checks the subjects in the body of a request about a stream, a consumer or a backup. */
static bool reject_unclaimed_subject(const struct js_request *request)
{
    uint8_t republished[JS_MAPPING_MAX];
    json_t *root = js_body_parse(request->msg.data);
    const bool is_nested = request->route->handle == js_on_stream_restore ||
                           request->route->handle == js_consumer_on_create ||
                           request->route->handle == js_consumer_on_create_durable;
    const json_t *config = is_nested ? json_object_get(root, "config") : root;
    const json_t *subjects = json_object_get(config, "subjects");
    struct bytes filter = json_member_text(config, "deliver_subject");
    bool may = may_claim(request, filter);
    if (may) {
        filter = find_new_republish_filter(request, config, republished);
        may = may_claim(request, filter);
    }
    for (size_t i = 0; may && i < json_array_size(subjects); i++) {
        filter = json_in_text(json_array_get(subjects, i));
        may = may_claim(request, filter);
    }
    if (!may) {
        js_reject(request, JS_ERR_BAD_REQUEST,
                  "permissions violation: the service may not use these subjects; add "
                  "\"subject:%.*s\" to \"needs\" in its service file",
                  BYTES_PRINT(filter));
    }
    json_decref(root);
    return !may;
}

/* Returns a description of the permission that the client lacks, or NULL if it lacks none. */
static const char *find_missing_permission(const struct js_request *request)
{
    void (*handle)(const struct js_request *request) = request->route->handle;
    if ((handle == js_on_import_message || handle == js_on_import_skip_sequences ||
         handle == js_on_consumer_set_position) &&
        !may_create_stream_or_consumer(request)) {
        return "create the stream or consumer named in the request";
    }
    if ((handle == js_on_import_message && !may_publish_trailing_subject(request, 3)) ||
        (handle == js_on_dead_letter_replay && !may_publish_trailing_subject(request, 1))) {
        return "publish to the message's subject";
    }
    if ((handle == js_consumer_on_create || handle == js_consumer_on_create_durable) &&
        !js_may_publish_dead_letters(request)) {
        return "publish to dead_letter_subject";
    }
    if ((handle == js_on_stream_create || handle == js_on_stream_update ||
         handle == js_on_stream_restore) &&
        !may_read_mirror_and_sources(request)) {
        return "read the origin of a mirror or source ($JS.API.STREAM.MSG.GET.<origin>)";
    }
    return NULL;
}

bool js_reject_if_forbidden(const struct js_request *request)
{
    const char *missing = find_missing_permission(request);
    if (missing != NULL) {
        js_reject(request, JS_ERR_BAD_REQUEST, "permissions violation: the client may not %s",
                  missing);
        return true;
    }
    void (*handle)(const struct js_request *request) = request->route->handle;
    return (handle == js_on_stream_create || handle == js_on_stream_update ||
            handle == js_on_stream_restore || handle == js_on_stream_snapshot ||
            handle == js_consumer_on_create || handle == js_consumer_on_create_durable) &&
           reject_unclaimed_subject(request);
}
