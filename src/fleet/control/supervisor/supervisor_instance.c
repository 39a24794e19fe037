/* Maintains the supervisor's set of instances, and executes the steps that the state machine in
 * lifecycle.h decides. */
#include "ingest/ingest_service.h"
#include "manifest/manifest_volume.h"
#include "mem/mem.h"
#include "shim/spawner.h"
#include "supervisor/supervisor_priv.h"
#include "text/text.h"

#include <stdatomic.h>
#include <string.h>

/* time budget per loop iteration, after which the other controllers run */
#define EVALUATION_SLICE CLK_MS(2)

enum {
    INSTANCE_CHUNK_BYTES = 512 /* smaller than usual, because each instance has an arena */
};

/* ---- the set of instances -------------------------------------------------------------------- */

bool supervised_key_parse(struct bytes id, struct supervised_instance_key *ret_key)
{
    struct bytes name;
    return fleet_instance_id_parse(id, &name, &ret_key->number) &&
           bytes_to_cstr(name, ret_key->name, sizeof(ret_key->name)) == ERR_OK;
}

static uint64_t hash_instance_key(const struct supervisor *s,
                                  const struct supervised_instance_key *key)
{
    return hash_bytes(s->seed, bytes_of_str(key->name)) ^ hash_u64(key->number);
}

static bool supervised_has_key(const struct map_node *node, const void *key)
{
    const struct supervised_instance_key *own =
        &CONTAINER_OF_CONST(node, struct supervised_instance, by_key)->key;
    const struct supervised_instance_key *wanted = key;
    return own->number == wanted->number && strcmp(own->name, wanted->name) == 0;
}

struct supervised_instance *supervised_find(const struct supervisor *s,
                                            const struct supervised_instance_key *key)
{
    struct map_node *node =
        map_find(&s->instances, hash_instance_key(s, key), supervised_has_key, key);
    return node != NULL ? CONTAINER_OF(node, struct supervised_instance, by_key) : NULL;
}

struct supervised_instance *supervised_add(struct supervisor *s,
                                           const struct supervised_instance_key *key)
{
    /* one allocation per table row, shim or registry entry */
    struct supervised_instance *it = mem_alloc(sizeof(*it));
    it->supervisor = s;
    it->key = *key;
    it->id = fleet_instance_id(bytes_of_str(key->name), key->number, it->id_text);
    it->lifecycle.desired = FLEET_SERVING;
    direct_callers_init(&it->callers, s->controller.edge, bytes_of_str(it->key.name), key->number);
    it->probes[LIFECYCLE_READY].instance = it->probes[LIFECYCLE_LIVE].instance = it;
    it->progress.probe.instance = it;
    arena_init(&it->arena, INSTANCE_CHUNK_BYTES, SIZE_MAX);
    list_init(&it->due);
    list_init(&it->metered);
    list_init(&it->registered);
    list_init(&it->unreported);
    map_insert(&s->instances, &it->by_key, hash_instance_key(s, key));
    supervisor_removal_watch(s);
    if (s->trust != LIFECYCLE_CONFIRMED) {
        supervisor_request_quorum_read(s);
    }
    return it;
}

void supervised_free(struct supervised_instance *it)
{
    struct supervisor *s = it->supervisor;
    supervised_probes_cancel(it);
    supervised_release_resources(it);
    load_report_drain_cancel(s->deps.reporter, &it->drain);
    discovery_write_cancel(&it->write);
    direct_callers_done(&it->callers);
    loop_timer_cancel(s->controller.loop, &it->timer);
    list_remove(&it->due);
    list_remove(&it->metered);
    list_remove(&it->registered);
    list_remove(&it->unreported);
    map_remove(&s->instances, &it->by_key);
    ingest_remove_secrets(it->masked_secrets);
    arena_done(&it->arena);
    buf_done(&it->progress.backlog.abandoned);
    mem_free(it->text);
    mem_free(it);
}

void supervised_set_status_message(struct supervised_instance *it, struct bytes text)
{
    mem_free(it->text);
    it->text = text.len > 0 ? mem_dup_bytes(text) : NULL;
    supervised_schedule_evaluation(it);
}

