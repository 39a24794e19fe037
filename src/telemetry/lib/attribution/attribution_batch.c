/* Rewrites the batches of deployed services. See attribution.h.
 *
 * A label whose value the sender may not use is kept with the prefix "exported_", as Prometheus
 * does for a scraped label, so that series with different values stay apart. */
#include "attribution/attribution.h"

#include "lines/owner.h"
#include "span/span.h"
#include "text/text.h"

enum {
    ADDED_LABELS_MAX = 8,
    /* A series' shorter values, such as a status or a bucket's bound, are not masked. */
    SERIES_SECRET_MIN = 8
};

/* The state of one call of attribution_rewrite_batch. */
struct batch_rewrite {
    const struct attribution_sender *sender;
    struct arena texts; /* of the current stream's labels, or of the current line */
    struct label labels[BATCH_SERIES_LABELS_MAX + 1 + ADDED_LABELS_MAX];
    size_t count;
};

/* ---- names ----------------------------------------------------------------------------------- */

/* A query takes the value of a label with LABEL_VALUE_OVERFLOW from the sender's metadata. */
static bool is_reserved_name(struct bytes name)
{
    return bytes_eq_str(name, "flotilla") || bytes_eq_str(name, "flotilla-gateway") ||
           bytes_eq_str(name, "flotilla-alerts") || bytes_eq_str(name, "flotilla-scrape") ||
           bytes_eq(name, LABEL_VALUE_OVERFLOW);
}

struct bytes attribution_unreserved_name(struct bytes name)
{
    return is_reserved_name(name) ? BATCH_NO_SERVICE : name;
}

static bool is_forbidden_name(const struct attribution_sender *sender, struct bytes name)
{
    const struct access_member *owner = access_find_member(sender->members, name);
    return is_reserved_name(name) ||
           (owner != NULL && (access_are_separated(&sender->service, owner) ||
                              (sender->protects_all_projects && owner->project.len > 0 &&
                               !bytes_eq(owner->project, sender->service.project))));
}

/* Returns the service of the sender's project that has this short or cluster-wide name, or NULL. */
static const struct access_member *find_own_member(const struct attribution_sender *sender,
                                                   struct bytes name)
{
    const struct bytes project = sender->service.project;
    const struct access_member *found = access_find_member(sender->members, name);
    if (found == NULL || !bytes_eq(found->project, project)) {
        found = access_find_short_name(sender->members, project, name);
    }
    return found != NULL && !is_reserved_name(found->name) ? found : NULL;
}

static struct label *find_label(struct batch_rewrite *self, const char *name)
{
    for (size_t i = 0; i < self->count; i++) {
        if (bytes_eq_str(self->labels[i].name, name)) {
            return &self->labels[i];
        }
    }
    return NULL;
}

static struct bytes with_exported_prefix(struct batch_rewrite *self, struct bytes name)
{
    const struct bytes prefix = BYTES_LITERAL("exported_");
    uint8_t *text = arena_alloc(&self->texts, prefix.len + name.len + 1);
    bytes_copy(text, prefix);
    bytes_copy(text + prefix.len, name);
    text[prefix.len + name.len] = '\0';
    return bytes_of(text, prefix.len + name.len);
}

/* Gives the label another value, which may be empty, and keeps the previous value. */
static void export_label(struct batch_rewrite *self, struct label *label, struct bytes value)
{
    const struct bytes name = with_exported_prefix(self, label->name);
    if (label->value.len > 0 && find_label(self, (const char *)name.data) == NULL) {
        self->labels[self->count++] = (struct label){name, label->value};
    }
    label->value = value;
}

static struct label *find_or_add_label(struct batch_rewrite *self, const char *name)
{
    struct label *label = find_label(self, name);
    if (label == NULL) {
        label = &self->labels[self->count++];
        *label = (struct label){.name = bytes_of_str(name)};
    }
    return label;
}

