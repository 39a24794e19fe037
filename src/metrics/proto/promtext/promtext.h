/* Parses the Prometheus text format (a service's response at /metrics) into a batch of samples.
 *
 * Source: "Exposition formats", text format 0.0.4. OpenMetrics 1.0 is supported where the two
 * formats agree. Comments and exemplars are ignored. */
#ifndef PROMTEXT_PROMTEXT_H
#define PROMTEXT_PROMTEXT_H

#include "lines/batch.h"

enum {
    PROMTEXT_SAMPLES_MAX = 50000,
    PROMTEXT_TARGET_LABELS_MAX = 4
};

/* The labels of the scraped target and the time of the scrape. A sample label with the same name as
 * a target label is renamed to exported_NAME, with further prefixes if the sample has that name
 * too. A sample's own timestamp must be from an hour before `time` to ten minutes after it. */
struct promtext_target {
    const struct label *labels;
    size_t label_count;
    int64_t time;
};

/* Parses `text` and writes its samples to the batch. An invalid line is skipped and counted by the
 * writer. Returns ERR_BAD_INPUT if all lines are invalid or the text is HTML; `note` then describes
 * the first invalid line. Returns ERR_TOO_LARGE if there are too many samples or the batch is full;
 * the batch then holds only some of the samples. */
ERR_CHECKED enum err promtext_read(struct bytes text, const struct promtext_target *target,
                                   struct batch_writer *to, struct err_note *note);

#endif
