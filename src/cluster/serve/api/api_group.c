/* Finds the node that serves a data group. A node without a replica forwards the request to a
 * voter. At feature level 1, where voters may not understand that, it redirects the client
 * instead. */
#include "api/api_group.h"

#include "check/check.h"
#include "group/group.h"
#include "level/level.h"
#include "member/member.h"

#include <stdio.h>

enum {
    LOCATION_MAX = 4096,
    LEVEL_OF_FORWARDING = 2 /* the first feature level with forwarding */
};

/* A consistent read that checks whether a group exists. Allocated by web_op_new. */
struct group_existence_read {
    struct web_read read; /* must be the first member */
    struct web_ask request;
    raft_group_id group;
};

/* The result of looking a group up in this node's state. */
struct group_lookup {
    struct node_reading reading;
    const struct web_ask *request;
    struct api_group_place place;
    raft_node_id self;
    enum err err;
    enum group_state state;
    bool here; /* this node is a voter of the group */
    /* the resource that most of the group's voters are short of */
    enum node_lack lack;
    char address[MEMBER_ADDRESS_MAX + 1]; /* the HTTP address for a redirect */
};

/* Finds the HTTP address of the group's leader, or else of any live voter. */
static void find_redirect_address(struct group_lookup *lookup, struct table_txn *txn,
                                  const struct group *group)
{
    for (uint32_t i = 0; i < group->seen.member_count; i++) {
        raft_node_id node = group->seen.members[i].node;
        struct member member;
        bool wanted = node == group->seen.leader || lookup->address[0] == '\0';
        bool votes = group->seen.members[i].role == RAFT_VOTER;
        if (wanted && votes && member_get(txn, node, &member) == ERR_OK &&
            member.state == MEMBER_ALIVE && member.http_address.len > 0) {
            CHECK_OK(bytes_to_cstr(member.http_address, lookup->address, sizeof(lookup->address)));
        }
    }
}

static enum node_lack group_space_shortage(const struct node *node, const struct group *group)
{
    raft_node_id voters[GROUP_MEMBERS_MAX];
    const uint32_t count = group_list_voters(group, voters);
    return node_lacks_room(node, voters, count);
}

static void on_group_lookup(struct node_reading *reading, enum err err,
                            const struct node_snapshot *snapshot)
{
    struct group_lookup *lookup = CONTAINER_OF(reading, struct group_lookup, reading);
    struct group group;
    struct web *web = lookup->request->frontend->web;
    if (err == ERR_OK) {
        err = group_get(snapshot->txn, lookup->place.group, &group);
    }
    lookup->err = err;
    if (lookup->err == ERR_OK) {
        lookup->state = group.state;
        lookup->here = group_role_seen(&group, lookup->self) == RAFT_VOTER;
        lookup->lack = group_space_shortage(web->node, &group);
    }
    if (lookup->err == ERR_OK && !lookup->here && node_level(web->node) < LEVEL_OF_FORWARDING) {
        find_redirect_address(lookup, snapshot->txn, &group);
    } else if (lookup->err == ERR_OK && !lookup->here) {
        lookup->place.via = node_group_forward_target(web->edge, &group, &lookup->place.other);
    }
}

static void redirect_to_replica(const struct web_ask *request, const char *address)
{
    char location[LOCATION_MAX];
    int len =
        snprintf(location, sizeof(location), "http://%s%.*s%s%.*s", address,
                 BYTES_PRINT(request->http->path), request->http->query.text.len > 0 ? "?" : "",
                 BYTES_PRINT(request->http->query.text));
    if (len < 0 || (size_t)len >= sizeof(location)) {
        web_refuse(request->frontend, request->http, ERR_TOO_LARGE,
                   "the path is too long to be redirected: the limit is %d bytes for the whole URL",
                   LOCATION_MAX - 1);
        return;
    }
    struct http_field field = {BYTES_LITERAL("Location"), bytes_of_str(location)};
    http_respond(request->http,
                 &(struct http_answer){.status = 307, .fields = &field, .field_count = 1});
}

static void respond_group_missing(struct web_read *web_read, const struct node_snapshot *snapshot,
                                  uint64_t index)
{
    (void)index;
    struct group_existence_read *read = CONTAINER_OF(web_read, struct group_existence_read, read);
    struct group group;
    bool gone = group_get(snapshot->txn, read->group, &group) == ERR_NOT_FOUND;
    web_refuse(
        read->request.frontend, read->request.http, gone ? ERR_NOT_FOUND : ERR_NO_LEADER, "%s",
        gone ? "no such data group" : "this node has only just learned of the group: try again");
}

/* Rejects a request for an unknown group. This node's state may be stale, so a consistent read
 * decides which error is sent. */
static void reject_unknown_group(const struct web_ask *request, raft_group_id group)
{
    struct group_existence_read *read = web_op_new(request->frontend, request->http, sizeof(*read));
    if (read != NULL) {
        read->request = *request;
        read->group = group;
        read->read.consistency = NODE_CONSISTENT;
        read->read.answer = respond_group_missing;
        web_read_start(&read->read);
    }
}

bool api_group_find(const struct web_ask *request, raft_group_id group,
                    struct api_group_place *ret_place)
{
    struct web *web = request->frontend->web;
    struct group_lookup lookup = {.reading = {.done = on_group_lookup},
                                  .request = request,
                                  .place = {.group = group},
                                  .self = node_config(web->node)->id};
    struct node_call call = web_call(request->http);
    enum err err = node_read(web->edge, &call, NODE_STALE, &lookup.reading);
    if (err == ERR_OK) {
        err = lookup.err;
    }
    if (err == ERR_NOT_FOUND) {
        reject_unknown_group(request, group);
    } else if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s", err_text(err));
    } else if (lookup.state != GROUP_SERVING) {
        web_refuse(request->frontend, request->http, ERR_NO_LEADER,
                   "the group is being created: try again");
    } else if (!lookup.here && lookup.address[0] != '\0') {
        redirect_to_replica(request, lookup.address);
    } else if (!lookup.here && lookup.place.via == 0) {
        web_refuse(request->frontend, request->http, ERR_NO_LEADER,
                   "no replica of the group is reachable");
    } else if (lookup.lack != NODE_LACKS_NOTHING && request->http->method == HTTP1_METHOD_PUT) {
        web_refuse(request->frontend, request->http, ERR_NO_SPACE, "%s",
                   node_lack_text(lookup.lack));
    } else {
        *ret_place = lookup.place;
        return true;
    }
    return false;
}

static enum err read_group_row(void *context, struct table_txn *txn)
{
    struct group *group = context;
    return group_get(txn, group->id, group);
}

void api_group_pick_replica_with_space(const struct web_ask *request, struct api_group_place *place)
{
    const struct web *web = request->frontend->web;
    const raft_node_id self = node_config(web->node)->id;
    struct group group = {.id = place->group};
    if (node_level(web->node) < LEVEL_FOURTH ||
        !node_is_full_for_messages(web->node, place->via != 0 ? place->via : self) ||
        node_peek(web->edge, 0, read_group_row, &group) != ERR_OK) {
        return;
    }
    raft_node_id voters[GROUP_MEMBERS_MAX];
    const uint32_t count = group_list_voters(&group, voters);
    for (uint32_t i = 0; i < count; i++) {
        if (node_stores_messages(web->node, voters[i])) {
            place->via = voters[i] != self ? voters[i] : 0;
            return;
        }
    }
}