void supervised_fail_permanently(struct supervised_instance *it, const char *why)
{
    it->cause = FLEET_NOT_ENDED;
    it->memo.was_lost = false;
    lifecycle_set_process_state(&it->lifecycle, LIFECYCLE_GIVEN_UP, false,
                                supervised_loop_time(it));
    supervised_set_status_message(it, bytes_of_str(why));
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void on_instance_drained(struct instance_drain_request *drain)
{
    struct supervised_instance *it = CONTAINER_OF(drain, struct supervised_instance, drain);
    it->lifecycle.has_requests = false;
    supervised_schedule_evaluation(it);
}

static void drain_instance(struct supervised_instance *it)
{
    if (!it->is_draining) {
        it->is_draining = true;
        it->drain.done = on_instance_drained;
        it->drain.is_urgent = it->manifest.exclusive || manifest_stops_first(&it->manifest);
        load_report_drain_start(it->supervisor->deps.reporter, it->id, &it->drain);
    }
}

static atomic_bool is_machine_shutting_down;

void supervisor_set_shutting_down(bool is_shutting_down)
{
    atomic_store(&is_machine_shutting_down, is_shutting_down);
}

/* Returns true if the action would lead to a start while the machine shuts down, or while the node
 * has lost its isolation. */
static bool hold_back_start(struct supervised_instance *it, enum lifecycle_action action)
{
    const bool is_unsafe = spawner_has_lost_isolation(it->supervisor->deps.spawner);
    const char *message = is_unsafe ? SUPERVISOR_ISOLATION_LOST : "the machine is shutting down";
    const bool is_held =
        (action == LIFECYCLE_PREPARE || action == LIFECYCLE_CLAIM || action == LIFECYCLE_START) &&
        (is_unsafe || atomic_load(&is_machine_shutting_down));
    const bool has_message = it->text != NULL && strcmp(it->text, message) == 0;
    if (is_held != has_message) {
        supervised_set_status_message(it, bytes_of_str(is_held ? message : ""));
    }
    if (!is_held) {
        return false;
    }
    /* The shutdown may be canceled, which a signal handler cannot announce to the loop. */
    supervised_schedule_evaluation_at(it, supervised_loop_time(it) + CLK_S(1));
    return true;
}

static void execute_lifecycle_step(struct supervised_instance *it,
                                   const struct lifecycle_step *step)
{
    const clk_ns now = supervised_loop_time(it);
    switch (hold_back_start(it, step->action) ? LIFECYCLE_WAIT : step->action) {
    case LIFECYCLE_PREPARE:
    case LIFECYCLE_START:
        if (now >= it->retry_at) {
            (step->action == LIFECYCLE_PREPARE ? supervised_acquire_resources
                                               : supervised_launch)(it);
        }
        supervised_schedule_evaluation_at(it, it->retry_at > now ? it->retry_at : CLK_NEVER);
        break;
    case LIFECYCLE_CLAIM:
        it->lifecycle.is_claimed = true;
        /* evaluate again: an earlier server's claim on this one-shot run may be in the table by
         * now */
        supervised_schedule_evaluation(it);
        break;
    case LIFECYCLE_RESTART:
        shim_stop_run_as_failed(it->shim,
                                step->cause == FLEET_TIMED_OUT ? SHIM_TIMED_OUT : SHIM_NOT_ALIVE);
        break;
    case LIFECYCLE_DRAIN:
        drain_instance(it);
        break;
    case LIFECYCLE_STOP:
        it->lifecycle.is_stopped = true;
        load_report_drain_cancel(it->supervisor->deps.reporter, &it->drain);
        shim_stop(it->shim);
        break;
    case LIFECYCLE_REPLACE_SHIM:
        supervised_reset_for_new_shim(it);
        supervised_schedule_evaluation(it);
        break;
    case LIFECYCLE_END:
        it->cause = step->cause;
        lifecycle_set_process_state(&it->lifecycle, LIFECYCLE_ENDED, false, now);
        supervised_set_status_message(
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

static void evaluate_instance(struct supervised_instance *it)
{
    struct supervisor *s = it->supervisor;
    loop_timer_cancel(s->controller.loop, &it->timer);
    supervised_restore_readiness(it);
    if (it->shim != NULL) {
        supervised_static_pin_old_releases(it);
    }
    (void)supervised_container_set_probes(it); /* a failure is reported at the launch */
    supervised_mark_ready_without_probe(it);
    /* A removed node can neither deregister an instance nor learn when the gateways have drained
     * its requests. */
    const bool is_member = !s->removal.is_removed;
    it->lifecycle.is_registered = is_member && (list_linked(&it->registered) || it->is_writing);
    it->lifecycle.has_requests =
        is_member && (it->lifecycle.has_requests || it->lifecycle.is_registered);
    supervised_schedule_evaluation_at(
        it, direct_callers_update(&it->callers, &it->lifecycle, it->ports[0].number));
    const struct lifecycle_step step =
        lifecycle_next_step(&it->lifecycle, supervised_loop_time(it));
    if (step.action == LIFECYCLE_FORGET) {
        supervisor_reread_desired_state(s, &it->key);
        supervised_detach_and_stop_shim(it);
        supervised_free(it);
        return;
    }
    it->state = step.state;
    if (it->state == FLEET_READY && it->shim != NULL) {
        shim_note_ready(it->shim, it->lifecycle.has_served,
                        manifest_is_second_edition(&it->manifest));
    }
    it->awaits_callers = step.awaits_callers;
    supervised_schedule_evaluation_at(it, step.action == LIFECYCLE_RESTART ? CLK_NEVER : step.due);
    supervised_sync_registration(it, step.is_registered);
    execute_lifecycle_step(it, &step);
    supervised_probes_schedule(it);
    supervised_follow_password(it);
    if (!list_linked(&it->due)) {
        supervised_queue_report(it);
    }
}

static void evaluate_due_instances(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, evaluate_timer);
    const clk_ns until = loop_clock() + EVALUATION_SLICE;
    while (!list_empty(&s->due)) {
        evaluate_instance(CONTAINER_OF(list_pop_front(&s->due), struct supervised_instance, due));
        if (!list_empty(&s->due) && loop_clock() >= until) {
            loop_timer_set(s->controller.loop, timer, loop_clock(), evaluate_due_instances);
            return;
        }
    }
}

void supervised_schedule_evaluation(struct supervised_instance *it)
{
    struct supervisor *s = it->supervisor;
    if (!list_linked(&it->due)) {
        list_push_back(&s->due, &it->due);
    }
    if (!loop_timer_is_set(&s->evaluate_timer)) {
        loop_timer_set(s->controller.loop, &s->evaluate_timer, 0, evaluate_due_instances);
    }
}

static void on_instance_due(struct loop_timer *timer)
{
    supervised_schedule_evaluation(CONTAINER_OF(timer, struct supervised_instance, timer));
}

void supervised_schedule_evaluation_at(struct supervised_instance *it, clk_ns at)
{
    if (at < (loop_timer_is_set(&it->timer) ? it->timer.node.key : CLK_NEVER)) {
        loop_timer_set(it->supervisor->controller.loop, &it->timer, at, on_instance_due);
    }
}
