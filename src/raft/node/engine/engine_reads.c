/* Engine: reads whose index is known and not yet applied here.
 *
 * For group 1 the edges wait by themselves, because the ring brings them the applied index; of the
 * other groups they know nothing. A read that waits is good whoever leads meanwhile, as long as
 * this node has the entries: what is committed here is applied in the end. What is not may never
 * come, to a node that is cut off or was removed: those reads are to be asked again when the leader
 * changes. A snapshot that covers the index is as good as the entries. */
#include "check/check.h"
#include "engine/engine_priv.h"
#include "mem/mem.h"

struct waiting_read {
    struct list link;
    uint64_t tag;
    raft_index index;
};

static void answer(struct engine *engine, struct engine_group *group, struct list *link,
                   enum err err)
{
    struct waiting_read *read = CONTAINER_OF(link, struct waiting_read, link);
    list_remove(link);
    group->read_count--;
    engine->waiting_reads--;
    engine->env.read_done(engine->env.self, read->tag, err, err == ERR_OK ? read->index : 0);
    mem_free(read);
}

bool engine_reads_are_full(const struct engine_group *group)
{
    return group->read_count >= ENGINE_READS_MAX;
}

void engine_read_known(struct engine *engine, struct engine_group *group, uint64_t tag,
                       raft_index index)
{
    if (group->id == 1 || index <= group->applied) {
        engine->env.read_done(engine->env.self, tag, ERR_OK, index);
        return;
    }
    /* Indices rise but for answers of an old leader. Waiting longer than it must harms no read, and
     * so the first one is always the first to be answered. */
    if (!list_empty(&group->reads)) {
        raft_index last = CONTAINER_OF(group->reads.prev, struct waiting_read, link)->index;
        index = last > index ? last : index;
    }
    struct waiting_read *read = mem_alloc(sizeof(*read));
    read->tag = tag;
    read->index = index;
    list_push_back(&group->reads, &read->link);
    group->read_count++;
    engine->waiting_reads++;
}

bool engine_has_waiting_reads(const struct engine *engine)
{
    return engine->waiting_reads > 0;
}

void engine_reads_applied(struct engine *engine, struct engine_group *group)
{
    while (!list_empty(&group->reads) &&
           CONTAINER_OF(group->reads.next, struct waiting_read, link)->index <= group->applied) {
        answer(engine, group, group->reads.next, ERR_OK);
    }
}

void engine_reads_fail(struct engine *engine, struct engine_group *group, raft_index after)
{
    while (!list_empty(&group->reads) &&
           CONTAINER_OF(group->reads.prev, struct waiting_read, link)->index > after) {
        answer(engine, group, group->reads.prev, ERR_NO_LEADER);
    }
}

void engine_reads_done(struct engine *engine, struct engine_group *group)
{
    engine->waiting_reads -= group->read_count;
    struct list *link = NULL;
    while ((link = list_pop_front(&group->reads)) != NULL) {
        mem_free(CONTAINER_OF(link, struct waiting_read, link));
    }
}