/* Rewrites the label that says which service the stream belongs to. */
static void attribute_main_label(struct batch_rewrite *self, struct label *label, bool is_job)
{
    const struct attribution_sender *sender = self->sender;
    const struct bytes name = is_job ? owner_service_of_job(label->value) : label->value;
    if (!sender->service.is_isolated && !is_forbidden_name(sender, name)) {
        return;
    }
    const struct access_member *own = find_own_member(sender, name);
    if (own != NULL && name.len == label->value.len) {
        label->value = own->name;
    } else {
        export_label(self, label,
                     own != NULL ? own->name : attribution_unreserved_name(sender->service.name));
    }
}

/* Rewrites another label of an isolated service by which a query may select a service. */
static void attribute_other_label(struct batch_rewrite *self, struct label *label)
{
    const struct access_member *own = find_own_member(self->sender, label->value);
    if (own != NULL) {
        label->value = own->name;
    } else if (is_forbidden_name(self->sender, label->value)) {
        export_label(self, label, BYTES_LITERAL(""));
    }
}

/* The analysis of a canary selects spans by their instance, such as "orders-3". */
static void attribute_instance_label(struct batch_rewrite *self, struct label *label)
{
    struct bytes name = label->value;
    while (name.len > 0 && text_is_digit(name.data[name.len - 1])) {
        name.len--;
    }
    if (name.len > 0 && name.data[name.len - 1] == '-' &&
        is_forbidden_name(self->sender, bytes_of(name.data, name.len - 1))) {
        export_label(self, label, BYTES_LITERAL(""));
    }
}

static void attribute_labels(struct batch_rewrite *self, struct label *metric, bool are_spans)
{
    static const char *const NAMES[] = {"job", "service_name", "service"};
    const struct access_member *service = &self->sender->service;
    const char *main = NAMES[metric != NULL ? 0 : 1];
    attribute_main_label(self, find_or_add_label(self, main), metric != NULL);
    for (size_t i = 0; service->is_isolated && i < COUNT_OF(NAMES); i++) {
        struct label *label = NAMES[i] != main ? find_label(self, NAMES[i]) : NULL;
        if (label != NULL) {
            attribute_other_label(self, label);
        }
    }
    struct label *instance = are_spans ? find_label(self, "instance") : NULL;
    if (instance != NULL) {
        attribute_instance_label(self, instance);
    }
    if (metric != NULL &&
        (bytes_has_prefix(metric->value, BYTES_LITERAL("flotilla_")) ||
         (service->is_isolated &&
          bytes_has_prefix(metric->value, BYTES_LITERAL("traces_service_graph_"))))) {
        metric->value = with_exported_prefix(self, metric->value);
    }
    find_or_add_label(self, (const char *)LABEL_PROJECT.data)->value =
        service->is_isolated ? service->project : BYTES_LITERAL("");
}

/* ---- secrets --------------------------------------------------------------------------------- */

/* Changes the flags so that masking leaves the JSON text valid: only the contents of strings are
 * masked, and each escape as a whole. A number that is a secret becomes zero. */
static void confine_flags_to_json_values(uint8_t *json, size_t len, bool *flags)
{
    bool is_in_string = false;
    for (size_t at = 0, end = 1; at < len; at = end++) {
        const bool is_escape = is_in_string && json[at] == '\\' && end < len;
        const bool is_number = !is_in_string && text_is_digit(json[at]);
        end = is_escape ? min_u64(at + (json[end] == 'u' ? 6 : 2), len) : end;
        while (is_number && end < len && text_is_digit(json[end])) {
            end++;
        }
        if (is_number && memchr(flags + at, false, end - at) == NULL) {
            memset(json + at, ' ', end - at);
            json[at] = '0';
        }
        const bool is_masked =
            is_in_string && json[at] != '"' && memchr(flags + at, true, end - at) != NULL;
        memset(flags + at, is_masked, end - at);
        is_in_string ^= json[at] == '"';
    }
}

