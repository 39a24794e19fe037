/* Reads secret input, such as a password, from the terminal without echoing it. The call blocks,
 * and is meant for the command line. */
#ifndef FILE_PASSWORD_PROMPT_H
#define FILE_PASSWORD_PROMPT_H

#include "bytes/bytes.h"
#include "err/err.h"

/* Prints `question` on standard error, reads one line from standard input without echo, and appends
 * it to `to` without the line ending. Ctrl-C restores the terminal and ends the process. Returns
 * ERR_IO if standard input is not a terminal, or ERR_FULL if the line does not fit. */
ERR_CHECKED enum err typed_read(const char *question, struct buf *to);

#endif
