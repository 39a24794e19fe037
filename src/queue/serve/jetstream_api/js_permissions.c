/* Checks the permissions that a JetStream request needs in addition to publishing to its own
 * subject (see js_api.c).
 *
 * Subject rules are often written for nats-server: they allow all of $JS.API except for some denied
 * subjects. Flotilla's API extensions must not bypass such rules. So a request that names a subject
 * to store a message under needs permission to publish to that subject, and a request that sets up
 * a stream or consumer needs permission to create it. A mirror or source needs permission to get
 * the messages of its origin. */
#include "jetstream_api/js_api.h"
#include "jetstream_api/js_consumer.h"
#include "jetstream_api/js_replay_import.h"
#include "jetstream_api/js_snapshot.h"
#include "jetstream_api/js_streams.h"
#include "jetstream_runtime/js_publish.h"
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
    struct bytes subject = json_in_text(json_object_get(metadata, "dead_letter_subject"));
    bool may = subject.len == 0 || broker_publisher_may_publish(request->edge->broker, subject);
    json_decref(root);
    return may;
}

/* Also true for an invalid name, because no such configuration is accepted. */
static bool may_read_source_stream(const struct js_request *request, const json_t *origin)
{
    char subject[JS_NAME_MAX + 32];
    struct bytes name = json_in_text(json_object_get(origin, "name"));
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
    }
    return missing != NULL;
}
