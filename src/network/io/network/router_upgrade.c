/* Tells a server whether its router is from before an upgrade, and whether replacing it would close
 * connections (ADR 0169). Both work for routers of every version. */
#include "network/router.h"

#include "netplan/netplan.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    RECORD_BYTES = 64,
    SOCKET_LINE_MAX = 256
};

/* The record includes the PID, because an older router leaves its predecessor's record in place. */
static void format_record(pid_t pid, char dest[RECORD_BYTES])
{
    struct stat binary = {0};
    (void)stat("/proc/self/exe", &binary);
    memset(dest, 0, RECORD_BYTES);
    (void)snprintf(dest, RECORD_BYTES, "%d %jx %jx\n", (int)pid, (uintmax_t)binary.st_dev,
                   (uintmax_t)binary.st_ino);
}

void router_record_binary(int lock)
{
    char record[RECORD_BYTES];
    format_record(getpid(), record);
    const ssize_t written = pwrite(lock, record, sizeof(record), 0);
    (void)written; /* without the record, each server replaces the router once */
}

bool router_runs_own_binary(int home, pid_t pid)
{
    char expected[RECORD_BYTES];
    char found[RECORD_BYTES];
    const int lock = openat(home, ROUTER_LOCK_FILE, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (lock < 0) {
        return false;
    }
    format_record(pid, expected);
    const bool is_own = read(lock, found, sizeof(found)) == RECORD_BYTES &&
                        memcmp(found, expected, RECORD_BYTES) == 0;
    (void)close(lock);
    return is_own;
}

/* Returns the local end of an open connection, or zeros. `line` has the form
 * "1: 0100007F:1F90 0100007F:D431 01 ...", with the local end first and then the state: proc(5). */
static struct netplan_endpoint local_end_of_open_connection(const char *line)
{
    const char *address = strchr(line, ':');
    const char *local = address != NULL ? strchr(address + 1, ':') : NULL;
    const char *remote = local != NULL ? strchr(local + 1, ':') : NULL;
    const char *state = remote != NULL ? strchr(remote, ' ') : NULL;
    const unsigned long code = state != NULL ? strtoul(state, NULL, 16) : 0;
    if (code != TCP_ESTABLISHED && code != TCP_CLOSE_WAIT) {
        return (struct netplan_endpoint){0};
    }
    return (struct netplan_endpoint){ntohl((uint32_t)strtoul(address + 1, NULL, 16)),
                                     (uint16_t)strtoul(local + 1, NULL, 16)};
}

bool router_may_have_connections(struct bytes plan)
{
    uint8_t relayed[(UINT16_MAX + 1) / 8] = {0}; /* one bit for each port */
    char line[SOCKET_LINE_MAX];
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if ((entry.kind == NETPLAN_RELAY || entry.kind == NETPLAN_PROXY_RELAY) && !entry.is_udp) {
            relayed[entry.port / 8] |= (uint8_t)(1U << entry.port % 8);
        }
    }
    FILE *sockets = fopen("/proc/net/tcp", "re");
    if (sockets == NULL) {
        return true;
    }
    bool is_found = false;
    while (!is_found && fgets(line, sizeof(line), sockets) != NULL) {
        const struct netplan_endpoint at = local_end_of_open_connection(line);
        is_found = at.address == NETPLAN_RELAYS ||
                   (at.port != 0 && (relayed[at.port / 8] & 1U << at.port % 8) != 0);
    }
    (void)fclose(sockets);
    return is_found;
}
