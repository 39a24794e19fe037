/* Tells a server whether its router is from before an upgrade, and whether replacing it would close
 * connections (ADR 0169). Both work for routers of every version. */
#include "network/router.h"

#include "netplan/netplan.h"
#include "process/proc_list.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Routers from before feature version 6 write no word after their PID. */
#define RECORD_START "%d backstop "

enum {
    RECORD_BYTES = 64
};

/* The record includes the PID, because an older router leaves its predecessor's record in place. */
static void format_record(pid_t pid, char dest[RECORD_BYTES])
{
    struct stat binary = {0};
    (void)stat("/proc/self/exe", &binary);
    memset(dest, 0, RECORD_BYTES);
    (void)snprintf(dest, RECORD_BYTES, RECORD_START "%jx %jx\n", (int)pid, (uintmax_t)binary.st_dev,
                   (uintmax_t)binary.st_ino);
}

void router_record_binary(int lock)
{
    char record[RECORD_BYTES];
    format_record(getpid(), record);
    const ssize_t written = pwrite(lock, record, sizeof(record), 0);
    (void)written; /* without the record, each server replaces the router once */
}

static bool record_begins_with(int home, struct bytes expected)
{
    char found[RECORD_BYTES];
    const int lock = openat(home, ROUTER_LOCK_FILE, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (lock < 0) {
        return false;
    }
    const bool matches = read(lock, found, sizeof(found)) == RECORD_BYTES &&
                         bytes_has_prefix(bytes_of(found, sizeof(found)), expected);
    (void)close(lock);
    return matches;
}

bool router_runs_own_binary(int home, pid_t pid)
{
    char expected[RECORD_BYTES];
    format_record(pid, expected);
    return record_begins_with(home, bytes_of_str(expected));
}

bool router_supports_backstop(int home, pid_t pid)
{
    char expected[RECORD_BYTES];
    (void)snprintf(expected, sizeof(expected), RECORD_START, (int)pid);
    return record_begins_with(home, bytes_of_str(expected));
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

static bool is_relayed_connection(void *context, const char *line)
{
    const uint8_t *relayed = context;
    const struct netplan_endpoint at = local_end_of_open_connection(line);
    return at.address == NETPLAN_RELAYS ||
           (at.port != 0 && (relayed[at.port / 8] & 1U << at.port % 8) != 0);
}

bool router_may_have_connections(struct bytes plan)
{
    uint8_t relayed[(UINT16_MAX + 1) / 8] = {0}; /* one bit for each port */
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if ((entry.kind == NETPLAN_RELAY || entry.kind == NETPLAN_PROXY_RELAY) &&
            !entry.forward.is_udp) {
            relayed[entry.forward.at.port / 8] |= (uint8_t)(1U << entry.forward.at.port % 8);
        }
    }
    return proc_list_search("/proc/net/tcp", is_relayed_connection, relayed) != ERR_NOT_FOUND;
}
