/* Handles the JetStream API requests that create, inspect, list, pause, unpin and delete
 * consumers. */
#include "jetstream_api/js_consumer.h"

#include "jetstream_api/js_streams.h"
#include "jetstream_delivery/deliver.h"
#include "jetstream_runtime/advisory.h"
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_state_query.h"
#include "jetstream_runtime/js_suspend.h"
#include "json_in/json_member.h"
#include "level/level.h"
#include "log/log.h"
#include "text/text.h"

#include <stdio.h>

enum {
    GENERATED_NAME_LEN = 8,
    CONSUMER_NAMES_PAGE = 1024,
    CONSUMER_LIST_PAGE = 256,
    /* A page ends early at this size, which leaves space for the largest consumer. */
    CONSUMER_PAGE_BYTES = JS_RESPONSE_MAX - 1024 * 1024
};

/* ---- INFO ------------------------------------------------------------------------------------ */

static void out_consumer_position(struct json_out *out, const struct js_group_owner_state *home,
                                  const char *key, const struct consumer_position *position)
{
    json_out_field_object(out, key);
    json_out_field_u64(out, "consumer_seq", position->consumer_seq);
    json_out_field_u64(out, "stream_seq", position->seq);
    if (position->time_ms != 0) {
        js_out_time(out, "last_active", js_group_time_to_wall_ns(home, CLK_MS(position->time_ms)));
    }
    json_out_object_end(out);
}

/* Writes "oldest_waiting_ms", a Flotilla extension: the age of the consumer's first message after
 * sequence `after`. */
static enum err out_oldest_undelivered_age(struct json_out *out, const struct js_request *request,
                                           const struct consumer *consumer, uint64_t after)
{
    uint64_t time_ns = 0;
    enum err err = consumer_next_msg_time(request->txn, consumer, after, &time_ns);
    if (err == ERR_OK) {
        clk_ms then_ms = time_ns / CLK_MS(1);
        clk_ms now_ms = js_group_cluster_time_ms(request->home);
        json_out_field_u64(out, "oldest_waiting_ms", now_ms > then_ms ? now_ms - then_ms : 0);
    }
    return err == ERR_NOT_FOUND || err == ERR_INCOMPLETE ? ERR_OK : err;
}

/* Writes "paused" and "pause_remaining", and returns true, if the consumer is paused. */
static bool out_pause_state(struct json_out *out, const struct js_group_owner_state *home,
                            const struct consumer *consumer)
{
    const uint64_t left_ns = consumer_pause_left_ns(consumer, js_group_cluster_time_ms(home));
    if (left_ns > 0) {
        json_out_field_bool(out, "paused", true);
        json_out_field_u64(out, "pause_remaining", left_ns);
    }
    return left_ns > 0;
}

/* True if the request may still wait for num_pending to be counted. Afterwards it gets an estimate,
 * in time for a client that waits only a few seconds. */
static bool may_wait_for_num_pending(const struct js_request *request)
{
    return loop_now(request->edge->loop) + JS_REQUEST_TIMEOUT / 2 < request->until;
}

/* Returns the consumer's cap on unacknowledged messages if max_ack_pending exceeds it, or 0. */
static uint32_t exceeded_pending_cap(const struct js_request *request, struct consumer *consumer)
{
    const struct consumer_config *config = &consumer->config;
    consumer->is_below_level_4 = node_level(request->edge->node) < LEVEL_FOURTH;
    const uint32_t cap = consumer_pending_cap(consumer);
    const bool exceeds = config->max_ack_pending == 0 || config->max_ack_pending > cap;
    return config->acks != CONSUMER_ACKS_NONE && exceeds ? cap : 0;
}

/* Writes the JSON fields "config" and "warning". A consumer whose deliveries wait at the cap
 * reports the cap as its max_ack_pending. */
static void out_config_and_warning(struct json_out *out, const struct js_request *request,
                                   struct consumer *consumer, uint64_t ack_pending)
{
    struct consumer_config *config = &consumer->config;
    const uint32_t cap = exceeded_pending_cap(request, consumer);
    if (cap > 0) {
        char warning[128];
        (void)snprintf(warning, sizeof(warning),
                       "max_ack_pending exceeds the limit of %u; deliveries wait while that many "
                       "messages are unacknowledged",
                       cap);
        json_out_field_str(out, "warning", warning);
        if (ack_pending >= cap) {
            config->max_ack_pending = cap;
        }
    }
    config->start_time_ns = js_group_time_to_wall_ns(request->home, config->start_time_ns);
    js_out_consumer_config(out, config,
                           js_group_time_to_wall_ns(request->home, consumer->pause_until_ns));
}

