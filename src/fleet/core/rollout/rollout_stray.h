/* Keeps releases from discarding stray databases: databases that an instance has written outside
 * every volume, and that the key `disposable` does not cover (ADR 0220). Stray files are the other
 * files that it has written there. Those that are user content are protected like databases, and
 * the rest cause only warnings.
 *
 * A list of either has one path per line. A path is absolute, relative to the release's directory,
 * or begins with ROLLOUT_STRAY_STATE. If the list is full, its last line is the common beginning of
 * all further paths, followed by "*". User content that does not fit is listed by its directory,
 * with a final slash. If that does not fit either, the last line gets a slash after its "*". */
#ifndef ROLLOUT_ROLLOUT_STRAY_H
#define ROLLOUT_ROLLOUT_STRAY_H

#include "fleet/fleet.h"

#define ROLLOUT_STRAY_STATE "$STATE_DIRECTORY"

/* Removes the first line from `*list`. Returns false if the list is empty. */
bool rollout_stray_next(struct bytes *list, struct bytes *ret_path);

/* True if a stray file is in a directory for uploads or data, or is a picture, a document or a
 * recording. Thumbnails and other derived files are not user content. */
bool rollout_stray_is_user_content(struct bytes path);
bool rollout_stray_is_directory(struct bytes path);
/* Returns the file's first directory for uploads or data, or else its parent directory, with the
 * final slash. The result is empty for a file at the top of the release. */
struct bytes rollout_stray_directory_of(struct bytes path);

/* Returns ERR_CONFLICT with a note if `release`, whose manifest is `manifest`, has `edition: 2` and
 * would replace an instance with a stray database or with user content. A `release` of NULL
 * replaces all instances. An instance whose data was captured may be replaced by a release that has
 * its volume. Otherwise, the note gets a warning if the release can discard stray data, and stays
 * as it is if not. Other errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err rollout_stray_check(struct table_txn *txn, const struct fleet_release *release,
                                         const struct manifest *manifest, struct err_note *note);

/* An operation that stops instances. */
struct rollout_stray_operation {
    struct bytes service; /* empty for all services */
    uint32_t node;        /* 0 for all nodes */
    uint32_t remaining;   /* the number of those instances that it keeps */
    const char *effect;   /* begins the warning, as in "this discards" */
};

/* Sets the note to a warning if the operation can discard stray data, and otherwise leaves it as it
 * is. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err rollout_stray_warn(struct table_txn *txn,
                                        const struct rollout_stray_operation *operation,
                                        struct err_note *note);

#endif
