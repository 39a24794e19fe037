/* Implements the state machine of one rule's alerts, their record and their JSON output. See
 * alerts.h. */
#include "alert_rules/alerts.h"

#include "alert_template/alert_template.h"
#include "clk/clk_now.h"
#include "text/text.h"

enum {
    ALERT_SERIES_MAX = 2048, /* maximum bytes of a series' labels kept per alert */
    ALERT_SERIES_LABELS_MAX = 64,
    ALERT_EXPANDED_MAX = 4096, /* maximum bytes of all expanded labels, and of all annotations */
    ALERT_PAIRS_BYTES_MAX = 16 * 1024
};

const char *const ALERT_STATES[] = {
    [ALERT_PENDING] = "pending", [ALERT_FIRING] = "firing", [ALERT_RESOLVED] = "resolved"};

static void remove_alert(struct alert_set *alerts, size_t number)
{
    struct alert *alert = &alerts->at[number];
    buf_done(&alert->series);
    buf_done(&alert->labels);
    buf_done(&alert->annotations);
    alerts->count--;
    memmove(alert, alert + 1, (alerts->count - number) * sizeof(*alert));
}

void alert_set_free(struct alert_set *alerts)
{
    while (alerts->count > 0) {
        remove_alert(alerts, alerts->count - 1);
    }
    mem_free(alerts->at);
    *alerts = (struct alert_set){0};
}

/* ---- labels and annotations ------------------------------------------------------------------ */

/* Replaces `to` with the label set that has `first`, the expanded `templates`, and `rest`. If a
 * name occurs several times, the earliest of these wins. */
static void expand_label_templates(const struct alert *alert, struct label first,
                                   struct bytes templates, struct bytes rest, struct buf *to)
{
    struct label list[1 + RULE_PAIRS_MAX + ALERT_SERIES_LABELS_MAX] = {first};
    size_t count = first.name.len > 0 ? 1 : 0;
    struct buf texts;
    buf_init(&texts, ALERT_EXPANDED_MAX);
    CHECK_OK(buf_reserve(&texts, ALERT_EXPANDED_MAX)); /* so that the texts do not move */
    for (; count <= RULE_PAIRS_MAX && labels_next(&templates, &list[count]); count++) {
        const size_t at = texts.len;
        alert_template_expand(list[count].value, buf_bytes(&alert->series), alert->value, &texts);
        list[count].value = bytes_from(buf_bytes(&texts), at);
    }
    while (count < COUNT_OF(list) && labels_next(&rest, &list[count])) {
        count++;
    }
    buf_clear(to);
    CHECK_OK(labels_encode(list, count, to));
    buf_done(&texts);
}

static void expand_alert_templates(struct alert *alert, const struct rule *rule)
{
    if (alert->state != ALERT_FIRING && alert->notified != ALERT_FIRING) {
        expand_label_templates(alert, (struct label){ALERT_NAME_LABEL, rule_alertname(rule)},
                               rule->labels, buf_bytes(&alert->series), &alert->labels);
    }
    if (rule->source != RULE_SOURCE_PROBLEMS) {
        expand_label_templates(alert, (struct label){0}, rule->annotations, bytes_of(NULL, 0),
                               &alert->annotations);
    }
}

/* ---- applying evaluation results ------------------------------------------------------------- */

/* Returns the alert for a series. If there is none, creates it if `creates` is true and there are
 * fewer than ALERTS_MAX alerts, and otherwise returns NULL. */
static struct alert *find_or_add_alert(struct alert_set *alerts, struct bytes series, bool creates)
{
    struct bytes kept = bytes_of(series.data, 0);
    struct label label;
    for (struct bytes rest = series;
         labels_next(&rest, &label) && series.len - rest.len <= ALERT_SERIES_MAX;) {
        kept.len = series.len - rest.len;
    }
    for (size_t i = 0; i < alerts->count; i++) {
        if (bytes_eq(buf_bytes(&alerts->at[i].series), kept)) {
            return &alerts->at[i];
        }
    }
    if (!creates || alerts->count == ALERTS_MAX) {
        return NULL;
    }
    alerts->at = mem_resize(alerts->at, (alerts->count + 1) * sizeof(*alerts->at));
    struct alert *alert = &alerts->at[alerts->count++];
    *alert = (struct alert){0};
    buf_init(&alert->series, ALERT_SERIES_MAX);
    buf_init(&alert->labels, ALERT_PAIRS_BYTES_MAX);
    buf_init(&alert->annotations, ALERT_PAIRS_BYTES_MAX);
    CHECK_OK(buf_append(&alert->series, kept));
    return alert;
}

