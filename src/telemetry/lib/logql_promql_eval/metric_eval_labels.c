/* Interns label sets, and computes and caches the sets that query operations derive from them. */
#include "logql_promql_eval/metric_eval_priv.h"

struct derived_labels_cache_key {
    metric_eval_labels_fn *make;
    const struct ql_expr *expr;
    const struct interned_labels *set;
    const struct interned_labels *other;
};

struct derived_labels_cache_entry {
    struct map_node node;
    struct derived_labels_cache_key from;
    struct interned_labels *set;
};

static bool interned_labels_equal_key(const struct map_node *node, const void *labels)
{
    return bytes_eq(CONTAINER_OF_CONST(node, struct interned_labels, node)->labels,
                    *(const struct bytes *)labels);
}

struct interned_labels *metric_eval_find_labels(struct metric_evaluation *evaluation,
                                                struct bytes labels)
{
    if (labels.len == 0) {
        return &evaluation->no_labels;
    }
    struct map_node *node = map_find(&evaluation->sets, hash_bytes(evaluation->seed, labels),
                                     interned_labels_equal_key, &labels);
    return node != NULL ? CONTAINER_OF(node, struct interned_labels, node) : NULL;
}

struct interned_labels *metric_eval_intern_labels(struct metric_evaluation *evaluation,
                                                  struct bytes labels)
{
    struct interned_labels *set = metric_eval_alloc(evaluation, sizeof(*set) + labels.len);
    if (set == NULL) {
        return &evaluation->no_labels;
    }
    set->labels = bytes_of(memcpy(set + 1, labels.data, labels.len), labels.len);
    map_insert(&evaluation->sets, &set->node, hash_bytes(evaluation->seed, labels));
    return set;
}

struct interned_labels *metric_eval_find_or_intern_labels(struct metric_evaluation *evaluation,
                                                          struct bytes labels)
{
    struct interned_labels *set = metric_eval_find_labels(evaluation, labels);
    return set != NULL ? set : metric_eval_intern_labels(evaluation, labels);
}

bool metric_eval_is_label_set(struct bytes labels)
{
    struct label label;
    struct bytes before = {NULL, 0};
    while (labels_next(&labels, &label)) {
        if (label.value.len == 0 || (before.data != NULL && bytes_cmp(before, label.name) >= 0)) {
            return false;
        }
        before = label.name;
    }
    return labels.len == 0;
}

void metric_eval_fail_if_labels_too_long(struct metric_evaluation *evaluation, enum err err)
{
    if (err != ERR_OK && evaluation->err == ERR_OK) {
        evaluation->err = err_note_set(&evaluation->note, ERR_FULL,
                                       "the labels of a series are too long: keep fewer labels");
    }
}

void metric_eval_add_label(struct metric_evaluation *evaluation, struct bytes name,
                           struct bytes value)
{
    const struct label label = {name, value};
    metric_eval_fail_if_labels_too_long(
        evaluation, buf_append(&evaluation->list, bytes_of(&label, sizeof(label))));
}

static struct interned_labels *build_derived_label_set(struct metric_evaluation *evaluation,
                                                       const struct derived_labels_cache_key *from)
{
    buf_clear(&evaluation->list);
    buf_clear(&evaluation->value);
    buf_clear(&evaluation->encoded);
    from->make(evaluation, from->expr, from->set->labels, from->other->labels);
    size_t count = evaluation->list.len / sizeof(struct label);
    if (count > 0) {
        metric_eval_fail_if_labels_too_long(
            evaluation, labels_encode((void *)evaluation->list.data, count, &evaluation->encoded));
    }
    return metric_eval_find_or_intern_labels(evaluation, buf_bytes(&evaluation->encoded));
}

static bool derivation_key_equals(const struct map_node *node, const void *key)
{
    const struct derived_labels_cache_key *a =
        &CONTAINER_OF_CONST(node, struct derived_labels_cache_entry, node)->from;
    const struct derived_labels_cache_key *b = key;
    return a->make == b->make && a->expr == b->expr && a->set == b->set && a->other == b->other;
}

struct interned_labels *metric_eval_derive_labels(struct metric_evaluation *evaluation,
                                                  metric_eval_labels_fn *make,
                                                  const struct ql_expr *expr,
                                                  struct interned_labels *set,
                                                  const struct interned_labels *other)
{
    const struct derived_labels_cache_key from = {make, expr, set, other != NULL ? other : set};
    const struct derived_labels_cache_entry **recent = &set->recent[other != NULL];
    if (*recent != NULL && derivation_key_equals(&(*recent)->node, &from)) {
        return (*recent)->set;
    }
    uint64_t hash = hash_u64(set->node.hash + 2 * from.other->node.hash + (uintptr_t)expr);
    struct map_node *node = map_find(&evaluation->derived, hash, derivation_key_equals, &from);
    if (node != NULL) {
        *recent = CONTAINER_OF(node, struct derived_labels_cache_entry, node);
        return (*recent)->set;
    }
    struct derived_labels_cache_entry *derived =
        metric_eval_may_continue(evaluation) ? metric_eval_alloc(evaluation, sizeof(*derived))
                                             : NULL;
    if (derived == NULL) {
        return &evaluation->no_labels;
    }
    derived->from = from;
    derived->set = build_derived_label_set(evaluation, &from);
    map_insert(&evaluation->derived, &derived->node, hash);
    *recent = derived;
    return derived->set;
}