static void out_priority_groups(struct json_out *out, const struct consumer_config *config,
                                const struct consumer_pin *pin)
{
    struct bytes group;
    if (config->priority == CONSUMER_PRIORITY_NONE) {
        return;
    }
    json_out_field_array(out, "priority_groups");
    for (struct bytes list = config->priority_groups; stream_filters_next(&list, &group);) {
        json_out_object(out);
        json_out_field_bytes(out, "group", group);
        if (pin->id[0] != '\0' && bytes_eq_str(group, pin->group)) {
            json_out_field_str(out, "pinned_client_id", pin->id);
            js_out_time(out, "pinned_ts", pin->since_ns);
        }
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

/* Writes the JSON fields of a ConsumerInfo. If num_pending needs another step, returns
 * ERR_INCOMPLETE with `may_wait`, and otherwise writes an estimate. */
static enum err out_consumer_info(struct json_out *out, const struct js_request *request,
                                  struct bytes name, bool with_oldest, bool may_wait)
{
    struct consumer consumer;
    struct consumer_ack_pending_status status;
    uint64_t undelivered = 0;
    TRY(consumer_get(request->txn, request->stream->id, name, &consumer));
    /* Pass time 0 so that nothing is due: an unacknowledged message counts as pending until a
     * logged operation gives up on it. */
    TRY(consumer_get_status(request->txn, &consumer, 0, &status));
    struct consumer_in_memory_state view =
        deliver_get_consumer_memory_state(request->home, &consumer);
    enum err err = consumer_count_pending(request->txn, &consumer, view.position.seq, view.tally,
                                          &undelivered);
    if (!may_wait) {
        err = err_ignore(err, ERR_INCOMPLETE);
    }
    TRY(err);
    if (consumer.config.acks == CONSUMER_ACKS_NONE) {
        bool has_sent = view.position.consumer_seq > 0;
        status =
            (struct consumer_ack_pending_status){.floor = has_sent ? view.position : status.floor};
        status.floor.time_ms = 0;
    }
    json_out_field_bytes(out, "stream_name", request->stream->name);
    json_out_field_bytes(out, "name", consumer.config.name);
    js_out_time(out, "created",
                js_group_time_to_wall_ns(request->home, CLK_MS(consumer.created_ms)));
    out_config_and_warning(out, request, &consumer, status.ack_pending);
    out_priority_groups(out, &consumer.config, &view.pin);
    (void)out_pause_state(out, request->home, &consumer);
    out_consumer_position(out, request->home, "delivered", &view.position);
    out_consumer_position(out, request->home, "ack_floor", &status.floor);
    json_out_field_u64(out, "num_ack_pending", status.ack_pending);
    json_out_field_u64(out, "num_redelivered", status.redelivered);
    json_out_field_u64(out, "num_waiting", view.waiting);
    json_out_field_u64(out, "num_pending", undelivered + status.held);
    js_out_cluster(out, request->edge, request->stream->group);
    if (view.is_bound) {
        json_out_field_bool(out, "push_bound", true);
    }
    if (with_oldest && undelivered + status.first > 0) {
        uint64_t after = status.first > 0 ? status.first - 1 : view.position.seq;
        TRY(out_oldest_undelivered_age(out, request, &consumer, after));
    }
    return ERR_OK;
}

static void respond_consumer_info(const struct js_request *request);

/* Continues a response without running the route's handler again, which for CREATE would repeat the
 * change. */
static void resume_consumer_info(const struct js_request *request)
{
    struct js_request entered = *request;
    if (js_request_resolve_group_owner(&entered)) {
        respond_consumer_info(&entered);
    } else {
        js_reject_with_err(request, ERR_NO_LEADER);
    }
}

static void respond_consumer_info(const struct js_request *request)
{
    enum err err = out_consumer_info(js_response_begin(request), request, request->consumer_name,
                                     false, may_wait_for_num_pending(request));
    if (err == ERR_OK) {
        js_response_end(request);
    } else if (err == ERR_INCOMPLETE) {
        js_await_group_read(request, request->stream->group, resume_consumer_info);
    } else if (err == ERR_NOT_FOUND) {
        js_reject(request, JS_ERR_CONSUMER_NOT_FOUND, NULL);
    } else {
        js_reject_with_err(request, err);
    }
}

/* True if the request's body is empty or an empty object. Otherwise rejects the request and returns
 * false. */
static bool require_empty_body(const struct js_request *request)
{
    json_t *root = js_body_parse(request->msg.data);
    bool is_empty = root != NULL && json_object_size(root) == 0;
    json_decref(root);
    if (!is_empty) {
        js_reject(request, JS_ERR_NOT_EMPTY, NULL);
    }
    return is_empty;
}

void js_consumer_on_info(const struct js_request *request)
{
    if (require_empty_body(request)) {
        respond_consumer_info(request);
    }
}

/* ---- NAMES and LIST -------------------------------------------------------------------------- */

struct consumer_listing {
    const struct js_request *request;
    struct json_out *out;
    uint64_t skip;
    uint64_t remaining;
    bool with_info;
    bool with_oldest;
    /* Consumers written so far. If a count needs another step, the page is started again with this
     * number in request->memo, and does not wait for those consumers a second time. */
    uint64_t written;
};

static enum err add_consumer_to_listing(void *context, struct bytes name)
{
    struct consumer_listing *listing = context;
    if (listing->skip > 0) {
        listing->skip--;
        return ERR_OK;
    }
    enum err err = ERR_OK;
    if (listing->with_info) {
        json_out_object(listing->out);
        const struct js_request *request = listing->request;
        err = out_consumer_info(listing->out, request, name, listing->with_oldest,
                                listing->written >= request->memo &&
                                    may_wait_for_num_pending(request));
        listing->written += err == ERR_OK;
        json_out_object_end(listing->out);
    } else {
        json_out_bytes(listing->out, name);
    }
    TRY(err);
    if (listing->request->edge->response.len > CONSUMER_PAGE_BYTES) {
        listing->remaining = 1;
    }
    return --listing->remaining == 0 ? ERR_FULL : ERR_OK;
}

static void respond_consumer_page(const struct js_request *request, uint64_t limit, bool with_info)
{
    json_t *root = js_request_parse_json(request);
    if (root == NULL) {
        return;
    }
    int64_t requested = 0;
    bool is_number = true;
    js_read_int_field(root, "offset", &requested, &is_number);
    uint64_t offset = requested > 0 ? (uint64_t)requested : 0;
    bool with_oldest = json_member_is_true(root, "oldest");
    if (json_member_is_true(root, "long_page")) {
        limit = JS_LISTED_CONSUMERS_MAX;
    }
    json_decref(root);
    if (!is_number) {
        js_reject(request, JS_ERR_INVALID_JSON, NULL);
        return;
    }
    uint64_t total = 0;
    enum err err = consumer_count_in_stream(request->txn, request->stream->id, &total);
    struct json_out *out = js_response_begin(request);
    struct consumer_listing listing = {.request = request,
                                       .out = out,
                                       .skip = offset,
                                       .remaining = limit,
                                       .with_info = with_info,
                                       .with_oldest = with_oldest};
    json_out_field_u64(out, "total", total);
    json_out_field_u64(out, "offset", offset < total ? offset : total);
    json_out_field_u64(out, "limit", limit);
    json_out_field_array(out, "consumers");
    if (err == ERR_OK && offset < total) {
        err = consumer_each(request->txn, request->stream->id, add_consumer_to_listing, &listing);
    }
    json_out_array_end(out);
    if (err == ERR_OK || listing.remaining == 0) {
        js_response_end(request);
    } else if (err == ERR_INCOMPLETE) {
        struct js_request next = *request;
        next.memo = listing.written;
        js_forward_by_stream_name(&next);
    } else {
        js_reject_with_err(request, err);
    }
}

void js_consumer_on_names(const struct js_request *request)
{
    respond_consumer_page(request, CONSUMER_NAMES_PAGE, false);
}

void js_consumer_on_list(const struct js_request *request)
{
    respond_consumer_page(request, CONSUMER_LIST_PAGE, true);
}

/* ---- results from the state machine ---------------------------------------------------------- */

static const char *immutable_setting_error(uint64_t fixed)
{
    static const char *const texts[] = {
        [CONSUMER_FIXED_NOTHING] = "the consumer can not be updated",
        [CONSUMER_FIXED_DURABLE] = "durable name can not be updated",
        [CONSUMER_FIXED_START] = "deliver policy can not be updated",
        [CONSUMER_FIXED_START_SEQ] = "start sequence can not be updated",
        [CONSUMER_FIXED_START_TIME] = "start time can not be updated",
        [CONSUMER_FIXED_ACKS] = "ack policy can not be updated",
        [CONSUMER_FIXED_REPLAY] = "replay policy can not be updated",
        [CONSUMER_FIXED_HEARTBEAT] = "heart beats can not be updated",
        [CONSUMER_FIXED_FLOW_CONTROL] = "flow control can not be updated",
        [CONSUMER_FIXED_MAX_WAITING] = "max waiting can not be updated",
        [CONSUMER_FIXED_KEYS] = "key_shared can not be updated"};
    return texts[fixed <= CONSUMER_FIXED_KEYS ? fixed : CONSUMER_FIXED_NOTHING];
}

static enum js_error js_error_from_consumer_result(enum consumer_result_code verdict)
{
    static const enum js_error errors[CONSUMER_DEAD_LETTER_REJECTED + 1] = {
        [CONSUMER_NOT_FOUND] = JS_ERR_CONSUMER_NOT_FOUND,
        [CONSUMER_EXISTS] = JS_ERR_CONSUMER_EXISTS,
        [CONSUMER_TOO_MANY] = JS_ERR_CONSUMERS_LIMIT,
        [CONSUMER_QUEUE_NEEDS_ACKS] = JS_ERR_QUEUE_NEEDS_ACKS,
        [CONSUMER_QUEUE_NEEDS_ALL] = JS_ERR_QUEUE_NEEDS_ALL,
        [CONSUMER_QUEUE_UNFILTERED] = JS_ERR_QUEUE_UNFILTERED,
        [CONSUMER_QUEUE_OVERLAP] = JS_ERR_QUEUE_OVERLAP};

    return errors[verdict] == 0 ? JS_ERR_BAD_REQUEST : errors[verdict];
}

/* True if the operation succeeded. Otherwise rejects the request and returns false; `missing` is
 * the error to use if the consumer does not exist. */
static bool require_consumer_op_success(const struct js_request *request,
                                        const struct stream_op_result *result,
                                        enum js_error missing,
                                        enum consumer_result_code *ret_verdict)
{
    struct consumer_op_result decoded = {.verdict = CONSUMER_MALFORMED};
    if (result->error != 0) {
        js_reject_with_op_result(request, result);
    } else if (consumer_result_decode(result->more, &decoded) == ERR_OK &&
               (decoded.verdict == CONSUMER_DONE || decoded.verdict == CONSUMER_CREATED)) {
        *ret_verdict = decoded.verdict;
        return true;
    } else if (decoded.verdict == CONSUMER_FIXED) {
        js_reject(request, JS_ERR_CONSUMER_CREATE, "%s", immutable_setting_error(decoded.value));
    } else if (decoded.verdict == CONSUMER_TOO_MANY &&
               (request->stream->config.max_consumers == 0 ||
                request->stream->config.max_consumers > CONSUMER_PER_STREAM_MAX)) {
        js_reject(request, JS_ERR_CONSUMERS_LIMIT,
                  "maximum consumers limit reached: a stream can have at most %d consumers",
                  CONSUMER_PER_STREAM_MAX);
    } else if (decoded.verdict == CONSUMER_TOO_HEAVY) {
        js_reject(request, JS_ERR_NO_MEMORY,
                  "insufficient memory resources available: the consumers of a data group may use "
                  "%d MiB together",
                  STREAM_WEIGHT_MAX >> 20);
    } else if (decoded.verdict == CONSUMER_QUEUE_CROWDED) {
        js_reject(request, JS_ERR_NO_RESOURCES,
                  "insufficient resources: more than %d pairs of filters may overlap; use fewer "
                  "wildcards",
                  STREAM_COMPARED_MAX);
    } else {
        js_reject(request,
                  decoded.verdict == CONSUMER_NOT_FOUND
                      ? missing
                      : js_error_from_consumer_result(decoded.verdict),
                  NULL);
    }
    return false;
}

static void propose_op_for_request(const struct js_request *request, const struct consumer_op *op,
                                   js_respond_fn *respond)
{
    struct stream_op_batch *batch = js_op_begin(request->edge, request->stream->group);
    js_op_end_and_suspend_request(request, consumer_write_batch_op(batch, request->stream->id, op),
                                  respond);
}

/* ---- DELETE ---------------------------------------------------------------------------------- */

static void on_consumer_deleted(const struct js_request *request,
                                const struct stream_op_result *result)
{
    enum consumer_result_code verdict;
    if (require_consumer_op_success(request, result, JS_ERR_CONSUMER_NOT_FOUND, &verdict)) {
        js_respond_success(request);
        advisory_publish_lifecycle_event(request->edge, ADVISORY_DELETED, request->stream_name,
                                         request->consumer_name);
    }
}

void js_consumer_on_delete(const struct js_request *request)
{
    const struct consumer_op op = {.kind = CONSUMER_OP_DELETE, .name = request->consumer_name};
    if (op.name.len > CONSUMER_NAME_MAX) {
        js_reject(request, JS_ERR_CONSUMER_NOT_FOUND, NULL);
    } else if (require_empty_body(request)) {
        propose_op_for_request(request, &op, on_consumer_deleted);
    }
}

/* ---- PAUSE (request->memo holds the deadline in the group's time) ---------------------------- */

static void on_consumer_paused(const struct js_request *request,
                               const struct stream_op_result *result)
{
    enum consumer_result_code verdict;
    if (!require_consumer_op_success(request, result, JS_ERR_CONSUMER_NOT_FOUND, &verdict)) {
        return;
    }
    struct json_out *out = js_response_begin(request);
    if (!out_pause_state(out, request->home, &(struct consumer){.pause_until_ns = request->memo})) {
        json_out_field_bool(out, "paused", false);
    }
    js_out_time(out, "pause_until", js_group_time_to_wall_ns(request->home, request->memo));
    js_response_end(request);
}

void js_consumer_on_pause(const struct js_request *request)
{
    json_t *root = js_body_parse(request->msg.data);
    bool ok = root != NULL;
    const uint64_t date_ns = js_read_pause_until(root, &ok);
    json_decref(root);
    struct js_request pausing = *request;
    pausing.memo = js_wall_to_group_time_ns(request->edge, request->stream->group, date_ns);
    const struct consumer_op op = {
        .kind = CONSUMER_OP_PAUSE, .name = request->consumer_name, .pause_until_ns = pausing.memo};
    if (!ok) {
        js_reject(request, JS_ERR_INVALID_JSON, NULL);
    } else if (op.name.len > CONSUMER_NAME_MAX) {
        js_reject(request, JS_ERR_CONSUMER_NOT_FOUND, NULL);
    } else if (!js_reject_below_feature_level(request, LEVEL_THIRD, JS_ERR_BAD_REQUEST,
                                              "pausing a consumer")) {
        propose_op_for_request(&pausing, &op, on_consumer_paused);
    }
}

/* ---- UNPIN ----------------------------------------------------------------------------------- */

void js_consumer_on_unpin(const struct js_request *request)
{
    json_t *root = js_request_parse_json(request);
    if (root == NULL) {
        return;
    }
    struct consumer consumer;
    enum err err =
        consumer_get(request->txn, request->stream->id, request->consumer_name, &consumer);
    if (err == ERR_NOT_FOUND) {
        js_reject(request, JS_ERR_CONSUMER_NOT_FOUND, NULL);
    } else if (err != ERR_OK) {
        js_reject_with_err(request, err);
    } else if (!deliver_has_priority_group(&consumer.config, json_member_text(root, "group"))) {
        js_reject(request, JS_ERR_NO_SUCH_GROUP, NULL);
    } else {
        deliver_unpin(request->home, &consumer);
        js_respond_success(request);
    }
    json_decref(root);
}

/* ---- CREATE ---------------------------------------------------------------------------------- */

static void on_consumer_put(const struct js_request *request, const struct stream_op_result *result)
{
    enum consumer_result_code verdict;
    if (!require_consumer_op_success(request, result, JS_ERR_CONSUMER_MISSING, &verdict)) {
        return;
    }
    /* Many client libraries drop the response's `warning`. */
    struct consumer made;
    if (verdict == CONSUMER_CREATED &&
        consumer_get(request->txn, request->stream->id, request->consumer_name, &made) == ERR_OK &&
        exceeded_pending_cap(request, &made) > 0) {
        log_event(LOG_QUEUE_LIMIT_REACHED, "stream=%.*s consumer=%.*s limit=%d detail=%s",
                  BYTES_PRINT(request->stream_name), BYTES_PRINT(request->consumer_name),
                  (int)consumer_pending_cap(&made),
                  "unacknowledged messages; max_ack_pending is higher");
    }
    respond_consumer_info(request);
    if (verdict == CONSUMER_CREATED) {
        advisory_publish_lifecycle_event(request->edge, ADVISORY_CREATED, request->stream_name,
                                         request->consumer_name);
    }
}

/* Completes the creation of a push consumer. If another request created it in the meantime, this
 * request is handled again as an update. */
static void on_push_consumer_created(const struct js_request *request,
                                     const struct stream_op_result *result)
{
    struct consumer_op_result decoded;
    if (result->error == 0 && consumer_result_decode(result->more, &decoded) == ERR_OK &&
        decoded.verdict == CONSUMER_EXISTS && loop_now(request->edge->loop) < request->until) {
        js_forward_by_stream_name(request);
    } else {
        on_consumer_put(request, result);
    }
}

static struct bytes generate_consumer_name(const struct js_request *request,
                                           char name[GENERATED_NAME_LEN])
{
    static const char letters[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    uint64_t count = ++request->edge->generated_names;
    uint64_t number = hash_bytes(request->edge->seed, bytes_of(&count, sizeof(count)));
    for (size_t i = 0; i < GENERATED_NAME_LEN; i++) {
        name[i] = letters[number % (sizeof(letters) - 1)];
        number /= sizeof(letters) - 1;
    }
    return bytes_of(name, GENERATED_NAME_LEN);
}

/* Returns 0 if the consumer names in the subject and in the configuration are valid and consistent,
 * or else the error. */
static enum js_error validate_consumer_names(const struct js_request *request,
                                             const struct js_consumer_config *draft,
                                             bool must_be_durable)
{
    struct bytes durable = draft->durable_name;
    struct bytes name =
        request->consumer_name.len > 0 ? request->consumer_name : draft->config.name;
    if (request->consumer_name.len == 0 && durable.len > 0) {
        return JS_ERR_NOT_EPHEMERAL;
    }
    if (must_be_durable && durable.len == 0) {
        return JS_ERR_NOT_DURABLE;
    }
    if (durable.len > 0 && !bytes_eq(durable, name)) {
        return JS_ERR_DURABLE_MISMATCH;
    }
    if (durable.len > 0 && draft->config.name.len > 0 && !bytes_eq(durable, draft->config.name)) {
        return JS_ERR_NAMES_DIFFER;
    }
    if (bytes_find(name, '/') < name.len || bytes_find(name, '\\') < name.len) {
        return JS_ERR_CONSUMER_HAS_PATH;
    }
    if (name.len > CONSUMER_NAME_MAX) {
        return JS_ERR_NAME_TOO_LONG;
    }
    if (request->rest.len > 0 && draft->config.has_filter_list) {
        return JS_ERR_FILTERS_IN_SUBJECT;
    }
    if (request->rest.len > 0 && !bytes_eq(request->rest, draft->config.filters)) {
        return JS_ERR_FILTER_MISMATCH;
    }
    return name.len == 0 || stream_name_is_valid(name) ? 0 : JS_ERR_BAD_NAME;
}

/* Proposes creating or updating a consumer. A second subscriber must not take over a push consumer
 * that already has an active subscriber. */
static void propose_consumer_put(const struct js_request *request,
                                 const struct js_consumer_config *draft, enum consumer_put_mode put)
{
    const struct consumer_config *config = &draft->config;
    struct consumer_op op = {.kind = CONSUMER_OP_PUT,
                             .put = put,
                             .config = config,
                             .pause_until_ns = js_wall_to_group_time_ns(
                                 request->edge, request->stream->group, draft->pause_until_ns)};
    struct consumer old;
    bool may_take = config->deliver_subject.len > 0 && put != CONSUMER_PUT_CREATE;
    bool is_there =
        may_take && consumer_get(request->txn, request->stream->id, config->name, &old) == ERR_OK;
    if (is_there && !bytes_eq(old.config.deliver_subject, config->deliver_subject) &&
        deliver_get_consumer_memory_state(request->home, &old).is_bound) {
        js_reject(request, JS_ERR_CONSUMER_IN_USE, NULL);
    } else if (may_take && !is_there && put == CONSUMER_PUT_ANY) {
        op.put = CONSUMER_PUT_CREATE;
        propose_op_for_request(request, &op, on_push_consumer_created);
    } else {
        propose_op_for_request(request, &op, on_consumer_put);
    }
}

/* True if the consumer exists without acks and without max_ack_pending, while `config` has the
 * stream's default. Earlier versions stored such consumers, and creating them again must
 * succeed. */
static bool has_legacy_max_ack_pending(const struct js_request *request,
                                       const struct consumer_config *config)
{
    struct consumer old;
    return config->acks == CONSUMER_ACKS_NONE && config->max_ack_pending > 0 &&
           config->max_ack_pending == request->stream->extra.max_ack_pending &&
           consumer_get(request->txn, request->stream->id, config->name, &old) == ERR_OK &&
           old.config.max_ack_pending == 0;
}

static void validate_and_put_consumer(const struct js_request *request,
                                      struct js_consumer_config *draft, enum consumer_put_mode put,
                                      bool must_be_durable)
{
    struct consumer_config *config = &draft->config;
    enum js_error error = validate_consumer_names(request, draft, must_be_durable);
    if (error != 0) {
        js_reject(request, error, NULL);
        return;
    }
    if (draft->pause_until_ns != 0 &&
        js_reject_below_feature_level(request, LEVEL_THIRD, JS_ERR_CONSUMER_CREATE,
                                      "pause_until")) {
        return;
    }
    if (consumer_config_needs_level_4(config) &&
        js_reject_below_feature_level(
            request, LEVEL_FOURTH, JS_ERR_CONSUMER_CREATE,
            config->priority != CONSUMER_PRIORITY_NONE
                ? "priority_policy"
                : "a consumer with more than 256 filter subjects or 64 backoff values")) {
        return;
    }
    char given[GENERATED_NAME_LEN];
    struct js_request named = *request;
    config->is_named = config->name.len > 0 || (named.consumer_name.len > 0 && !must_be_durable);
    if (named.consumer_name.len == 0) {
        named.consumer_name =
            config->is_named ? config->name : generate_consumer_name(request, given);
    }
    config->name = named.consumer_name;
    if (put == CONSUMER_PUT_CREATE && has_legacy_max_ack_pending(request, config)) {
        config->max_ack_pending = 0;
    }
    if (config->dead == CONSUMER_DEAD_STREAM && js_create_missing_dead_letter_stream(request)) {
        return;
    }
    propose_consumer_put(&named, draft, put);
}

static void create_consumer_from_json(const struct js_request *request, bool must_be_durable)
{
    json_t *root = js_request_parse_json(request);
    if (root == NULL) {
        return;
    }
    struct bytes action = json_member_text(root, "action");
    enum consumer_put_mode put = bytes_eq_str(action, "create")   ? CONSUMER_PUT_CREATE
                                 : bytes_eq_str(action, "update") ? CONSUMER_PUT_UPDATE
                                                                  : CONSUMER_PUT_ANY;
    if (text_trim(request->msg.data).len == 0 || (put == CONSUMER_PUT_ANY && action.len > 0)) {
        js_reject(request, JS_ERR_INVALID_JSON, NULL);
    } else if (!bytes_eq(json_member_text(root, "stream_name"), request->stream_name)) {
        js_reject(request, JS_ERR_NAME_MISMATCH, NULL);
    } else {
        struct js_consumer_config draft;
        if (js_consumer_config_read(&draft, request, json_object_get(root, "config"))) {
            draft.config.start_time_ns = js_wall_to_group_time_ns(
                request->edge, request->stream->group, draft.config.start_time_ns);
            validate_and_put_consumer(request, &draft, put, must_be_durable);
        }
        js_consumer_config_done(&draft);
    }
    json_decref(root);
}

void js_consumer_on_create(const struct js_request *request)
{
    create_consumer_from_json(request, false);
}

void js_consumer_on_create_durable(const struct js_request *request)
{
    create_consumer_from_json(request, true);
}
