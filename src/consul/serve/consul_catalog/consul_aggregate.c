/* Aggregates the instances of each service for Consul lists that have one row per service. */
#include "consul_catalog/consul_aggregate.h"

#include "consul_common/consul_state.h"

enum {
    TEXTS_AT_FIRST = 16,
    TEXTS_PER_ROW = 16 /* this many strings cost as much as one row of the scan */
};

struct consul_sums *consul_sums_of(struct consul_read *read, struct consul_view *view, size_t size)
{
    if (!read->begun) {
        read->progress = arena_alloc(view->arena, size);
        if (read->progress == NULL) {
            return NULL;
        }
        memset(read->progress, 0, size);
    }
    struct consul_sums *sums = read->progress;
    sums->read = read;
    sums->view = view;
    return sums;
}

/* ---- the set of strings ---------------------------------------------------------------------- */

/* Returns the hash table slot that holds `text`, or the free slot where it belongs. */
static uint32_t *find_string_slot(const struct consul_sums *sums,
                                  const struct consul_service_string_set_entry *text)
{
    const struct consul *consul = CONTAINER_OF(sums->read->ask.frontend, struct consul, frontend);
    struct bytes wanted = bytes_of(text->data, text->len);
    for (uint64_t at = hash_bytes(consul->seed, wanted);; at++) {
        uint32_t *slot = &sums->slots[at & (sums->in_use - 1)];
        const struct consul_service_string_set_entry *there =
            *slot == 0 ? NULL : &sums->texts[*slot - 1];
        if (there == NULL ||
            (there->list == text->list && bytes_eq(bytes_of(there->data, there->len), wanted))) {
            return slot;
        }
    }
}

/* Grows and rebuilds the hash table, keeping at least half of the slots free. A small service that
 * follows a large service uses only a few of the allocated slots. */
static enum err grow_string_set(struct consul_sums *sums)
{
    uint32_t wanted = sums->count == 0 ? TEXTS_AT_FIRST : 2 * sums->count;
    if (wanted > sums->capacity) {
        struct arena *arena = sums->view->arena;
        struct consul_service_string_set_entry *texts =
            wanted > CONSUL_SUM_TEXTS_MAX ? NULL : arena_alloc(arena, wanted * sizeof(*texts));
        uint32_t *slots = texts == NULL ? NULL : arena_alloc(arena, sizeof(*slots) * 2 * wanted);
        if (slots == NULL) {
            return ERR_TOO_LARGE;
        }
        for (uint32_t i = 0; i < sums->count; i++) {
            texts[i] = sums->texts[i];
        }
        sums->texts = texts;
        sums->slots = slots;
        sums->capacity = wanted;
    }
    sums->in_use = 2 * wanted;
    memset(sums->slots, 0, sums->in_use * sizeof(*sums->slots));
    for (uint32_t i = 0; i < sums->count; i++) {
        *find_string_slot(sums, &sums->texts[i]) = i + 1;
    }
    return ERR_OK;
}

enum err consul_sums_keep(struct consul_sums *sums, uint32_t list, struct bytes text)
{
    const struct consul_service_string_set_entry one = {text.data, (uint32_t)text.len, list};
    if (sums->in_use > 0 && *find_string_slot(sums, &one) != 0) {
        return ERR_OK;
    }
    if (2 * sums->count == sums->in_use) {
        TRY(grow_string_set(sums));
    }
    *find_string_slot(sums, &one) = sums->count + 1;
    sums->texts[sums->count++] = one;
    return ERR_OK;
}

void consul_sums_forget(struct consul_sums *sums)
{
    sums->count = 0;
    sums->in_use = 0;
}

/* ---- services -------------------------------------------------------------------------------- */

static void finish_service_aggregate(struct consul_sums *sums)
{
    if (sums->is_shown) {
        sums->write(sums);
    }
    sums->name = bytes_of(NULL, 0);
    sums->is_shown = false;
    consul_sums_forget(sums);
}

static enum err aggregate_member(void *context, const struct member *member)
{
    struct consul_sums *sums = context;
    const struct registry_instance instance = catalog_member_as_instance(member);
    return sums->add(sums, &instance);
}

enum err consul_sum_members(struct consul_sums *sums)
{
    struct registry_service own;
    enum err err = registry_service_get(sums->view->txn, BYTES_LITERAL("consul"), &own);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    sums->name = BYTES_LITERAL("consul");
    sums->is_shown = consul_shows_service(sums->read, sums->name);
    err = sums->is_shown ? member_each(sums->view->txn, aggregate_member, sums) : ERR_OK;
    finish_service_aggregate(sums);
    return err;
}

static enum err aggregate_instance(void *context, const struct registry_instance *instance,
                                   enum registry_status status)
{
    (void)status;
    struct consul_sums *sums = context;
    struct table_txn *txn = sums->view->txn;
    if (!bytes_eq_nocase(instance->service, sums->name)) {
        struct registry_service service;
        finish_service_aggregate(sums);
        enum err err = registry_service_get(txn, instance->service, &service);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
        }
        sums->name = service.name;
        sums->is_shown = consul_shows_service(sums->read, service.name);
    }
    if (txn->mark != NULL) {
        txn->mark->rows += instance->tags.count / TEXTS_PER_ROW;
    }
    return sums->is_shown ? sums->add(sums, instance) : ERR_OK;
}

/* Stops a scan at its first instance: with ERR_EXISTS if that is the instance in `context`. */
static enum err check_is_first_instance(void *context, const struct registry_instance *first,
                                        enum registry_status status)
{
    (void)status;
    const struct registry_instance *const *instance = context;
    return first->node == (*instance)->node && bytes_eq(first->id, (*instance)->id) ? ERR_EXISTS
                                                                                    : ERR_CANCELED;
}

/* The instances of a service with a long name may be interleaved with those of other services, so
 * they are all added when the scan reaches the first of them. */
static enum err aggregate_in_service_order(void *context, const struct registry_instance *instance,
                                           enum registry_status status)
{
    struct consul_sums *sums = context;
    if (instance->service.len < TABLE_KEY_ORDERED) {
        return aggregate_instance(sums, instance, status);
    }
    const struct catalog_ask first = {
        .service = instance->service, .visit = check_is_first_instance, .context = &instance};
    const struct catalog_ask all = {
        .service = instance->service, .visit = aggregate_instance, .context = sums};
    const enum err err = catalog_instances(sums->view->txn, &first);
    return err == ERR_EXISTS ? catalog_instances(sums->view->txn, &all)
                             : err_ignore(err, ERR_CANCELED);
}

enum err consul_sum_services(struct consul_sums *sums)
{
    const struct catalog_ask query = {.visit = aggregate_in_service_order, .context = sums};
    TRY(catalog_each_visible_instance(sums->view->txn, &query));
    finish_service_aggregate(sums);
    return ERR_OK;
}
