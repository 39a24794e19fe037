/* Who is short of room on the disk or in the state: every node tells, every node counts.
 *
 * One full disk costs no writes: its node stops, and the others go on. A majority of full disks
 * would be the end of all writes, deletes among them; so when those voters that are there and have
 * room are no majority, all doors refuse what adds data (node/node_room.c). Data groups have voters
 * of their own, workers among them: the same is asked for each when it is written to. */
#include "members/members_priv.h"

#include "broadcast/news.h"

static uint8_t room_of(enum node_lack lack)
{
    return lack == NODE_LACKS_NOTHING ? NODE_ROOM_ENOUGH
           : lack == NODE_LACKS_STATE ? NODE_ROOM_FULL
                                      : NODE_ROOM_SHORT;
}

static void on_fact(void *context, const struct news_fact *fact)
{
    uint8_t *rooms = context;
    if (fact->node <= NODE_ID_MAX && rooms[fact->node] == NODE_ROOM_ENOUGH) {
        rooms[fact->node] =
            room_of(fact->value.len > 0 ? (enum node_lack)fact->value.data[0] : NODE_LACKS_DISK);
    }
}

static void tell(struct members *members, enum node_lack lack)
{
    const struct bytes nothing = {NULL, 0};
    const uint8_t what = (uint8_t)lack;
    if (lack == members->told_lack) {
        return;
    }
    members->told_lack = lack;
    if (lack == NODE_LACKS_NOTHING) {
        news_drop(members->edge, NEWS_ROOM, nothing);
    } else if (news_put(members->edge, NEWS_ROOM, nothing, bytes_of(&what, 1)) != ERR_OK) {
        members->told_lack = NODE_LACKS_NOTHING; /* there is too much news: again in a moment */
    }
}

static void on_crowded(void *context, const struct news_fact *fact)
{
    bool *crowded = context;
    if (fact->node <= NODE_ID_MAX) {
        crowded[fact->node] = true;
    }
}

/* The streams give way before that: node_refuses_messages. */
static void look_for_crowded(struct members *members)
{
    const struct bytes nothing = {NULL, 0};
    bool crowded[NODE_ID_MAX + 1] = {false};
    bool is_crowded = members->status.room.budget.owes[BUDGET_STREAMS] > 0;
    if (is_crowded && !members->told_crowded) {
        members->told_crowded = news_put(members->edge, NEWS_CROWDED, nothing, nothing) == ERR_OK;
    } else if (!is_crowded && members->told_crowded) {
        members->told_crowded = false;
        news_drop(members->edge, NEWS_CROWDED, nothing);
    }
    news_each(members->edge, NEWS_CROWDED, on_crowded, crowded);
    crowded[members->status.self] = is_crowded;
    node_note_crowded(members->edge, crowded);
}

/* Of a joint configuration all voters count alike: the change ends soon. */
static enum node_lack voters_lack_room(const struct members *members)
{
    const struct raft_config *config = &members->status.meta.config;
    raft_node_id voters[RAFT_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        if (raft_member_votes(&config->members[i])) {
            voters[count++] = config->members[i].node;
        }
    }
    return node_lacks_room(members->node, voters, count);
}

void members_room_tick(struct members *members)
{
    uint8_t rooms[NODE_ID_MAX + 1] = {NODE_ROOM_UNKNOWN};
    enum node_lack lack = node_room_look(members->edge);
    tell(members, lack);
    node_status_get(members->edge, &members->status);
    for (uint32_t i = 0; i < members->status.peer_count; i++) {
        const struct node_peer_status *peer = &members->status.peers[i];
        rooms[peer->id] = peer->connected ? NODE_ROOM_ENOUGH : NODE_ROOM_UNKNOWN;
    }
    news_each(members->edge, NEWS_ROOM, on_fact, rooms);
    rooms[members->status.self] = room_of(lack);
    node_note_rooms(members->edge, rooms);
    node_refuse_data(members->edge, voters_lack_room(members));
    look_for_crowded(members);
}
