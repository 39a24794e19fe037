/* Implements the API endpoints that control which prefixes are shared between Consul keys and
 * ZooKeeper znodes.
 *
 *   GET    config/shares/PREFIX                        lists the differences between the two views
 *   PUT    config/shares/PREFIX?keep=consul|zookeeper  starts sharing; without `keep`, only if
 *                                                      the views do not differ
 *   DELETE config/shares/PREFIX                        stops sharing; both views keep their data */
#include "kv_api/api_config.h"
#include "web_instances/web_instances.h"

struct difference_listing {
    struct json_out *out; /* NULL to only count the differences */
    uint64_t count;
    uint64_t in_the_way;
};

static enum err count_and_write_difference(void *context,
                                           const struct shared_config_key_znode_diff *difference)
{
    static const char *const gaps[] = {[SHARED_CONFIG_ONLY_KEY] = "only_consul",
                                       [SHARED_CONFIG_ONLY_ZNODE] = "only_zookeeper",
                                       [SHARED_CONFIG_OTHER_VALUES] = "values",
                                       [SHARED_CONFIG_CONFLICT] = "in_the_way"};
    struct difference_listing *listing = context;
    struct json_out *out = listing->out;
    bool is_in_the_way = difference->kind == SHARED_CONFIG_CONFLICT;
    /* Conflicts that the operator must resolve have their own listing limit, so they appear even
     * after many other differences. */
    uint64_t before = is_in_the_way ? listing->in_the_way++ : listing->count;
    listing->count++;
    if (out == NULL || before >= API_CONFIG_LISTED_MAX) {
        return ERR_OK;
    }
    json_out_object(out);
    json_out_field_bytes(out, "key", difference->key);
    json_out_field_str(out, "differs", gaps[difference->kind]);
    api_config_write_value(out, "consul", &difference->of_key);
    api_config_write_value(out, "zookeeper", &difference->of_znode);
    json_out_object_end(out);
    return out->err;
}

static enum err list_differences(struct api_look *base, struct table_txn *txn)
{
    struct json_out *out = &CONTAINER_OF(base, struct api_config_task, base)->out;
    struct difference_listing listing = {.out = out};
    json_out_field_array(out, "differences");
    enum err err =
        shared_config_each_difference(txn, base->ask.rest, count_and_write_difference, &listing);
    json_out_array_end(out);
    json_out_field_u64(out, "count", listing.count);
    return err;
}

static void write_merge_in_progress_field(struct json_out *out, const struct node_result *result)
{
    json_out_field_bool(out, "joining", result->verdict.value != 0);
}

static enum err check_conflicts_and_encode_share(struct api_look *base, struct table_txn *txn)
{
    struct api_config_task *task = CONTAINER_OF(base, struct api_config_task, base);
    enum shared_config_conflict_rule keep = (enum shared_config_conflict_rule)task->numbers[0];
    struct difference_listing listing = {.out = NULL};
    TRY(shared_config_each_difference(txn, base->ask.rest, count_and_write_difference, &listing));
    if (listing.in_the_way > 0) {
        return err_note_set(
            &base->note, ERR_CONFLICT,
            "znodes that block sharing: %llu. A znode blocks sharing if it exceeds 512 KiB, or if "
            "it has the name of a key and is ephemeral, has a TTL or is not world-readable",
            (unsigned long long)listing.in_the_way);
    }
    if (listing.count > 0 && keep == SHARED_CONFIG_KEEP_NEWER) {
        return err_note_set(&base->note, ERR_CONFLICT,
                            "keys that differ from their znodes: %llu. Choose the side to keep, "
                            "consul or zookeeper; the other side is overwritten",
                            (unsigned long long)listing.count);
    }
    json_out_field_u64(&task->out, "count", listing.count);
    task->kind = SHARED_CONFIG_CMD_BEGIN;
    task->write_result = write_merge_in_progress_field;
    return shared_config_begin_encode(base->ask.rest, keep, &task->command);
}

static void begin_share(const struct web_ask *request)
{
    struct bytes side = {NULL, 0};
    bool chosen = web_param(request, "keep", &side);
    bool of_keys = bytes_eq_nocase(side, BYTES_LITERAL("consul"));
    if (chosen && !of_keys && !bytes_eq_nocase(side, BYTES_LITERAL("zookeeper"))) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "keep must be consul or zookeeper");
        return;
    }
    struct api_config_task *task = api_config_task_new(request, check_conflicts_and_encode_share);
    if (task != NULL) {
        task->numbers[0] = of_keys  ? SHARED_CONFIG_KEEP_KEYS
                           : chosen ? SHARED_CONFIG_KEEP_ZNODES
                                    : SHARED_CONFIG_KEEP_NEWER;
        api_look_start(&task->base);
    }
}

/* Checks the extra permissions that sharing needs, and returns true after sending an error
 * response. The route table has already checked access to the keys. Sharing exposes each side's
 * data to the other side's readers and writers, so it requires access to the znodes too, and
 * operator rights for changes. */
static bool reject_unless_may_share(const struct web_ask *request, bool writes)
{
    uint8_t path[1 + SHARED_CONFIG_PREFIX_MAX] = {'/'};
    enum access_level need = writes ? ACCESS_WRITE : ACCESS_READ;
    memcpy(path + 1, request->rest.data, request->rest.len);
    return web_refuse_access_below(request, ACCESS_ZNODE, need,
                                   bytes_of(path, 1 + request->rest.len)) ||
           (writes && web_refuse_access(request, ACCESS_OPERATOR, need, bytes_of(NULL, 0))) ||
           (request->http->method == HTTP1_METHOD_PUT &&
            web_refuse_instances_below(request, bytes_of(path, 1 + request->rest.len)));
}

void api_config_share(const struct web_ask *request)
{
    enum http1_method method = request->http->method;
    if (!shared_config_prefix_is_valid(request->rest)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "the prefix must be a folder such as config/, at most %d bytes long, valid as a "
                   "znode name, and not zookeeper/",
                   SHARED_CONFIG_PREFIX_MAX);
    } else if (reject_unless_may_share(request, method == HTTP1_METHOD_PUT ||
                                                    method == HTTP1_METHOD_DELETE)) {
        return;
    } else if (method == HTTP1_METHOD_PUT) {
        begin_share(request);
    } else if (method == HTTP1_METHOD_DELETE) {
        struct buf body;
        buf_init(&body, SHARED_CONFIG_COMMAND_MAX);
        web_propose(request, SHARED_CONFIG_CMD_END,
                    shared_config_prefix_encode(request->rest, &body), &body);
        buf_done(&body);
    } else {
        struct api_config_task *task = api_config_task_new(request, list_differences);
        if (task != NULL) {
            api_look_start(&task->base);
        }
    }
}
