/* Searches a list in /proc that other processes change meanwhile, such as /proc/locks. */
#ifndef PROCESS_PROC_LIST_H
#define PROCESS_PROC_LIST_H

#include "err/err.h"

#include <stdbool.h>

/* Calls `is_wanted` for the lines of the list, without their newlines, until it returns true. It
 * may be called several times for the same line. Returns ERR_OK if it has returned true,
 * ERR_NOT_FOUND if it has not, and ERR_IO if the list cannot be read. */
ERR_CHECKED enum err proc_list_search(const char *path,
                                      bool (*is_wanted)(void *context, const char *line),
                                      void *context);

#endif
