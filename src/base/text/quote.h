/* Implements the quoting rules of other languages: Go's string escapes, and words for a shell. */
#ifndef TEXT_QUOTE_H
#define TEXT_QUOTE_H

#include "bytes/bytes.h"

/* Decodes the Go escape sequence at the start of `rest`, which is the text after the backslash, and
 * appends its 1 to 4 bytes. The result is never longer than the sequence. Returns the number of
 * bytes consumed. Returns 0, and appends nothing, if the sequence is invalid or `to` is full. */
size_t text_decode_go_escape(struct bytes rest, struct buf *to);
/* Appends `text` as one word for a POSIX shell, in single quotes unless it needs none. Can fail
 * with ERR_FULL, after appending a part. */
ERR_CHECKED enum err text_append_shell_word(struct bytes text, struct buf *to);

#endif