static struct bytes mask_secrets(struct batch_rewrite *self, struct bytes text, bool is_json)
{
    const struct attribution_sender *sender = self->sender;
    bool *flags = sender->find_secrets != NULL && text.len > 0
                      ? sender->find_secrets(sender->secrets, text)
                      : NULL;
    if (flags == NULL) {
        return text;
    }
    uint8_t *plain = arena_dup(&self->texts, text);
    uint8_t *masked = arena_alloc(&self->texts, 3 * text.len);
    if (is_json) {
        confine_flags_to_json_values(plain, text.len, flags);
    }
    size_t len = 0;
    for (size_t at = 0; at < text.len; at++) {
        if (!flags[at]) {
            masked[len++] = plain[at];
        } else if (at == 0 || !flags[at - 1]) {
            memset(masked + len, '*', 3);
            len += 3;
        }
    }
    mem_free(flags);
    return bytes_of(masked, len);
}

/* True for the labels and metadata that identify data. A secret such as a database's user may equal
 * a service's name, and a short one may be part of an ID. */
static bool is_identifier(struct bytes name)
{
    static const char *const NAMES[] = {"service_name", "job",      "instance",
                                        "release",      "trace_id", "span_id"};
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        if (bytes_eq_str(name, NAMES[i])) {
            return true;
        }
    }
    return bytes_has_prefix(name, BYTES_LITERAL("__")) && !bytes_eq_str(name, SPAN_RESOURCE);
}

/* ---- batches --------------------------------------------------------------------------------- */

static void begin_stream(struct batch_rewrite *self, struct bytes labels, bool are_spans,
                         struct batch_writer *to)
{
    self->count = 0;
    while (self->count <= BATCH_SERIES_LABELS_MAX &&
           labels_next(&labels, &self->labels[self->count])) {
        self->count++;
    }
    struct label *metric = find_label(self, (const char *)LABEL_METRIC.data);
    attribute_labels(self, metric, are_spans);
    size_t kept = 0;
    const size_t shortest = metric != NULL ? SERIES_SECRET_MIN : 1;
    for (size_t i = 0; i < self->count; i++) {
        struct label label = self->labels[i];
        if (label.value.len >= shortest && !is_identifier(label.name)) {
            label.value = mask_secrets(self, label.value, bytes_eq_str(label.name, SPAN_RESOURCE));
        }
        self->labels[kept] = label;
        kept += label.value.len > 0;
    }
    (metric != NULL ? batch_begin_series : batch_begin_stream_unsanitized)(to, self->labels, kept);
}

static void add_masked_line(struct batch_rewrite *self, struct log_entry line, bool is_span,
                            struct batch_writer *to)
{
    struct label metadata[BATCH_METADATA_MAX];
    size_t count = 0;
    for (; count < COUNT_OF(metadata) && labels_next(&line.metadata, &metadata[count]); count++) {
        struct label *entry = &metadata[count];
        if (is_span ? bytes_eq(entry->name, SPAN_NAME) : !is_identifier(entry->name)) {
            entry->value = mask_secrets(self, entry->value, false);
        }
    }
    (is_span ? batch_add_line : batch_add_line_or_truncate)(
        to, line.time, mask_secrets(self, line.text, is_span), metadata, count);
}

void attribution_rewrite_batch(const struct attribution_sender *sender, struct batch_writer *writer,
                               size_t start)
{
    struct batch_rewrite *self = mem_alloc(sizeof(*self));
    struct buf old = {.max = SIZE_MAX};
    self->sender = sender;
    arena_init(&self->texts, 4096, SIZE_MAX);
    CHECK_OK(buf_append(&old, bytes_from(buf_bytes(writer->to), start)));
    writer->to->len = start;
    struct bytes rest = buf_bytes(&old);
    for (struct bytes labels, lines; batch_next_stream(&rest, &labels, &lines);) {
        const bool are_samples = labels_get(labels, LABEL_METRIC).len > 0;
        const bool are_spans = !are_samples && labels_get(labels, LABEL_SPAN).len > 0;
        begin_stream(self, labels, are_spans, writer);
        for (struct log_entry line; batch_next_line(&lines, &line);) {
            arena_reset(&self->texts);
            writer->lines--;
            if (are_samples) {
                batch_add_line(writer, line.time, line.text, NULL, 0);
            } else {
                add_masked_line(self, line, are_spans, writer);
            }
        }
    }
    arena_done(&self->texts);
    mem_free(self);
    buf_done(&old);
}
