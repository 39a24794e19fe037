/* Writes notifications as text for people. Each text names every rule that it covers, and counts
 * the alerts that it does not show. */
#ifndef NOTIFICATION_NOTIFICATION_TEXT_PRIV_H
#define NOTIFICATION_NOTIFICATION_TEXT_PRIV_H

#include "notification/notification.h"

/* These two initialize `ret_text`, and return how many of the first groups it covers. */
size_t notification_chat_text(const struct notification *n, struct buf *ret_text);
size_t notification_mail_text(const struct notification *n, struct buf *ret_text);
/* Initializes `ret_subject` with the subject of an email about the first `count` groups. */
void notification_mail_subject(const struct notification *n, size_t count, struct buf *ret_subject);
/* Returns the annotation "summary", or else "description". */
struct bytes notification_summary(const struct notification_alert *alert);

static inline const char *notification_status(const struct notification_alert *alert)
{
    return alert->is_resolved ? "resolved" : "firing";
}

#endif
