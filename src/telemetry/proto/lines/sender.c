/* Derives the sender of a stream from its labels (sender.h). */
#include "lines/sender.h"

#include "crc/crc32c.h"

enum {
    LENGTHS_BYTES = 3, /* the two lengths of an encoded label that fits in the abridged set */
    /* An abridged set has this many bytes for other labels, less the length of the sender's
     * name. */
    OTHER_LABELS_BYTES = 80
};

struct sender_service_and_data_type sender_from_labels(struct bytes labels)
{
    struct sender_service_and_data_type sender = {
        "logs", {LABEL_SERVICE, labels_get(labels, LABEL_SERVICE)}};
    if (labels_get(labels, LABEL_METRIC).len > 0) {
        sender.signal = "metrics";
    } else if (labels_get(labels, LABEL_SPAN).len > 0) {
        sender.signal = "traces";
    }
    if (sender.name.value.len == 0) {
        sender.name.name = BYTES_LITERAL("job");
        sender.name.value = labels_get(labels, sender.name.name);
    }
    sender.name.value.len = min_u64(sender.name.value.len, SENDER_NAME_MAX);
    return sender;
}

uint32_t sender_id(struct bytes labels)
{
    const struct sender_service_and_data_type sender = sender_from_labels(labels);
    uint32_t id = crc32c(0, sender.signal, 1);
    if (sender.name.value.len > 0) {
        id = crc32c(id, sender.name.value.data, sender.name.value.len);
    }
    return id != 0 ? id : 1;
}

size_t sender_abridge_labels(struct bytes labels, uint8_t dest[SENDER_LABELS_BYTES_MAX])
{
    const struct label name = sender_from_labels(labels).name;
    size_t spare = OTHER_LABELS_BYTES - min_u64(name.value.len, OTHER_LABELS_BYTES);
    struct buf out = {.cap = SENDER_LABELS_BYTES_MAX, .max = SENDER_LABELS_BYTES_MAX};
    out.data = dest;
    struct writer to = writer_of(&out);
    struct label label;
    while (labels_next(&labels, &label)) {
        const size_t size = LENGTHS_BYTES + label.name.len + label.value.len;
        if (bytes_eq(label.name, name.name)) {
            label = name;
        } else if (bytes_eq(label.name, LABEL_METRIC) || bytes_eq(label.name, LABEL_SPAN)) {
            label.value = BYTES_LITERAL("1");
        } else if (size <= spare) {
            spare -= size;
        } else {
            continue;
        }
        write_blob(&to, label.name);
        write_blob(&to, label.value);
    }
    return out.len;
}
