/* Declarations shared by the files of the Loki API. Each endpoint of Grafana's Logs Drilldown runs
 * one ordinary search and summarizes its result, so nodes exchange no special messages for them. */
#ifndef LOKI_API_LOKI_API_PRIV_H
#define LOKI_API_LOKI_API_PRIV_H

#include "telemetry_http/summary.h"

/* ---- loki_label_counts.c --------------------------------------------------------------------- */

struct label_pair_count {
    struct label key;
    uint64_t sum;
    unsigned flags;
};

/* A table of bounded size, with one row for each distinct pair of a name and a value. */
struct label_counts {
    struct buf rows;
    struct arena copies;
    size_t count; /* number of rows after the last call of label_counts_sort_and_merge */
    bool is_full; /* true if something was left out */
};

void label_counts_init(struct label_counts *counts);
void label_counts_done(struct label_counts *counts);
/* Returns a copy that lives as long as the table. At the memory limit, sets `is_full`. */
struct bytes label_counts_copy_text(struct label_counts *counts, struct bytes text);
/* Adds a row, whose key must outlive the table. Does nothing if the table is full. */
void label_counts_add(struct label_counts *counts, struct label_pair_count row);
/* Sorts the rows by name and value, and merges equal keys: sums are added and flags are united.
 * Returns `counts->count` rows, which are valid until the next label_counts_add. */
struct label_pair_count *label_counts_sort_and_merge(struct label_counts *counts);

/* ---- loki_json_paths.c ----------------------------------------------------------------------- */

/* Adds a row for each value in the JSON object `line`: its label name, and its encoded path. */
void loki_find_json_paths(struct bytes line, struct label_counts *paths);
/* Writes an encoded path as a JSON array of keys. */
void loki_write_json_path(struct json_out *out, struct bytes path);

/* ---- loki_volume.c --------------------------------------------------------------------------- */

void loki_handle_volume(const struct web_ask *request);
void loki_handle_volume_range(const struct web_ask *request);

/* ---- loki_detected_fields.c ------------------------------------------------------------------ */

void loki_handle_detected_labels(const struct web_ask *request);
void loki_handle_detected_fields(const struct web_ask *request);
void loki_handle_detected_values(const struct web_ask *request);

/* ---- loki_delete.c --------------------------------------------------------------------------- */

void loki_handle_deletion_requests(const struct web_ask *request);

/* ---- loki_tail.c ----------------------------------------------------------------------------- */

void loki_handle_tail(const struct web_ask *request);

#endif
