/* Reports the instances that their shims have evicted, as an event and as a problem. */
#include "log/log.h"
#include "supervisor/supervisor_priv.h"

#include <stdio.h>

/* An evicted instance is replaced soon, so its eviction stays listed for this long. */
#define EVICTION_LISTED CLK_S(300)

void supervised_record_eviction(struct supervised_instance *it, struct bytes reason)
{
    struct recent_eviction *all = it->supervisor->evictions;
    struct recent_eviction *slot = all;
    if (it->manifest.backup.scratch) {
        return; /* the verification reports the reason */
    }
    for (size_t i = 0; i < SUPERVISOR_EVICTIONS_KEPT; i++) {
        if (strcmp(all[i].key.name, it->key.name) == 0) {
            slot = &all[i];
            break;
        }
        slot = all[i].until < slot->until ? &all[i] : slot;
    }
    slot->key = it->key;
    slot->until = supervised_loop_time(it) + EVICTION_LISTED;
    (void)snprintf(slot->reason.text, sizeof(slot->reason.text), "%.*s", BYTES_PRINT(reason));
    log_event(LOG_INSTANCE_EVICTED, "instance=%.*s detail=%s", BYTES_PRINT(it->id),
              slot->reason.text);
}

static enum err forget_removed_services_evictions(void *context, struct table_txn *txn)
{
    struct supervisor *s = context;
    for (size_t i = 0; i < SUPERVISOR_EVICTIONS_KEPT; i++) {
        struct recent_eviction *eviction = &s->evictions[i];
        struct fleet_row row;
        if (eviction->until > 0 &&
            fleet_get_row(txn, FLEET_SERVICE, bytes_of_str(eviction->key.name), 0, &row) ==
                ERR_NOT_FOUND) {
            eviction->until = 0;
        }
    }
    return ERR_OK;
}

enum err supervisor_list_eviction_problems(struct problem_source *source,
                                           struct problem_list *found)
{
    struct supervisor *s = CONTAINER_OF(source, struct supervisor, problem_source);
    const char *node = node_config(s->controller.node)->name;
    for (size_t i = 0; i < SUPERVISOR_EVICTIONS_KEPT; i++) {
        const struct recent_eviction *eviction = &s->evictions[i];
        if (loop_now(s->controller.loop) < eviction->until) {
            TRY(node_peek(s->controller.edge, 0, forget_removed_services_evictions, s));
        }
        if (loop_now(s->controller.loop) < eviction->until) {
            problem_add(found, &(struct problem){
                                   .code = PROBLEM_INSTANCE_EVICTED,
                                   .subject = bytes_of_str(eviction->key.name),
                                   .part = bytes_of_str(node),
                                   .params = {PROBLEM_STRING("detail", eviction->reason.text)}});
        }
    }
    return ERR_OK;
}
