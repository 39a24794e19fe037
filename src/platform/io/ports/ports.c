/* Finding the process behind a listening port: the socket's inode from /proc/net/tcp, then the
 * process that has a descriptor of that inode. */
#include "ports/ports.h"

#include "text/text.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    LINE_BYTES = 512,
    PATH_BYTES = 320,
    STATE_LISTEN = 0x0a, /* TCP_LISTEN of the kernel */
    STATE_BOUND = 0x07,  /* TCP_CLOSE, as a UDP socket without a peer is */
    GONE_TRIES_MAX = 100,
    GONE_PAUSE_NS = 20 * 1000 * 1000
};

struct port_search {
    uint16_t port;
    bool udp;
    uid_t user;
    uint64_t inode;    /* of the first socket that listens there; 0: none */
    bool has_stranger; /* one is neither the user's nor root's */
};

static void search_socket_table(const char *table, struct port_search *search)
{
    FILE *file = fopen(table, "re");
    if (file == NULL) {
        return;
    }
    char line[LINE_BYTES];
    while (fgets(line, sizeof(line), file) != NULL) {
        unsigned local = 0;
        unsigned state = 0;
        unsigned user = 0;
        uint64_t inode = 0;
        /* sl local:port remote:port state queues timer retransmits uid timeout inode */
        int got = sscanf(line, "%*s %*[^:]:%x %*s %x %*s %*s %*s %u %*s %" SCNu64, &local, &state,
                         &user, &inode);
        if (got == 4 && !search->udp && state != STATE_LISTEN) {
            break; /* those that listen come first, and the others may be a million */
        }
        if (got == 4 && local == search->port && (!search->udp || state == STATE_BOUND)) {
            search->inode = search->inode != 0 ? search->inode : inode;
            search->has_stranger |= user != 0 && user != search->user;
        }
    }
    (void)fclose(file);
}

static void search_sockets(struct port_search *search)
{
    search_socket_table(search->udp ? "/proc/net/udp" : "/proc/net/tcp", search);
    search_socket_table(search->udp ? "/proc/net/udp6" : "/proc/net/tcp6", search);
}

bool ports_is_users(uint16_t port, uid_t user)
{
    struct port_search search = {.port = port, .user = user};
    search_sockets(&search);
    return search.inode != 0 && !search.has_stranger;
}

static bool has_socket(int pid, const char *link)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof(path), "/proc/%d/fd", pid);
    DIR *dir = opendir(path);
    if (dir == NULL) {
        return false;
    }
    bool found = false;
    const struct dirent *entry = NULL;
    while (!found && (entry = readdir(dir)) != NULL) {
        char to[64];
        ssize_t len = readlinkat(dirfd(dir), entry->d_name, to, sizeof(to) - 1);
        if (len > 0) {
            to[len] = '\0';
            found = strcmp(to, link) == 0;
        }
    }
    (void)closedir(dir);
    return found;
}

static void read_name(int pid, char *dest, size_t size)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof(path), "/proc/%d/comm", pid);
    dest[0] = '\0';
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return;
    }
    if (fgets(dest, (int)size, file) != NULL) {
        dest[strcspn(dest, "\n")] = '\0';
    }
    (void)fclose(file);
}

static bool holder_of(uint16_t port, bool udp, struct ports_holder *ret_holder)
{
    struct port_search search = {.port = port, .udp = udp};
    search_sockets(&search);
    const uint64_t inode = search.inode;
    DIR *dir = inode == 0 ? NULL : opendir("/proc");
    if (dir == NULL) {
        return false;
    }
    char link[64];
    (void)snprintf(link, sizeof(link), "socket:[%" PRIu64 "]", inode);
    bool found = false;
    const struct dirent *entry = NULL;
    while (!found && (entry = readdir(dir)) != NULL) {
        uint64_t pid = 0;
        if (text_parse_u64(bytes_of_str(entry->d_name), &pid) == ERR_OK &&
            has_socket((int)pid, link)) {
            found = true;
            ret_holder->pid = (int)pid;
            read_name((int)pid, ret_holder->name, sizeof(ret_holder->name));
        }
    }
    (void)closedir(dir);
    return found;
}

bool ports_find_holder(uint16_t port, struct ports_holder *ret_holder)
{
    return holder_of(port, false, ret_holder);
}

static enum err try_port(struct net_addr addr, bool udp, struct err_note *note)
{
    int fd = -1;
    enum err err = udp ? net_udp_bind(&addr, &fd, note) : net_settle(&addr, note);
    if (fd >= 0) {
        (void)close(fd);
    }
    return err;
}

static enum err probe_port(const struct net_addr *addr, bool udp, struct err_note *note)
{
    unsigned port = net_addr_port(addr);
    struct ports_holder holder = {.pid = 0};
    enum err err = try_port(*addr, udp, note);
    /* A killed process's ring lets go of its sockets only after the process is gone. */
    for (int i = 0; i < GONE_TRIES_MAX && err == ERR_IN_USE; i++) {
        if (holder_of((uint16_t)port, udp, &holder)) {
            break;
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = GONE_PAUSE_NS}, NULL);
        err = try_port(*addr, udp, note);
    }
    if (err != ERR_IN_USE) {
        return err;
    }
    if (holder.pid != 0) {
        return err_note_set(note, err,
                            "port %u is in use by process %d (%s): stop it, or choose "
                            "another port",
                            port, holder.pid, holder.name);
    }
    return err_note_set(note, err,
                        "port %u is in use by a process of another user: stop it, or "
                        "choose another port",
                        port);
}

enum err ports_probe(const struct net_addr *addr, struct err_note *note)
{
    return probe_port(addr, false, note);
}

/* Who hands over the one hands over the other. */
enum err ports_probe_both(const struct net_addr *addr, struct err_note *note)
{
    enum err err = probe_port(addr, false, note);
    return err == ERR_OK && net_handed(addr) == 0 ? probe_port(addr, true, note) : err;
}
