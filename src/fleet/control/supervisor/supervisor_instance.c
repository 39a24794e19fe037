/* Maintains the supervisor's set of instances, and executes the steps that the state machine in
 * lifecycle.h decides. */
#include "mem/mem.h"
#include "supervisor/supervisor_priv.h"
#include "supervisor/supervisor_static_site.h"
#include "text/text.h"

/* time budget per loop iteration, after which the other controllers run */
#define TENDING_SLICE CLK_MS(2)

enum {
    INSTANCE_CHUNK_BYTES = 512 /* smaller than usual, because each instance has an arena */
};

/* ---- the set of instances -------------------------------------------------------------------- */

bool supervised_key_parse(struct bytes id, struct supervised_key *ret_key)
{
    size_t digits = id.len;
    uint64_t number = 0;
    while (digits > 0 && id.data[digits - 1] != '-') {
        digits--;
    }
    if (digits < 2 || text_parse_u64(bytes_from(id, digits), &number) != ERR_OK ||
        number > UINT32_MAX) {
        return false;
    }
    ret_key->number = (uint32_t)number;
    return bytes_to_cstr(bytes_of(id.data, digits - 1), ret_key->name, sizeof(ret_key->name)) ==
           ERR_OK;
}

static uint64_t hash_supervised(const struct supervisor *s, const struct supervised_key *key)
{
    return hash_bytes(s->seed, bytes_of_str(key->name)) ^ hash_u64(key->number);
}

static bool supervised_has_key(const struct map_node *node, const void *key)
{
    const struct supervised_key *own = &CONTAINER_OF_CONST(node, struct supervised, by_key)->key;
    const struct supervised_key *wanted = key;
    return own->number == wanted->number && strcmp(own->name, wanted->name) == 0;
}

struct supervised *supervised_find(const struct supervisor *s, const struct supervised_key *key)
{
    struct map_node *node =
        map_find(&s->instances, hash_supervised(s, key), supervised_has_key, key);
    return node != NULL ? CONTAINER_OF(node, struct supervised, by_key) : NULL;
}

struct supervised *supervised_add(struct supervisor *s, const struct supervised_key *key)
{
    /* one allocation per table row, shim or registry entry */
    struct supervised *it = mem_alloc(sizeof(*it));
    it->supervisor = s;
    it->key = *key;
    it->id = fleet_instance_id(bytes_of_str(key->name), key->number, it->id_text);
    it->life.desired = FLEET_SERVING;
    it->probes[LIFECYCLE_READY].of = it->probes[LIFECYCLE_LIVE].of = it;
    arena_init(&it->arena, INSTANCE_CHUNK_BYTES, SIZE_MAX);
    list_init(&it->due);
    list_init(&it->metered);
    list_init(&it->listed);
    list_init(&it->unreported);
    map_insert(&s->instances, &it->by_key, hash_supervised(s, key));
    supervisor_removal_watch(s);
    if (s->trust != LIFECYCLE_CONFIRMED) {
        supervisor_rows_confirm(s);
    }
    return it;
}

void supervised_free(struct supervised *it)
{
    struct supervisor *s = it->supervisor;
    supervised_probes_cancel(it);
    supervised_unequip(it);
    load_report_drain_cancel(s->beside.gauges, &it->drain);
    discovery_write_cancel(&it->write);
    loop_timer_cancel(s->controller.loop, &it->timer);
    list_remove(&it->due);
    list_remove(&it->metered);
    list_remove(&it->listed);
    list_remove(&it->unreported);
    map_remove(&s->instances, &it->by_key);
    arena_done(&it->arena);
    mem_free(it->text);
    mem_free(it);
}

void supervised_say(struct supervised *it, struct bytes text)
{
    mem_free(it->text);
    it->text = text.len > 0 ? mem_dup_bytes(text) : NULL;
    supervised_touch(it);
}

