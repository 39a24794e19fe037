/* Keeps a server from inheriting the membership of an earlier server on the same client port.
 *
 * A nats-server without JetStream stores nothing, so its users do not expect a default data
 * directory. Such a cluster member leaves a mark with checksums of its names and of its routes. A
 * later server is another one if both checksums differ. One difference is not enough, because a
 * member must survive a rename or a new route. Flotilla stores streams and keys even if JetStream
 * is not enabled, so a directory with user data always stays in place. */
#include "nats_conf/nats_conf_priv.h"

#include "crc/crc32c.h"
#include "file/file.h"
#include "local_node/local_node.h"
#include "process/process.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MARK_NAME "nats-server"

enum {
    MARK_BYTES = 8 /* checksum of the names u32 | checksum of the routes u32 */
};

static uint32_t add_text_to_checksum(uint32_t crc, const char *text)
{
    return text != NULL ? crc32c(crc, text, strlen(text) + 1) : crc;
}

static uint32_t cluster_and_server_name_checksum(const struct nats_conf *conf)
{
    return add_text_to_checksum(add_text_to_checksum(0, conf->cluster_name), conf->name);
}

static uint32_t routes_checksum(const struct nats_conf *conf)
{
    if (conf->routes == NULL) {
        return 0;
    }
    uint32_t crc = add_text_to_checksum(0, conf->routes->text);
    for (const struct conf_value *each = conf->routes->first; each != NULL; each = each->next) {
        crc = add_text_to_checksum(crc, each->text);
    }
    return crc;
}

void nats_conf_write_owner_marker(const struct nats_conf *conf)
{
    char path[PATH_MAX];
    uint8_t mark[MARK_BYTES];
    if (!conf->has_default_store) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s/" MARK_NAME, conf->config.cluster.data);
    (void)unlink(path);
    FILE *file = conf->jetstream ? NULL : fopen(path, "wxe");
    if (file != NULL) { /* without a complete mark, the next server keeps the directory */
        put_u32(mark, cluster_and_server_name_checksum(conf));
        put_u32(mark + 4, routes_checksum(conf));
        (void)fwrite(mark, 1, sizeof(mark), file);
        (void)fclose(file);
    }
}

static bool belongs_to_another_server(const struct nats_conf *conf, const char *dir)
{
    char path[PATH_MAX];
    struct err_note unused = {{0}};
    struct buf mark;
    buf_init(&mark, MARK_BYTES + 1);
    (void)snprintf(path, sizeof(path), "%s/" MARK_NAME, dir);
    bool differs = file_read(path, &mark, &unused) == ERR_OK && mark.len == MARK_BYTES &&
                   get_u32(mark.data) != cluster_and_server_name_checksum(conf) &&
                   get_u32(mark.data + 4) != routes_checksum(conf);
    buf_done(&mark);
    return differs;
}

enum err conf_move_aside_foreign_store(const struct nats_conf *conf, const char *path,
                                       struct err_note *note)
{
    char other[PATH_MAX];
    struct process_lock lock = {.fd = -1};
    struct err_note unused = {{0}};
    (void)snprintf(other, sizeof(other), "%s/flotilla.pid", path);
    if (!belongs_to_another_server(conf, path) ||
        process_lock_take(&lock, other, &unused) != ERR_OK) {
        return ERR_OK; /* a directory that is in use is reported when the node starts */
    }
    const char *use = local_node_describe_member_data(path);
    if (use != NULL) {
        process_lock_release(&lock);
        (void)fprintf(stderr,
                      "warning: the server's name and routes have changed, but %s contains %s, so "
                      "the server stays in its cluster; to start empty, set --store_dir\n",
                      path, use);
        return ERR_OK;
    }
    (void)snprintf(other, sizeof(other), "%s.old-XXXXXX", path);
    int cause = mkdtemp(other) != NULL && rename(path, other) == 0 ? 0 : errno;
    process_lock_release(&lock);
    if (cause != 0) {
        return err_note_set(
            note, err_from_errno(cause),
            "%s belongs to another server and cannot be renamed (%s): set --store_dir", path,
            strerrordesc_np(cause));
    }
    (void)fprintf(stderr,
                  "warning: %s belonged to a server with another name and other routes; its data "
                  "is now in %s\n",
                  path, other);
    return ERR_OK;
}
