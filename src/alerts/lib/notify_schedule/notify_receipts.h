/* Tracks what each receiver knows about one alert, and derives what it must still be sent.
 *
 * Each receiver of a rule has one bit, and all sets below are masks of these bits. There is no
 * queue: a notification is the difference between the alert and its receipts. */
#ifndef NOTIFY_SCHEDULE_NOTIFY_RECEIPTS_H
#define NOTIFY_SCHEDULE_NOTIFY_RECEIPTS_H

#include <stdbool.h>
#include <stdint.h>

enum {
    NOTIFY_RESOLUTION_MAX_MS = 3 * 86400000, /* bounds the memory that a lost receiver costs */
    NOTIFY_ORPHANED_MAX_MS = 3600000
};

/* Initialize by zeroing. The caller sets `routed` and `repeated`, and may read all fields. */
struct notify_receipts {
    uint64_t routed;        /* the receivers that the alert goes to */
    uint64_t firing;        /* have accepted the alert as firing, and not its resolution */
    uint64_t resolved;      /* have accepted the resolution */
    uint64_t repeated;      /* are due a repetition */
    uint64_t sent_firing;   /* have a request in progress with the alert as firing */
    uint64_t sent_resolved; /* the same for the resolution */
    bool is_resolved;
    bool is_silenced;
};

/* Takes note of the alert's current state. */
void notify_receipts_update(struct notify_receipts *receipts, bool is_resolved, bool is_silenced);
/* Returns the receivers whose notifications list the alert. A receiver that knows the alert as
 * firing gets the resolution, even if the alert is silenced or no longer routed to it. */
uint64_t notify_receipts_listed(const struct notify_receipts *receipts);
/* Returns the listed receivers that do not know the alert's state. */
uint64_t notify_receipts_changed(const struct notify_receipts *receipts);
/* Returns the receivers that must be notified, of a change or again. A repetition that a silence
 * suppresses stays due until the silence ends. */
uint64_t notify_receipts_due(const struct notify_receipts *receipts);
/* Call notify_receipts_send when a request lists the alert, and notify_receipts_finish when that
 * request has ended. If a resolved alert is sent as firing, its resolution is due next. */
void notify_receipts_send(struct notify_receipts *receipts, uint64_t receiver, bool as_resolved);
void notify_receipts_finish(struct notify_receipts *receipts, uint64_t receiver, bool is_accepted);
/* Abandons a resolution that is `age_ms` old: after NOTIFY_RESOLUTION_MAX_MS, or after
 * NOTIFY_ORPHANED_MAX_MS for the receivers in `orphaned`, which fail and whose rule is removed.
 * Returns whether any receiver has lost the resolution. */
bool notify_receipts_abandon(struct notify_receipts *receipts, uint64_t age_ms, uint64_t orphaned);
/* Forgets what these receivers know, because they are removed or have another destination. */
void notify_receipts_forget(struct notify_receipts *receipts, uint64_t receivers);

/* What all receivers together know. Only this is replicated. */
enum notify_summary {
    NOTIFY_SUMMARY_UNKNOWN, /* some receiver has yet to accept the alert */
    /* Of a resolved alert: some receiver has accepted it, so the next sender must not send it as
     * firing again, and some receiver lacks the resolution. */
    NOTIFY_SUMMARY_FIRING,
    NOTIFY_SUMMARY_RESOLVED
};

enum notify_summary notify_receipts_summary(const struct notify_receipts *receipts);
/* Continues from the summary of another node, or of an earlier process. */
void notify_receipts_adopt(struct notify_receipts *receipts, enum notify_summary summary);
/* Returns the due receivers that this node must notify. It is the sender for those in `sending`. A
 * former sender also reports a resolution that is not `is_recorded` in the replicated state,
 * because the current sender cannot know of it. */
uint64_t notify_receipts_owed(const struct notify_receipts *receipts, uint64_t sending,
                              bool is_recorded);
/* True if the alert is resolved, and this node will not have to report that, even as the next
 * sender. */
bool notify_receipts_are_finished(const struct notify_receipts *receipts, uint64_t sending,
                                  bool is_recorded);

#endif