bool metric_eval_names_include(const struct ql_matcher *names, struct bytes name)
{
    while (names != NULL && !bytes_eq(names->name, name)) {
        names = names->next;
    }
    return names != NULL;
}

/* Returns the size of some leading labels that two sets have in common. This is a fast path: it
 * stops at a name or value whose length takes more than one byte. */
static size_t size_of_common_labels(struct bytes a, struct bytes b)
{
    const size_t len = min_u64(a.len, b.len);
    size_t same = 0;
    while (same + 8 <= len && get_u64(a.data + same) == get_u64(b.data + same)) {
        same += 8;
    }
    while (same < len && a.data[same] == b.data[same]) {
        same++;
    }
    size_t size = 0;
    while (size < same && a.data[size] < 0x80) {
        const size_t value = size + 1 + a.data[size];
        if (value >= same || a.data[value] >= 0x80 || value + 1 + a.data[value] > same) {
            break;
        }
        size = value + 1 + a.data[value];
    }
    return size;
}

int metric_eval_compare_labels(struct bytes a, struct bytes b)
{
    const size_t common = size_of_common_labels(a, b);
    a = bytes_from(a, common);
    b = bytes_from(b, common);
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

static void derive_group_labels(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                                struct bytes labels, struct bytes other)
{
    (void)other;
    const struct ql_grouping *grouping = expr->grouping;
    for (struct label label; labels_next(&labels, &label);) {
        if (metric_eval_names_include(grouping->names, label.name) != grouping->is_without &&
            !(grouping->is_without && metric_eval_is_metadata_label(label.name))) {
            metric_eval_add_label(evaluation, label.name, label.value);
        }
    }
}

struct interned_labels *metric_eval_grouping_labels(struct metric_evaluation *evaluation,
                                                    const struct ql_expr *expr,
                                                    struct interned_labels *set)
{
    if (expr->grouping->names == NULL && !expr->grouping->is_without) {
        return &evaluation->no_labels;
    }
    return metric_eval_derive_labels(evaluation, derive_group_labels, expr, set, NULL);
}

struct interned_labels *metric_eval_group_of_labels(struct metric_evaluation *evaluation,
                                                    const struct ql_expr *expr, struct bytes labels)
{
    const struct interned_labels set = {.labels = labels};
    return build_derived_label_set(
        evaluation, &(struct derived_labels_cache_key){derive_group_labels, expr, &set, &set});
}

struct bytes metric_eval_labels_without_name(struct metric_evaluation *evaluation,
                                             struct bytes labels)
{
    /* Metadata labels are near the start, because names are sorted. */
    struct writer to = writer_of_cleared_buf(&evaluation->nameless);
    struct bytes rest = labels;
    struct label label;
    while (labels_next(&rest, &label) && (label.name.len == 0 || label.name.data[0] <= '_')) {
        if (!metric_eval_is_metadata_label(label.name)) {
            write_raw(&to, bytes_of(labels.data, labels.len - rest.len));
        }
        labels = rest;
    }
    if (evaluation->nameless.len == 0) {
        return labels;
    }
    write_raw(&to, labels);
    metric_eval_fail_if_labels_too_long(evaluation, to.err);
    return buf_bytes(&evaluation->nameless);
}

void metric_eval_drop_metric_names(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                                   struct instant_vector vector)
{
    static const struct ql_grouping nothing_else = {.is_without = true};
    static const struct ql_expr nameless = {.grouping = &nothing_else};
    if (expr->dialect != QL_DIALECT_PROMQL) {
        return;
    }
    for (size_t i = 0; i < vector.count; i++) {
        vector.at[i].set = metric_eval_grouping_labels(evaluation, &nameless, vector.at[i].set);
    }
    metric_eval_check_unique_labels(
        evaluation, vector,
        "two series have the same labels once the metric name is dropped; select one metric, or "
        "copy the name to a label with label_replace");
}

/* Adds the labels for the result of absent(): each label that occurs in exactly one matcher of the
 * selector, if that matcher uses "=". The metric name is excluded. */
static void derive_absent_labels(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                                 struct bytes labels, struct bytes other)
{
    (void)labels;
    (void)other;
    for (const struct ql_matcher *m = expr->log.matchers; m != NULL; m = m->next) {
        size_t count = 0;
        for (const struct ql_matcher *each = expr->log.matchers; each != NULL; each = each->next) {
            count += bytes_eq(each->name, m->name);
        }
        if (count == 1 && m->op == QL_EQ && !metric_eval_is_metadata_label(m->name)) {
            metric_eval_add_label(evaluation, m->name, m->value);
        }
    }
}

void metric_eval_absent(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                        size_t base)
{
    bool is_absent = evaluation->top == base;
    evaluation->top = base;
    if (is_absent) {
        metric_eval_push_vector_item(evaluation,
                                     metric_eval_derive_labels(evaluation, derive_absent_labels,
                                                               expr, &evaluation->no_labels, NULL),
                                     1);
    }
}
