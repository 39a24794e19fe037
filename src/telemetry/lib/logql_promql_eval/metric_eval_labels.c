/* Interns label sets, and computes and caches the sets that query operations derive from them. */
#include "logql_promql_eval/metric_eval_priv.h"

struct derivation {
    logql_eval_labels_fn *make;
    const struct logql_expr *expr;
    const struct label_set *set;
    const struct label_set *other;
};

struct derived_set {
    struct map_node node;
    struct derivation from;
    struct label_set *set;
};

static bool is_set_with(const struct map_node *node, const void *labels)
{
    return bytes_eq(CONTAINER_OF_CONST(node, struct label_set, node)->labels,
                    *(const struct bytes *)labels);
}

struct label_set *logql_eval_find_set(struct evaluation *evaluation, struct bytes labels)
{
    if (labels.len == 0) {
        return &evaluation->no_labels;
    }
    struct map_node *node =
        map_find(&evaluation->sets, hash_bytes(evaluation->seed, labels), is_set_with, &labels);
    return node != NULL ? CONTAINER_OF(node, struct label_set, node) : NULL;
}

struct label_set *logql_eval_add_set(struct evaluation *evaluation, struct bytes labels)
{
    struct label_set *set = logql_eval_alloc(evaluation, sizeof(*set) + labels.len);
    if (set == NULL) {
        return &evaluation->no_labels;
    }
    set->labels = bytes_of(memcpy(set + 1, labels.data, labels.len), labels.len);
    map_insert(&evaluation->sets, &set->node, hash_bytes(evaluation->seed, labels));
    return set;
}

void logql_eval_check_labels(struct evaluation *evaluation, enum err err)
{
    if (err != ERR_OK && evaluation->err == ERR_OK) {
        evaluation->err = err_note_set(&evaluation->note, ERR_FULL,
                                       "the labels of a series are too long: keep fewer labels");
    }
}

void logql_eval_add_label(struct evaluation *evaluation, struct bytes name, struct bytes value)
{
    const struct label label = {name, value};
    logql_eval_check_labels(evaluation,
                            buf_append(&evaluation->list, bytes_of(&label, sizeof(label))));
}

static struct label_set *make_derived_set(struct evaluation *evaluation,
                                          const struct derivation *from)
{
    buf_clear(&evaluation->list);
    buf_clear(&evaluation->value);
    buf_clear(&evaluation->encoded);
    from->make(evaluation, from->expr, from->set->labels, from->other->labels);
    size_t count = evaluation->list.len / sizeof(struct label);
    if (count > 0) {
        logql_eval_check_labels(
            evaluation, labels_encode((void *)evaluation->list.data, count, &evaluation->encoded));
    }
    struct label_set *set = logql_eval_find_set(evaluation, buf_bytes(&evaluation->encoded));
    return set != NULL ? set : logql_eval_add_set(evaluation, buf_bytes(&evaluation->encoded));
}

static bool is_derived_from(const struct map_node *node, const void *key)
{
    const struct derivation *a = &CONTAINER_OF_CONST(node, struct derived_set, node)->from;
    const struct derivation *b = key;
    return a->make == b->make && a->expr == b->expr && a->set == b->set && a->other == b->other;
}

struct label_set *logql_eval_derive(struct evaluation *evaluation, logql_eval_labels_fn *make,
                                    const struct logql_expr *expr, const struct label_set *set,
                                    const struct label_set *other)
{
    const struct derivation from = {make, expr, set, other != NULL ? other : set};
    uint64_t hash = hash_u64(set->node.hash + 2 * from.other->node.hash + (uintptr_t)expr);
    struct map_node *node = map_find(&evaluation->derived, hash, is_derived_from, &from);
    if (node != NULL) {
        return CONTAINER_OF(node, struct derived_set, node)->set;
    }
    struct derived_set *derived =
        logql_eval_goes_on(evaluation) ? logql_eval_alloc(evaluation, sizeof(*derived)) : NULL;
    if (derived == NULL) {
        return &evaluation->no_labels;
    }
    derived->from = from;
    derived->set = make_derived_set(evaluation, &from);
    map_insert(&evaluation->derived, &derived->node, hash);
    return derived->set;
}

bool logql_eval_is_named(const struct logql_matcher *names, struct bytes name)
{
    while (names != NULL && !bytes_eq(names->name, name)) {
        names = names->next;
    }
    return names != NULL;
}

int logql_eval_compare_labels(struct bytes a, struct bytes b)
{
    struct label one;
    struct label other;
    while (labels_next(&a, &one)) {
        if (!labels_next(&b, &other)) {
            return 1;
        }
        int order = bytes_cmp(one.name, other.name);
        order = order != 0 ? order : bytes_cmp(one.value, other.value);
        if (order != 0) {
            return order;
        }
    }
    return b.len > 0 ? -1 : 0;
}

static void labels_of_group(struct evaluation *evaluation, const struct logql_expr *expr,
                            struct bytes labels, struct bytes other)
{
    (void)other;
    const struct logql_grouping *grouping = expr->grouping;
    for (struct label label; labels_next(&labels, &label);) {
        if (logql_eval_is_named(grouping->names, label.name) != grouping->is_without &&
            !(grouping->is_without && bytes_eq(label.name, LABEL_METRIC))) {
            logql_eval_add_label(evaluation, label.name, label.value);
        }
    }
}

struct label_set *logql_eval_group_of(struct evaluation *evaluation, const struct logql_expr *expr,
                                      const struct label_set *set)
{
    if (expr->grouping->names == NULL && !expr->grouping->is_without) {
        return &evaluation->no_labels;
    }
    return logql_eval_derive(evaluation, labels_of_group, expr, set, NULL);
}

void logql_eval_drop_names(struct evaluation *evaluation, const struct logql_expr *expr,
                           struct vector vector)
{
    static const struct logql_grouping nothing_else = {.is_without = true};
    static const struct logql_expr nameless = {.grouping = &nothing_else};
    for (size_t i = 0; expr->dialect == LOGQL_OF_SAMPLES && i < vector.count; i++) {
        vector.at[i].set = logql_eval_group_of(evaluation, &nameless, vector.at[i].set);
    }
}

/* Adds the labels for the result of absent(): each label that occurs in exactly one matcher of the
 * selector, if that matcher uses "=". The metric name is excluded. */
static void labels_of_absence(struct evaluation *evaluation, const struct logql_expr *expr,
                              struct bytes labels, struct bytes other)
{
    (void)labels;
    (void)other;
    for (const struct logql_matcher *m = expr->log.matchers; m != NULL; m = m->next) {
        size_t count = 0;
        for (const struct logql_matcher *each = expr->log.matchers; each != NULL;
             each = each->next) {
            count += bytes_eq(each->name, m->name);
        }
        if (count == 1 && m->op == LOGQL_EQ && !bytes_eq(m->name, LABEL_METRIC)) {
            logql_eval_add_label(evaluation, m->name, m->value);
        }
    }
}

void logql_eval_absent(struct evaluation *evaluation, const struct logql_expr *expr, size_t base)
{
    bool is_absent = evaluation->top == base;
    evaluation->top = base;
    if (is_absent) {
        logql_eval_push(
            evaluation,
            logql_eval_derive(evaluation, labels_of_absence, expr, &evaluation->no_labels, NULL),
            1);
    }
}
