/* Tracks the distinct values of labels, as hashes in a single hash table. See
 * ingest_label_limit.h. */
#include "ingest/ingest_label_limit.h"

#include "lines/owner.h"
#include "mem/mem.h"

enum {
    SLOTS_FIRST = 64,
    SENDER_SLOTS = 1 << 15,
    SHOWN_MAX = 40 /* maximum bytes of a name in an error message */
};

/* A hash table slot for either a label name of a service, or a value of such a label. */
struct label_cardinality_slot {
    uint64_t hash; /* 0 if the slot is free */
    /* number of distinct values: of this label or, in the slot of a service name, of all labels of
     * that service */
    uint32_t values;
};

/* What one sender of spans has added in the current hour. Senders whose hashes collide count as
 * one. */
struct trace_sender_label_quota_usage {
    uint32_t slots;
    uint32_t services;
};

void ingest_label_limiter_done(struct ingest_label_limiter *values)
{
    mem_free(values->senders);
    mem_free(values->slots);
    *values = (struct ingest_label_limiter){.seed = values->seed,
                                            .marks_overflow = values->marks_overflow};
}

/* Returns the slot that holds `hash`, or else the free slot in which to insert it. */
static struct label_cardinality_slot *find_value_slot(const struct ingest_label_limiter *values,
                                                      uint64_t hash)
{
    size_t at = (hash >> 1) & (values->slot_count - 1);
    while (values->slots[at].hash != 0 && values->slots[at].hash != hash) {
        at = (at + 1) & (values->slot_count - 1);
    }
    return &values->slots[at];
}

static void grow_table_for_name_and_value(struct ingest_label_limiter *values)
{
    if (values->used >= INGEST_KNOWN_MAX - 1 || 4 * (values->used + 2) <= 3 * values->slot_count) {
        return;
    }
    struct label_cardinality_slot *old = values->slots;
    const size_t old_count = values->slot_count;
    values->slot_count = old_count > 0 ? 2 * old_count : SLOTS_FIRST;
    values->slots = mem_alloc_array(values->slot_count, sizeof(*old));
    for (size_t i = 0; i < old_count; i++) {
        if (old[i].hash != 0) {
            *find_value_slot(values, old[i].hash) = old[i];
        }
    }
    mem_free(old);
}

/* Returns the hash of `text` within a scope; `scope` is the hash of the enclosing service or label
 * name. The result is never 0. */
static uint64_t hash_with_parent_hash(const struct ingest_label_limiter *values, uint64_t scope,
                                      struct bytes text)
{
    return hash_bytes((struct hash_seed){values->seed.k0 ^ scope, values->seed.k1}, text) | 1;
}

/* Records a label value if the limits allow it. `service` is the hash of the service name as a
 * label value, or 0 when the service name itself is being recorded. Returns ERR_TOO_LARGE if the
 * label already has `max` other values, ERR_FULL if the service or the whole table has reached its
 * limit, and ERR_REFUSED if the sender has used its share. `sender` is NULL for log lines. */
static enum err admit_value(struct ingest_label_limiter *values,
                            struct trace_sender_label_quota_usage *sender, uint64_t service,
                            const struct label *label, uint32_t max)
{
    const uint64_t name = hash_with_parent_hash(values, service, label->name);
    const uint64_t value = hash_with_parent_hash(values, name, label->value);
    grow_table_for_name_and_value(values);
    if (find_value_slot(values, value)->hash != 0) {
        return ERR_OK;
    }
    struct label_cardinality_slot *known = find_value_slot(values, name);
    struct label_cardinality_slot *owner = service != 0 ? find_value_slot(values, service) : NULL;
    if (known->values == max) {
        return ERR_TOO_LARGE;
    }
    if (values->used + 2 > INGEST_KNOWN_MAX ||
        (owner != NULL && owner->values == INGEST_OF_SERVICE_MAX)) {
        return ERR_FULL;
    }
    const uint32_t added = known->hash == 0 ? 2 : 1;
    if (sender != NULL) {
        if (sender->slots + values->used + 2 > INGEST_KNOWN_MAX ||
            (owner == NULL && sender->services + known->values >= max)) {
            return ERR_REFUSED;
        }
        sender->slots += added;
        sender->services += owner == NULL;
    }
    if (owner != NULL) {
        owner->values++;
    }
    values->used += added;
    *known = (struct label_cardinality_slot){name, known->values + 1};
    find_value_slot(values, value)->hash = value;
    return ERR_OK;
}

static int length_shown_in_error(struct bytes text)
{
    return text.len < SHOWN_MAX ? (int)text.len : SHOWN_MAX;
}

/* Writes the message for a rejected label to `why`. `err` is the error that admit_value
 * returned. */
