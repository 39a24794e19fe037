/* Implements proc_list.h.
 *
 * Each read(2) of such a list continues at a position in the kernel's list. If an earlier entry
 * disappears between two reads, the line at that boundary is skipped. So a line counts as absent
 * only after several passes whose boundaries differ. */
#include "process/proc_list.h"

#include <stdio.h>
#include <string.h>

enum {
    PASSES = 6,
    READ_BYTES_MAX = 4096, /* the kernel returns at most a page */
    READ_BYTES_STEP = 500,
    LINE_BYTES_MAX = 512
};

static enum err search_once(const char *path, size_t read_bytes,
                            bool (*is_wanted)(void *context, const char *line), void *context)
{
    char buffer[READ_BYTES_MAX];
    char line[LINE_BYTES_MAX];
    bool is_found = false;
    FILE *list = fopen(path, "re");
    if (list == NULL) {
        return ERR_IO;
    }
    (void)setvbuf(list, buffer, _IOFBF, read_bytes);
    while (!is_found && fgets(line, sizeof(line), list) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        is_found = is_wanted(context, line);
    }
    const enum err err = is_found ? ERR_OK : ferror(list) ? ERR_IO : ERR_NOT_FOUND;
    (void)fclose(list);
    return err;
}

enum err proc_list_search(const char *path, bool (*is_wanted)(void *context, const char *line),
                          void *context)
{
    enum err err = ERR_NOT_FOUND;
    for (size_t pass = 0; pass < PASSES && err == ERR_NOT_FOUND; pass++) {
        err = search_once(path, READ_BYTES_MAX - pass * READ_BYTES_STEP, is_wanted, context);
    }
    return err;
}