struct alert *alerts_find(struct alert_set *alerts, struct bytes series)
{
    return find_or_add_alert(alerts, series, false);
}

bool alerts_apply_evaluation(struct alert_set *alerts, const struct metric_eval_result *found,
                             const struct rule *rule, clk_ms now_ms)
{
    bool has_changed = false;
    bool is_found[ALERTS_MAX] = {false};
    alerts->overflow = 0;
    for (size_t i = 0; i < found->count; i++) {
        struct alert *alert = find_or_add_alert(alerts, found->series[i].labels, true);
        if (alert == NULL || is_found[alert - alerts->at]) {
            alerts->overflow += alert == NULL ? 1 : 0;
            continue;
        }
        is_found[alert - alerts->at] = true;
        alert->value = found->series[i].points[0].value;
        alert->found_ms = alert->found_ms != 0 ? alert->found_ms : now_ms;
        expand_alert_templates(alert, rule);
        if (alert->state != ALERT_FIRING && now_ms >= alert->found_ms + rule->for_ms) {
            alert->state = ALERT_FIRING;
            alert->since_ms = alert->found_ms;
            has_changed = true;
        }
    }
    for (size_t i = alerts->count; i-- > 0;) {
        struct alert *alert = &alerts->at[i];
        alert->found_ms = is_found[i] ? alert->found_ms : 0;
        if (!is_found[i] && alert->state == ALERT_FIRING) {
            alert->state = ALERT_RESOLVED;
            alert->until_ms = now_ms;
            has_changed = true;
        } else if (!is_found[i] && alert->state == ALERT_PENDING) {
            remove_alert(alerts, i);
        }
    }
    return has_changed;
}

size_t alerts_count_firing(const struct alert_set *alerts)
{
    size_t count = 0;
    for (size_t i = 0; i < alerts->count; i++) {
        count += alerts->at[i].state == ALERT_FIRING ? 1 : 0;
    }
    return count;
}

/* ---- notifications --------------------------------------------------------------------------- */

static bool alert_is_in_notification(const struct alert *alert)
{
    if (alert->state == ALERT_RESOLVED) {
        return alert->notified == ALERT_FIRING ||
               (alert->notified == ALERT_PENDING && !alert->is_silenced);
    }
    return alert->state == ALERT_FIRING && !alert->is_silenced;
}

void alerts_remove_if(struct alert_set *alerts, bool (*is_removed)(void *context, struct alert *),
                      void *context)
{
    for (size_t i = alerts->count; i-- > 0;) {
        if (is_removed(context, &alerts->at[i])) {
            remove_alert(alerts, i);
        }
    }
}

/* ---- the replicated record ------------------------------------------------------------------- */

void alerts_encode_saved_state(const struct alert_set *alerts, uint32_t sender, struct buf *to)
{
    struct writer writer = writer_of(to);
    write_u8(&writer, ALERT_STORE_VERSION);
    write_u32(&writer, sender);
    for (size_t i = 0; i < alerts->count && writer.err == ERR_OK; i++) {
        const struct alert *alert = &alerts->at[i];
        const size_t before = to->len;
        if (alert->state == ALERT_FIRING || alert_is_in_notification(alert)) {
            uint64_t bits = 0;
            memcpy(&bits, &alert->value, sizeof(bits));
            write_blob(&writer, buf_bytes(&alert->series));
            write_varint(&writer, alert->since_ms);
            write_u64(&writer, bits);
            write_u8(&writer, alert->notified == ALERT_FIRING);
        }
        to->len = writer.err == ERR_OK ? to->len : before;
    }
}

bool alerts_saved_states_differ(struct bytes one, struct bytes other)
{
    struct reader readers[] = {reader_of(one), reader_of(other)};
    bool is_same = one.len == other.len;
    (void)read_raw(&readers[0], ALERTS_RECORD_HEAD);
    (void)read_raw(&readers[1], ALERTS_RECORD_HEAD);
    while (is_same && reader_left(&readers[0]) > 0) {
        is_same = bytes_eq(read_blob(&readers[0], one.len), read_blob(&readers[1], one.len)) &&
                  read_varint(&readers[0]) == read_varint(&readers[1]);
        (void)read_u64(&readers[0]);
        (void)read_u64(&readers[1]);
        is_same = is_same && read_u8(&readers[0]) == read_u8(&readers[1]);
    }
    return !is_same;
}

