/* Schedules the log store's blocking operations ("tasks") as background jobs. Tasks run one at a
 * time in the order in which they were queued, except that removals go first.
 *
 * While a unit has a task, no other operation may use the unit. */
#include "logstore/logstore_priv.h"

/* how long the memory for sealing is kept for the next segment */
#define SEAL_MEMORY_KEPT CLK_S(3)

void chores_add(struct logstore *store, struct unit *unit, enum chore_kind kind)
{
    CHECK(unit->chore == CHORE_NONE);
    unit->chore = kind;
    list_remove(&unit->link);
    (kind == CHORE_REMOVE ? list_push_front : list_push_back)(&store->chores, &unit->link);
    logstore_wake(store);
}

static void after_chore(struct logstore *store, const struct chore *chore, struct unit *unit)
{
    if (chore->kind == CHORE_REMOVE) {
        store->leaving -= unit->bytes;
        unit_set(store, unit, (struct unit_facts){0});
    } else if (chore->kind != CHORE_SCRAP) {
        unit_set(store, unit, chore->facts);
    }
    if (chore->kind == CHORE_SEAL) {
        store->counts.seals++;
        store->sealed_at = store->now;
    }
    if (chore->kind != CHORE_CHECK && chore->kind != CHORE_SCRAP) {
        unit->is.is_fresh = chore->kind == CHORE_SEAL;
    }
    unit->checks_left = chore->kind == CHORE_SCRAP ? unit->checks_left : 0;
    unit_look(store, unit);
}

/* Applies the result of CHORE_PURGE. A renamed file has replaced the part even if the task then
 * failed. */
static void after_purge(struct logstore *store, const struct chore *chore, struct unit *unit)
{
    if (chore->is_renamed) {
        unit_set(store, unit, chore->facts);
    }
    if (chore->err == ERR_OK) {
        unit->purged = chore->generation;
    } else if (!store->is_stopping) {
        purge_failed(store);
        logstore_complain(store, &chore->note);
    }
    if (chore->err == ERR_CORRUPT) {
        unit_doubt(store, unit);
    }
    unit_look(store, unit);
}

static void after_failed_chore(struct logstore *store, const struct chore *chore, struct unit *unit)
{
    struct unit_facts facts = unit_facts(unit);
    const bool was_damaged = facts.copy.is_damaged;
    const bool says_nothing = chore->err == ERR_NO_SPACE || chore->err == ERR_FULL;
    const bool has_lost_part = chore->is_renamed && facts.copy.is_sealed;
    if (has_lost_part) {
        /* The renamed file has replaced the old part, at least until a power failure. */
        facts = chore->facts;
    }
    if (has_lost_part ||
        (!says_nothing && (chore->kind == CHORE_SEAL || chore->kind == CHORE_CHECK))) {
        /* The mark stays until another node's copy replaces the file, or a retry succeeds. */
        facts.copy.is_damaged = true;
        if (chore->err == ERR_CORRUPT || !facts.copy.is_sealed) {
            unit->checks_left = 0;
        } else if (has_lost_part || !was_damaged) {
            unit->checks_left = LOGSTORE_CHECKS;
        } else if (unit->checks_left > 0) {
            unit->checks_left--;
        }
        unit_set(store, unit, facts);
    }
    if (chore->kind == CHORE_REMOVE || chore->kind == CHORE_SCRAP) {
        unit->chore = chore->kind;
        list_push_back(&store->chores, &unit->link);
    } else if (says_nothing || !was_damaged) {
        /* Otherwise the periodic sweep evaluates the unit again. */
        unit_look(store, unit);
    }
    if (chore->err == ERR_NO_SPACE) {
        logstore_fail(store, chore->err, &chore->note);
    } else {
        logstore_complain(store, &chore->note);
    }
    store->chores_from = store->now + LOGSTORE_ROUND;
}

static void on_chore_done(struct job *job)
{
    struct chore *chore = CONTAINER_OF(job, struct chore, job);
    struct logstore *store = chore->store;
    struct unit *unit = chore->unit;
    if (unit == NULL && chore->err == ERR_OK) {
        store->disk = chore->disk;
    } else if (unit == NULL) {
        logstore_fail(store, chore->err, &chore->note);
    } else {
        unit->chore = CHORE_NONE;
        unit->installed = chore->err;
        unit_set_draft(store, unit, 0);
        unit->purged = chore->is_renamed ? 0 : unit->purged;
        if (chore->kind == CHORE_PURGE) {
            after_purge(store, chore, unit);
        } else if (chore->err == ERR_OK) {
            after_chore(store, chore, unit);
        } else if (!store->is_stopping) {
            after_failed_chore(store, chore, unit);
        }
    }
    store->wants_disk = false;
    chore->kind = CHORE_NONE;
    logstore_wake(store);
}

static void begin_chore(struct logstore *store, struct unit *unit)
{
    struct chore *chore = &store->chore;
    buf_done(&chore->deletions);
    *chore = (struct chore){.job = {.work = files_work, .done = on_chore_done, .rank = JOB_SEAL},
                            .store = store,
                            .kind = unit != NULL ? unit->chore : CHORE_MAKE_DISK,
                            .unit = unit,
                            .disk = store->disk};
    if (unit != NULL) {
        chore->key = unit->is.key;
        chore->facts = unit_facts(unit);
        chore->file = unit->file;
    }
    if (chore->kind == CHORE_PURGE) {
        buf_init(&chore->deletions, DELETION_LIST_BYTES_MAX);
        CHECK_OK(buf_append(&chore->deletions, buf_bytes(&store->purging.list)));
        chore->generation = store->purging.generation;
    }
    if (store->env.run(store->env.self, &chore->job) != ERR_OK) {
        chore->kind = CHORE_NONE; /* A later call of logstore_turn retries. */
        chore->file = NULL;
    } else if (unit != NULL) {
        list_remove(&unit->link);
        unit->file = NULL;
        unit->has_draft = false;
    }
}

static void scrub_next_part(struct logstore *store)
{
    for (size_t at = units_place(store, store->scrubbed); at < store->unit_count; at++) {
        struct unit *unit = store->units[at];
        if (unit->is.mine.is_sealed && !unit_is_busy(unit) &&
            segment_placement_key_cmp(unit->is.key, store->scrubbed) > 0) {
            store->scrubbed = unit->is.key;
            store->scrub_at = store->now +
                              CLK_MS(unit->bytes * 1000 / store->cfg.scrub_bytes_per_s) +
                              LOGSTORE_ROUND / 2;
            chores_add(store, unit, CHORE_CHECK);
            return;
        }
    }
    store->scrubbed = (struct segment_placement_key){0};
    store->scrub_at = store->now + store->cfg.scrub_every;
}

void chores_turn(struct logstore *store)
{
    if (store->chore.kind == CHORE_NONE && store->now >= store->sealed_at + SEAL_MEMORY_KEPT) {
        buf_done(&store->seal_memory);
    }
    if (store->chore.kind != CHORE_NONE || store->is_stopping || store->now < store->chores_from) {
        return;
    }
    if (list_empty(&store->chores)) {
        purge_next_part(store);
    }
    if (list_empty(&store->chores) && store->cfg.scrub_bytes_per_s > 0 &&
        store->now >= store->scrub_at) {
        scrub_next_part(store);
    }
    if (store->wants_disk) {
        begin_chore(store, NULL);
    } else if (!list_empty(&store->chores)) {
        begin_chore(store, CONTAINER_OF(store->chores.next, struct unit, link));
    }
}