static void describe_label_limit(enum err err, struct bytes name, struct bytes service,
                                 struct err_note *why)
{
    if (err == ERR_FULL) {
        (void)err_note_set(why, err,
                           "the labels of service %.*s, or of all services, had too many values "
                           "this hour, so new values are stored as structured metadata: send "
                           "high-cardinality values as structured metadata",
                           length_shown_in_error(service), (const char *)service.data);
    } else {
        (void)err_note_set(
            why, err,
            "the label %.*s of service %.*s reached %d values this hour, so new values are stored "
            "as structured metadata: send this label as structured metadata",
            length_shown_in_error(name), (const char *)name.data, length_shown_in_error(service),
            (const char *)service.data, INGEST_VALUES_MAX);
    }
}

/* Writes the message for a sender that has used its share. */
static void describe_sender_limit(const struct ingest_label_limiter *values,
                                  const struct trace_sender_label_quota_usage *sender,
                                  struct bytes service, struct err_note *why)
{
    if (sender->slots + values->used + 2 > INGEST_KNOWN_MAX) {
        (void)err_note_set(why, ERR_REFUSED,
                           "this sender reached its limit of %u label values this hour, so new "
                           "values of service %.*s are stored as structured metadata: send "
                           "high-cardinality values as structured metadata",
                           sender->slots, length_shown_in_error(service),
                           (const char *)service.data);
    } else {
        (void)err_note_set(why, ERR_REFUSED,
                           "this sender reached its limit of %u service names this hour, so %.*s "
                           "is stored as unknown_service: remove IDs from service names",
                           sender->services, length_shown_in_error(service),
                           (const char *)service.data);
    }
}

void ingest_label_limiter_admit(struct ingest_label_limiter *values, uint64_t sender,
                                struct bytes labels, clk_ms now_ms,
                                struct ingest_kept_and_rejected_labels *ret_split)
{
    if (values->hour != now_ms / INGEST_VALUES_TIME_MS) {
        ingest_label_limiter_done(values);
        values->hour = now_ms / INGEST_VALUES_TIME_MS;
    }
    const struct bytes service = labels_get(labels, LABEL_SERVICE);
    /* Spans have limits of their own, so that their senders cannot exhaust those of log lines. */
    const bool of_spans = labels_get(labels, LABEL_SPAN).len > 0;
    if (of_spans && values->senders == NULL) {
        values->senders = mem_alloc_array(SENDER_SLOTS, sizeof(*values->senders));
    }
    struct trace_sender_label_quota_usage *usage =
        of_spans ? &values->senders[sender % SENDER_SLOTS] : NULL;
    struct label label = {of_spans ? LABEL_SPAN : LABEL_SERVICE, service};
    const uint64_t scope =
        hash_with_parent_hash(values, hash_with_parent_hash(values, 0, label.name), service);
    const enum err of_service = admit_value(values, usage, 0, &label, INGEST_SERVICES_MAX);
    ret_split->kept_count = ret_split->refused_count = 0;
    if (of_service != ERR_OK) {
        ret_split->kept[ret_split->kept_count++] = (struct label){LABEL_SERVICE, BATCH_NO_SERVICE};
    }
    while (labels_next(&labels, &label)) {
        CHECK(ret_split->kept_count <= BATCH_LABELS_MAX &&
              ret_split->refused_count <= BATCH_LABELS_MAX);
        /* Without their marker, spans would turn into log lines, and a project's data would lose
         * its owner. */
        const enum err err = bytes_eq(label.name, LABEL_SPAN) || bytes_eq(label.name, LABEL_PROJECT)
                                 ? ERR_OK
                             : of_service != ERR_OK ? ERR_FULL
                             : bytes_eq(label.name, LABEL_SERVICE)
                                 ? ERR_OK
                                 : admit_value(values, usage, scope, &label, INGEST_VALUES_MAX);
        if (err == ERR_OK) {
            ret_split->kept[ret_split->kept_count++] = label;
            continue;
        }
        /* The message names a label that the sender knows, if there is one. */
        const bool is_described =
            ret_split->refused_count == 0 ||
            bytes_has_prefix(ret_split->refused[ret_split->refused_count - 1].name,
                             BYTES_LITERAL("__"));
        if (is_described && usage != NULL && (of_service == ERR_REFUSED || err == ERR_REFUSED)) {
            describe_sender_limit(values, usage, service, &ret_split->why);
        } else if (is_described) {
            describe_label_limit(err, label.name, service, &ret_split->why);
        }
        ret_split->refused[ret_split->refused_count++] = label;
        if (values->marks_overflow && of_service == ERR_OK) {
            ret_split->kept[ret_split->kept_count++] =
                (struct label){label.name, LABEL_VALUE_OVERFLOW};
        }
    }
}
