/* Reads and writes the file `doors` in the data directory, which lists the agent ports of the known
 * servers, one per line. The file is only a hint, so unreadable content is ignored. */
#include "agent_sync/server_list.h"

#include "agent_sync/agent_sync.h"
#include "file/file.h"
#include "file/file_replace.h"
#include "log/log.h"

#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

void server_list_save(struct server_list *servers, const char *directory, struct buf *written)
{
    char path[PATH_MAX];
    char addr[NET_ADDR_TEXT_MAX];
    struct net_addr addresses[SERVER_LIST_MAX];
    struct err_note note = {{0}};
    struct buf text;
    size_t count = server_list_addresses(servers, false, addresses);
    enum err err = ERR_OK;
    buf_init(&text, SERVER_LIST_FILE_MAX);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        err = buf_printf(&text, "%s\n", net_addr_format(&addresses[i], addr));
    }
    if (err != ERR_OK || bytes_eq(buf_bytes(&text), buf_bytes(written))) {
        buf_done(&text);
        return;
    }
    (void)mkdir(directory, 0700);
    (void)snprintf(path, sizeof(path), "%s/doors", directory);
    if (file_replace(path, buf_bytes(&text), FILE_PRIVATE_SYNCED, &note) != ERR_OK) {
        log_event(LOG_FILES_REFUSED, "detail=%s", note.text);
    }
    buf_done(written);
    *written = text;
}

void server_list_load(struct server_list *servers, const char *directory, struct buf *text)
{
    char path[PATH_MAX];
    struct err_note note = {{0}};
    (void)snprintf(path, sizeof(path), "%s/doors", directory);
    enum err err = file_read(path, text, &note);
    for (struct bytes rest = buf_bytes(text); err == ERR_OK && rest.len > 0;) {
        struct bytes line = bytes_of(rest.data, bytes_find(rest, '\n'));
        struct net_addr frontend;
        rest = bytes_from(rest, line.len < rest.len ? line.len + 1 : line.len);
        if (net_addr_parse(line, &frontend) == ERR_OK) {
            server_list_add(servers, &frontend, loop_clock());
        }
    }
}
