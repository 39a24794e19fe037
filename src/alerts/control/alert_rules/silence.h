/* Defines silences, which suppress the notifications of matching alerts for a time. May be called
 * on any thread.
 *
 *   value = 3 | start varint | end varint | matchers blob | comment blob | author blob */
#ifndef ALERT_RULES_SILENCE_H
#define ALERT_RULES_SILENCE_H

#include "alert_rules/alerts.h"

enum {
    SILENCES_MAX = 100
};

/* The slices are borrowed. The times are cluster time, so a wrong clock does not end a silence. */
struct silence {
    clk_ms start_ms;
    clk_ms end_ms;
    struct bytes matchers; /* a selector such as {alertname="down", job=~"shop.*"} */
    struct bytes comment;
    struct bytes author;
};

/* Validates a silence and writes the body of the SETTING_CMD_PUT that stores it. Returns
 * ERR_BAD_INPUT or ERR_TOO_LARGE, with the reason in `note`. */
ERR_CHECKED enum err silence_put_encode(struct bytes id, const struct silence *silence,
                                        struct buf *to, struct err_note *note);
/* Decodes a stored value, from which the silence borrows. Returns false if this version cannot, or
 * if the silence has ended at `now_ms`. */
bool silence_decode(struct bytes value, clk_ms now_ms, struct silence *ret_silence);
/* Matches a label set against a selector like those of silences. Returns ERR_BAD_INPUT, with the
 * reason in `note`, if the selector is invalid. */
ERR_CHECKED enum err silence_selector_matches(struct bytes selector, struct bytes labels,
                                              bool *ret_matches, struct err_note *note);
/* Sets `is_silenced` of each alert according to the stored silences. */
ERR_CHECKED enum err silences_apply(struct table_txn *txn, struct alert_set *alerts, clk_ms now_ms);

#endif
