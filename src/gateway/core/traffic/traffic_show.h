/* Renders the gateway configuration as JSON or YAML. Loading the output as a configuration file
 * gives the same configuration. */
#ifndef TRAFFIC_TRAFFIC_SHOW_H
#define TRAFFIC_TRAFFIC_SHOW_H

#include "traffic/traffic_plan.h"
#include "json/json_out.h"

enum traffic_view {
    TRAFFIC_VIEW_WHOLE,
    TRAFFIC_VIEW_HIDDEN /* with placeholders for credentials (shape_hide), which no file may have */
};

/* Writes a route or policy as a JSON object: "id" (routes only), its fields and, if this Flotilla
 * version rejects the row, "refused" with the reason. The caller must close the object. */
void traffic_show_row(enum table_id table, const struct traffic_row *row, enum traffic_view view,
                      struct json_out *out);
/* Writes the whole gateway configuration as one JSON object. Can return ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err traffic_show(struct table_txn *txn, enum traffic_view view,
                                  struct json_out *out);
/* Writes the whole gateway configuration as YAML, one line per field. Can return ERR_CORRUPT,
 * ERR_IO, or ERR_FULL if the buffer is full. */
ERR_CHECKED enum err traffic_show_yaml(struct table_txn *txn, enum traffic_view view,
                                       struct buf *to);
/* Writes a difference as a JSON object with "kind", "id", "change" (added, changed or removed), and
 * "fields", which has "before" and "after" for each field. */
void traffic_show_difference(const struct traffic_difference *difference, struct json_out *out);

#endif
