/* The API door: the data groups.
 *
 *   GET    groups       the table: a stale read, it must work without a leader
 *   PUT    groups       {"add": N}: there shall be so many more
 *   PUT    groups/ID    {"from", "to", "leader"}: where a replica shall be, who shall lead;
 *                       {"size"}: how many there shall be
 *   DELETE groups/ID    the group shall be gone, with all that is in it
 *   .../groups/ID/kv/KEY     api_group_kv.c
 *   .../groups/ID/snapshot   api_group_snapshot.c
 *
 * Changes are wishes in the log of the meta group; control/groups makes them true. */
#include "api/api_describe.h"
#include "audit/audit.h"
#include "cluster_api/cluster_api.h"
#include "group/group.h"
#include "text/text.h"
#include "web/web_json.h"

enum {
    COMMAND_MAX = 256
};

/* ---- GET ------------------------------------------------------------------------------------- */

static enum err index_of_groups(struct web_read *read, struct table_txn *txn, uint64_t *ret_index)
{
    (void)read;
    return group_index(txn, ret_index);
}

static void get(const struct web_ask *ask)
{
    struct api_read *read = api_read_new(ask);
    if (read != NULL) {
        read->read.consistency = NODE_STALE;
        read->render = api_render_groups;
        read->read.index = index_of_groups;
        read->read.topics[0] = (struct web_topic){.table = TABLE_GROUPS, .prefix = true};
        read->read.topic_count = 1;
        api_read_start(read);
    }
}

/* ---- changes --------------------------------------------------------------------------------- */

/* False: refused. */
static bool read_fields(const struct web_ask *ask, const struct web_field *fields, size_t count)
{
    json_t *root = NULL;
    struct err_note note = {{0}};
    enum err err = web_json_parse(ask->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields_only(root, fields, count, &note);
        json_decref(root);
    }
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, "%s", note.text);
    }
    return err == ERR_OK;
}

void api_groups(const struct web_ask *ask)
{
    uint32_t more = 0;
    const struct web_field fields[] = {{"add", WEB_COUNT, &more}};
    if (ask->http->method != HTTP1_METHOD_PUT) {
        get(ask);
    } else if (!read_fields(ask, fields, 1)) {
        return;
    } else if (more == 0) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "\"add\" must be the number of groups to create, at least 1");
    } else {
        struct buf body;
        buf_init(&body, COMMAND_MAX);
        enum err err = group_add_encode(more, &body);
        web_propose(ask, GROUP_CMD_ADD, err, &body);
        buf_done(&body);
    }
}

static void make_wish(const struct web_ask *ask, raft_group_id group)
{
    struct group_wish wish = {.group = group};
    uint32_t size = UINT32_MAX;
    const struct web_field fields[] = {
        {"from", WEB_COUNT, &wish.from},
        {"to", WEB_COUNT, &wish.to},
        {"leader", WEB_COUNT, &wish.leader},
        {"size", WEB_COUNT, &size},
    };
    if (!read_fields(ask, fields, sizeof(fields) / sizeof(fields[0]))) {
        return;
    }
    bool sizes = size != UINT32_MAX;
    if (sizes && (wish.from != 0 || wish.to != 0 || wish.leader != 0)) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "\"size\" cannot be combined with other fields");
        return;
    }
    if (sizes && (size > GROUP_REPLICAS_MAX || (size > 0 && size % 2 == 0))) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "\"size\" must be 1, 3 or 5, or 0 for the cluster's default");
        return;
    }
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    enum err err = sizes ? group_size_encode(group, size, &body) : group_wish_encode(&wish, &body);
    web_propose(ask, sizes ? GROUP_CMD_SIZE : GROUP_CMD_WISH, err, &body);
    buf_done(&body);
}

static void remove_group(const struct web_ask *ask, raft_group_id group)
{
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    enum err err = group_remove_encode(group, false, &body);
    web_propose(ask, GROUP_CMD_REMOVE, err, &body);
    buf_done(&body);
}

static void change(const struct web_ask *ask, raft_group_id group)
{
    if (ask->http->method == HTTP1_METHOD_DELETE) {
        remove_group(ask, group);
    } else {
        make_wish(ask, group);
    }
}

void api_group(const struct web_ask *ask)
{
    size_t end = bytes_find(ask->rest, '/');
    uint64_t id = 0;
    if (text_parse_u64(bytes_of(ask->rest.data, end), &id) != ERR_OK || id < GROUP_FIRST_ID ||
        id > UINT32_MAX) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "\"%.*s\" is not a data group ID",
                   (int)end, (const char *)ask->rest.data);
        return;
    }
    struct bytes path = bytes_from(ask->rest, end);
    if (bytes_has_prefix(path, BYTES_LITERAL("/kv/"))) {
        bool writes =
            ask->http->method == HTTP1_METHOD_PUT || ask->http->method == HTTP1_METHOD_DELETE;
        struct web_ask key = *ask;
        audit_omit_request(ask->http);
        key.rest = bytes_from(path, sizeof("/kv/") - 1);
        if (!web_refuse_access(&key, ACCESS_KEY, writes ? ACCESS_WRITE : ACCESS_READ, key.rest)) {
            ask->frontend->web->api->group_kv(&key, (raft_group_id)id);
        }
    } else if (bytes_eq_str(path, "/snapshot")) {
        if (!web_refuse_access(ask, ACCESS_ACL, ACCESS_WRITE, (struct bytes){NULL, 0})) {
            if (web_flag(ask, "offset")) {
                audit_omit_request(ask->http);
            }
            api_group_snapshot(ask, (raft_group_id)id);
        }
    } else if (path.len > 0) {
        web_refuse_path(ask->frontend, ask->http);
    } else if (ask->http->method == HTTP1_METHOD_PUT || ask->http->method == HTTP1_METHOD_DELETE) {
        if (!web_refuse_access(ask, ACCESS_OPERATOR, ACCESS_WRITE, (struct bytes){NULL, 0})) {
            change(ask, (raft_group_id)id);
        }
    } else {
        web_refuse_method(ask->frontend, ask->http, "PUT, DELETE");
    }
}