static void restore_saved_alert(struct alert *alert, const struct rule *rule, clk_ms since_ms,
                                uint64_t value_bits, bool is_notified)
{
    if (alert->state == ALERT_PENDING) {
        memcpy(&alert->value, &value_bits, sizeof(value_bits));
        expand_alert_templates(alert, rule);
        alert->state = alert->reported = ALERT_FIRING;
    }
    alert->since_ms = since_ms;
    alert->found_ms = alert->state == ALERT_FIRING ? since_ms : alert->found_ms;
    if (is_notified && alert->notified == ALERT_PENDING) {
        alert->notified = ALERT_FIRING;
    }
}

void alerts_merge_saved_state(struct alert_set *alerts, struct bytes record,
                              const struct rule *rule, uint32_t self)
{
    bool is_present[ALERTS_MAX] = {false};
    struct reader from = reader_of(record);
    const bool is_known = read_u8(&from) == ALERT_STORE_VERSION;
    const bool adopts = read_u32(&from) != self;
    while (is_known && reader_left(&from) > 0) {
        const struct bytes series = read_blob(&from, ALERT_SERIES_MAX);
        const clk_ms since_ms = read_varint(&from);
        const uint64_t value_bits = read_u64(&from);
        const bool is_notified = read_u8(&from) != 0;
        struct alert *alert = reader_ok(&from) ? find_or_add_alert(alerts, series, adopts) : NULL;
        if (alert != NULL && adopts) {
            restore_saved_alert(alert, rule, since_ms, value_bits, is_notified);
        }
        if (alert != NULL) {
            is_present[alert - alerts->at] = true;
        }
    }
    for (size_t i = 0; i < alerts->count; i++) {
        struct alert *alert = &alerts->at[i];
        if (alert->is_recorded && !is_present[i] && (adopts || !is_known)) {
            /* The sender has delivered the resolution. */
            alert->notified = alert->state == ALERT_RESOLVED ? ALERT_RESOLVED : ALERT_PENDING;
            alert->reported = alert->state;
        }
        alert->is_recorded = is_present[i];
    }
}

/* ---- JSON ------------------------------------------------------------------------------------ */

void alerts_write_time(struct json_out *out, const char *key, clk_ms time_ms)
{
    char stamp[25];
    text_utc(clk_shift(time_ms, clk_cluster_offset_ms()), stamp);
    json_out_field_str(out, key, stamp);
}

void alerts_write_label_set(struct json_out *out, struct bytes pairs, struct bytes except)
{
    struct label label;
    while (labels_next(&pairs, &label)) {
        if (!bytes_eq(label.name, except)) {
            json_out_key_bytes(out, label.name);
            json_out_bytes(out, label.value);
        }
    }
}

void alerts_write_json(const struct alert_set *alerts,
                       const struct alert_description_filter *filter, struct json_out *out)
{
    char number[METRIC_EVAL_NUMBER_MAX];
    json_out_array(out);
    for (size_t i = 0; i < alerts->count; i++) {
        const struct alert *alert = &alerts->at[i];
        if (alert->found_ms == 0) {
            continue;
        }
        json_out_object(out);
        json_out_field_str(out, "state", alert->state == ALERT_FIRING ? "firing" : "pending");
        json_out_field_object(out, "labels");
        alerts_write_label_set(out, buf_bytes(&alert->labels), ALERT_NAME_LABEL);
        json_out_object_end(out);
        json_out_field_object(out, "annotations");
        const bool is_hidden =
            filter != NULL && !filter->may_read(filter->context, buf_bytes(&alert->labels));
        alerts_write_label_set(out, buf_bytes(&alert->annotations),
                               is_hidden ? BYTES_LITERAL("description") : bytes_of(NULL, 0));
        json_out_object_end(out);
        json_out_field_bytes(out, "value", metric_eval_format_number(alert->value, number));
        alerts_write_time(out, "since", alert->found_ms);
        json_out_field_bool(out, "silenced", alert->is_silenced);
        json_out_object_end(out);
    }
    json_out_array_end(out);
}
