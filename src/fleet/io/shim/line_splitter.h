/* Splits a process's output into lines and replaces the secrets in them with `***`.
 *
 * Lines are assembled before they are masked, so the result does not depend on how the output was
 * divided into writes and reads. */
#ifndef SHIM_LINE_SPLITTER_H
#define SHIM_LINE_SPLITTER_H

#include "shim/secret_redaction.h"

struct lines {
    const struct mask *mask;
    /* Callback for each masked line. `text` has at most SHIM_LINE_MAX bytes. */
    void (*on_line)(struct lines *lines, struct bytes text);
    struct buf begun;
    /* number of leading bytes to omit: the rest of a secret in which an overlong line was split */
    size_t hidden;
};

void lines_init(struct lines *lines, const struct mask *mask,
                void (*on_line)(struct lines *lines, struct bytes text));
void lines_feed(struct lines *lines, struct bytes output);
/* Emits any incomplete last line and frees the buffer. `lines` may be fed again afterwards. */
void lines_finish(struct lines *lines);

/* Appends a line to `text`, a buffer that retains the last SHIM_TEXT_MAX bytes of output. */
void lines_keep_last(struct buf *text, struct bytes line);
/* Returns the last SHIM_TEXT_MAX bytes or fewer that lines_keep_last stored in `text`, starting at
 * a UTF-8 character boundary. */
struct bytes lines_last(const struct buf *text);

enum {
    /* maximum size to give a buffer that is used with lines_keep_last */
    LINES_LAST_ROOM = 2 * SHIM_TEXT_MAX + 1
};

#endif