void supervised_refuse(struct supervised *it, const char *why)
{
    it->cause = FLEET_NOT_ENDED;
    it->memo.was_lost = false;
    lifecycle_set_process_state(&it->life, LIFECYCLE_GIVEN_UP, false, supervised_now(it));
    supervised_say(it, bytes_of_str(why));
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void on_instance_drained(struct load_report_drain *drain)
{
    struct supervised *it = CONTAINER_OF(drain, struct supervised, drain);
    it->life.has_requests = false;
    supervised_touch(it);
}

static void drain_instance(struct supervised *it)
{
    if (!it->is_draining) {
        it->is_draining = true;
        it->drain.done = on_instance_drained;
        load_report_drain_start(it->supervisor->beside.gauges, it->id, &it->drain);
    }
}

static void do_life_step(struct supervised *it, const struct lifecycle_step *step)
{
    const clk_ns now = supervised_now(it);
    switch (step->action) {
    case LIFECYCLE_PREPARE:
    case LIFECYCLE_START:
        if (now >= it->again_at) {
            (step->action == LIFECYCLE_PREPARE ? supervised_equip : supervised_launch)(it);
        }
        supervised_wake(it, it->again_at > now ? it->again_at : CLK_NEVER);
        break;
    case LIFECYCLE_CLAIM:
        it->life.is_claimed = true;
        /* evaluate again: an earlier server's claim on this one-shot run may be in the table by
         * now */
        supervised_touch(it);
        break;
    case LIFECYCLE_RESTART:
        shim_fail_run(it->shim, step->cause == FLEET_TIMED_OUT ? SHIM_TIMED_OUT : SHIM_NOT_ALIVE);
        break;
    case LIFECYCLE_DRAIN:
        drain_instance(it);
        break;
    case LIFECYCLE_STOP:
        it->life.is_stopped = true;
        load_report_drain_cancel(it->supervisor->beside.gauges, &it->drain);
        shim_stop(it->shim);
        break;
    case LIFECYCLE_REPLACE_SHIM:
        supervised_renew(it);
        supervised_touch(it);
        break;
    case LIFECYCLE_END:
        it->cause = step->cause;
        lifecycle_set_process_state(&it->life, LIFECYCLE_ENDED, false, now);
        supervised_say(
            it,
            bytes_of_str(step->cause == FLEET_LOST
                             ? "its shim process or its machine was lost, so it is not run again"
                             : ""));
        break;
    case LIFECYCLE_WAIT:
    case LIFECYCLE_FORGET:
        break;
    }
}

static void tend_supervised(struct supervised *it)
{
    struct supervisor *s = it->supervisor;
    loop_timer_cancel(s->controller.loop, &it->timer);
    supervised_resume(it);
    if (it->shim != NULL) {
        supervised_static_keep(it);
    }
    (void)supervised_container_set_probes(it); /* a failure is reported at the launch */
    supervised_probes_look(it);
    /* A removed node can neither deregister an instance nor learn when the gateways have drained
     * its requests. */
    const bool is_member = !s->removal.is_removed;
    it->life.is_registered = is_member && (list_linked(&it->listed) || it->is_writing);
    it->life.has_requests = is_member && (it->life.has_requests || it->life.is_registered);
    const struct lifecycle_step step = lifecycle_next_step(&it->life, supervised_now(it));
    if (step.action == LIFECYCLE_FORGET) {
        supervisor_rows_look(s, &it->key);
        supervised_retire(it);
        supervised_free(it);
        return;
    }
    it->state = step.state;
    supervised_wake(it, step.action == LIFECYCLE_RESTART ? CLK_NEVER : step.due);
    supervised_list(it, step.is_registered);
    do_life_step(it, &step);
    supervised_probes_tend(it);
    if (!list_linked(&it->due)) {
        supervised_report(it);
    }
}

static void tend_due_instances(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, tending);
    const clk_ns until = loop_clock() + TENDING_SLICE;
    while (!list_empty(&s->due)) {
        tend_supervised(CONTAINER_OF(list_pop_front(&s->due), struct supervised, due));
        if (!list_empty(&s->due) && loop_clock() >= until) {
            loop_timer_set(s->controller.loop, timer, loop_clock(), tend_due_instances);
            return;
        }
    }
}

void supervised_touch(struct supervised *it)
{
    struct supervisor *s = it->supervisor;
    if (!list_linked(&it->due)) {
        list_push_back(&s->due, &it->due);
    }
    if (!loop_timer_is_set(&s->tending)) {
        loop_timer_set(s->controller.loop, &s->tending, 0, tend_due_instances);
    }
}

static void on_instance_due(struct loop_timer *timer)
{
    supervised_touch(CONTAINER_OF(timer, struct supervised, timer));
}

void supervised_wake(struct supervised *it, clk_ns at)
{
    if (at < (loop_timer_is_set(&it->timer) ? it->timer.node.key : CLK_NEVER)) {
        loop_timer_set(it->supervisor->controller.loop, &it->timer, at, on_instance_due);
    }
}
