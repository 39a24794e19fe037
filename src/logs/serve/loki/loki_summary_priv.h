/* Declarations shared by the endpoints of Grafana's Logs Drilldown. Each endpoint runs one ordinary
 * search and summarizes its result, so nodes exchange no special messages for them. */
#ifndef LOKI_LOKI_SUMMARY_PRIV_H
#define LOKI_LOKI_SUMMARY_PRIV_H

#include "loki/loki_priv.h"

/* A request for a summary. All slices are borrowed from the HTTP request. */
struct loki_summary {
    enum search_kind kind;
    struct bytes text; /* the query or selector to search for; empty selects all streams */
    struct logql_eval_grid grid;
    uint32_t line_limit; /* number of lines to search for, if `text` is a log query */
    uint32_t limit;      /* maximum number of items in the response */
    /* For volumes, a label set with the names to group by. For the values of a field, its name. */
    struct bytes names;
    bool needs_all_names; /* streams that lack one of `names` are left out */
    bool by_label;        /* volumes are summed per label name, instead of per set of values */
    /* Writes the JSON members of the response, on a worker thread. Returns false if the memory
     * limit allowed only a part of the result to be examined. */
    bool (*write)(const struct loki_summary *summary, const struct search_result *result,
                  struct json_out *out);
};

/* ---- loki_query.c ---------------------------------------------------------------------------- */

/* Runs the search and sends the summary, or rejects the request if `params` has an error. */
void loki_summarize(const struct web_ask *ask, struct loki_params *params,
                    const struct loki_summary *summary);

/* ---- loki_census.c --------------------------------------------------------------------------- */

struct census_row {
    struct label key;
    uint64_t sum;
    unsigned flags;
};

/* A table of bounded size, with one row for each distinct pair of a name and a value. */
struct census {
    struct buf rows;
    struct arena copies;
    size_t count; /* number of rows after the last call of census_settle */
    bool is_full; /* true if something was left out */
};

void census_init(struct census *census);
void census_done(struct census *census);
/* Returns a copy that lives as long as the census. If there is no room, sets `is_full`. */
struct bytes census_keep(struct census *census, struct bytes text);
/* Adds a row, whose key must outlive the census. Does nothing if the census is full. */
void census_add(struct census *census, struct census_row row);
/* Sorts the rows by name and value, and merges equal keys: sums are added and flags are united.
 * Returns `count` rows, which are valid until the next census_add. */
struct census_row *census_settle(struct census *census);

/* ---- loki_json_paths.c ----------------------------------------------------------------------- */

/* Adds a row for each value in the JSON object `line`: its label name, and its encoded path. */
void loki_find_json_paths(struct bytes line, struct census *paths);
/* Writes an encoded path as a JSON array of keys. */
void loki_write_json_path(struct json_out *out, struct bytes path);

/* ---- loki_volume.c --------------------------------------------------------------------------- */

void loki_volume(const struct web_ask *ask);
void loki_volume_range(const struct web_ask *ask);

/* ---- loki_detected.c ------------------------------------------------------------------------- */

void loki_detected_labels(const struct web_ask *ask);
void loki_detected_fields(const struct web_ask *ask);
void loki_detected_values(const struct web_ask *ask);

#endif
