/* Splits a process's output into lines and replaces the secrets in them with `***`.
 *
 * Lines are assembled before they are masked, so the result does not depend on how the output was
 * divided into writes and reads. */
#ifndef SHIM_LINE_SPLITTER_H
#define SHIM_LINE_SPLITTER_H

#include "shim/secret_redaction.h"

struct line_splitter {
    const struct secret_redactor *redactor;
    /* Callback for each masked line. `text` has at most SHIM_LINE_MAX bytes. */
    void (*on_line)(struct line_splitter *lines, struct bytes text);
    struct buf partial;
    /* number of leading bytes to omit: the rest of a secret in which an overlong line was split */
    size_t hidden;
};

void line_splitter_init(struct line_splitter *lines, const struct secret_redactor *redactor,
                        void (*on_line)(struct line_splitter *lines, struct bytes text));
void line_splitter_feed(struct line_splitter *lines, struct bytes output);
/* Emits any incomplete last line and frees the buffer. `lines` may be fed again afterwards. */
void line_splitter_finish(struct line_splitter *lines);

/* Appends a line without its colour codes to `text`, a buffer that retains the last SHIM_TEXT_MAX
 * bytes of output. */
void output_tail_append(struct buf *text, struct bytes line);
/* Returns the last SHIM_TEXT_MAX bytes or fewer that output_tail_append stored in `text`, starting
 * at a UTF-8 character boundary. */
struct bytes output_tail_get(const struct buf *text);

enum {
    /* maximum size to give a buffer that is used with output_tail_append */
    LINES_TAIL_CAPACITY = 2 * SHIM_TEXT_MAX + 1
};

#endif
