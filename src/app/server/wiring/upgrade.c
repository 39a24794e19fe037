/* Sockets and messages between a running server and the next one: see upgrade.h. A message is a
 * packet (SOCK_SEQPACKET): its word, then its text. */
#include "wiring/upgrade.h"

#include "check/check.h"
#include "net/net.h"
#include "text/text.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

static const char NAME[] = "upgrade.sock";
static const char SPAWNER_SOCKET_NAME[] = "spawner.sock";

enum {
    WAITING_MAX = 8,
    /* Sockets in one packet. The text of UPGRADE_FREE is the number of packets with further sockets
     * that follow. Versions before 0.4.0 send an empty text, and read only the first packet. */
    BATCH_MAX = 128,
    FIRST_WORD_S = 1 /* who connects has something to say */
};

/* A socket and its address in DIR, by way of an open directory: a path of any length
 * would not fit into the address. */
struct place {
    int dir;
    int fd;
    struct sockaddr_un addr;
};

static void leave_place(struct place *place)
{
    if (place->dir >= 0) {
        (void)close(place->dir);
    }
    if (place->fd >= 0) {
        (void)close(place->fd);
    }
}

static enum err find_place(const char *dir, const char *name, int flags, struct place *ret_place,
                           struct err_note *note)
{
    struct place place = {.dir = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC), .fd = -1};
    if (place.dir >= 0) {
        place.fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | flags, 0);
    }
    if (place.fd < 0) {
        int cause = errno;
        leave_place(&place);
        return err_note_set(note, err_from_errno(cause), "%s: %s", dir, strerrordesc_np(cause));
    }
    place.addr.sun_family = AF_UNIX;
    (void)snprintf(place.addr.sun_path, sizeof(place.addr.sun_path), "/proc/self/fd/%d/%s",
                   place.dir, name);
    *ret_place = place;
    return ERR_OK;
}

/* Replaces the socket file. Returns false with errno set on failure. */
static bool listen_at_place(const struct place *place, const char *name)
{
    (void)unlinkat(place->dir, name, 0);
    /* The file gets the socket's mode. */
    return fchmod(place->fd, 0600) == 0 &&
           bind(place->fd, (const struct sockaddr *)&place->addr, sizeof(place->addr)) == 0 &&
           listen(place->fd, WAITING_MAX) == 0;
}

/* ---- the running server's end ---------------------------------------------------------------- */

static bool may_ask(int fd)
{
    struct ucred who;
    socklen_t len = sizeof(who);
    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len) == 0 &&
           (who.uid == geteuid() || who.uid == 0);
}

static void greet(struct upgrade_listener *door, int fd)
{
    struct timeval limit = {.tv_sec = FIRST_WORD_S};
    struct upgrade_message message;
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
    if (!may_ask(fd) || upgrade_hear(fd, &message) != ERR_OK) {
        (void)close(fd);
        return;
    }
    limit.tv_sec = 0;
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
    door->on_message(door, fd, &message);
}

static void on_ready(struct loop_watch *watch, enum err err)
{
    struct upgrade_listener *door = CONTAINER_OF(watch, struct upgrade_listener, watch);
    if (err != ERR_OK) {
        CHECK(err == ERR_CANCELED); /* a socket can always be watched */
        (void)close(door->fd);
        door->on_closed(door);
        return;
    }
    int fd = -1;
    while (!watch->stopping && (fd = accept4(door->fd, NULL, NULL, SOCK_CLOEXEC)) >= 0) {
        greet(door, fd);
    }
}

enum err upgrade_door_open(struct upgrade_listener *door, struct loop *loop, const char *dir,
                           void (*on_message)(struct upgrade_listener *door, int fd,
                                              const struct upgrade_message *message),
                           struct err_note *note)
{
    struct place place;
    enum err err = find_place(dir, NAME, SOCK_NONBLOCK, &place, note);
    if (err != ERR_OK) {
        return err;
    }
    if (!listen_at_place(&place, NAME)) {
        int cause = errno;
        leave_place(&place);
        return err_note_set(note, err_from_errno(cause), "%s/%s: %s", dir, NAME,
                            strerrordesc_np(cause));
    }
    (void)close(place.dir);
    *door = (struct upgrade_listener){.fd = place.fd, .on_message = on_message};
    loop_watch_start(loop, &door->watch, door->fd, on_ready);
    return ERR_OK;
}

void upgrade_door_close(struct upgrade_listener *door,
                        void (*on_closed)(struct upgrade_listener *door))
{
    door->on_closed = on_closed;
    loop_watch_stop(&door->watch);
}

/* ---- both ends ------------------------------------------------------------------------------- */

static enum err connect_to(const char *dir, const char *name, int *ret_fd, struct err_note *note)
{
    struct place place;
    enum err err = find_place(dir, name, 0, &place, note);
    if (err != ERR_OK) {
        return err;
    }
    if (connect(place.fd, (const struct sockaddr *)&place.addr, sizeof(place.addr)) != 0) {
        int cause = errno;
        leave_place(&place);
        err = cause == ECONNREFUSED ? ERR_NOT_FOUND : err_from_errno(cause);
        return err_note_set(note, err, "no server to take over is running on %s (%s)", dir,
                            strerrordesc_np(cause));
    }
    (void)close(place.dir);
    *ret_fd = place.fd;
    return ERR_OK;
}

enum err upgrade_connect(const char *dir, int *ret_fd, struct err_note *note)
{
    return connect_to(dir, NAME, ret_fd, note);
}

static void send_message(int fd, enum upgrade_word word, const char *text, struct msghdr *head)
{
    uint8_t byte = (uint8_t)word;
    size_t len = strlen(text);
    struct iovec iov[] = {{&byte, 1}, {(void *)(uintptr_t)text, len}};
    head->msg_iov = iov;
    head->msg_iovlen = 2;
    (void)sendmsg(fd, head, MSG_NOSIGNAL);
}

void upgrade_say(int fd, enum upgrade_word word, const char *text)
{
    struct msghdr head = {0};
    send_message(fd, word, text, &head);
}

union rights {
    struct cmsghdr head; /* for its alignment */
    char bytes[CMSG_SPACE((BATCH_MAX + 1) * sizeof(int))];
};

static void send_batch(int fd, const int *sockets, size_t count, int spawner, size_t following)
{
    char text[TEXT_U64_MAX + 1];
    (void)snprintf(text, sizeof(text), "%zu", following);
    union rights rights = {0};
    size_t size = (count + (spawner >= 0 ? 1 : 0)) * sizeof(int);
    struct msghdr head = {.msg_control = rights.bytes, .msg_controllen = CMSG_SPACE(size)};
    struct cmsghdr *control = CMSG_FIRSTHDR(&head);
    control->cmsg_level = SOL_SOCKET;
    control->cmsg_type = SCM_RIGHTS;
    control->cmsg_len = CMSG_LEN(size);
    memcpy(CMSG_DATA(control), sockets, count * sizeof(int));
    memcpy(CMSG_DATA(control) + count * sizeof(int), &spawner, size - count * sizeof(int));
    send_message(fd, UPGRADE_FREE, text, &head);
}

void upgrade_say_free(int fd, const int *sockets, size_t count, int spawner)
{
    const size_t last = count > 0 ? (count - 1) / BATCH_MAX : 0;
    for (size_t i = 0; i <= last; i++) {
        send_batch(fd, sockets + i * BATCH_MAX, min_u64(count - i * BATCH_MAX, BATCH_MAX),
                   i == 0 ? spawner : -1, last - i);
    }
}

void upgrade_say_serving(int fd, const char *text, int feed)
{
    union rights rights = {.head = {.cmsg_len = CMSG_LEN(sizeof(feed)),
                                    .cmsg_level = SOL_SOCKET,
                                    .cmsg_type = SCM_RIGHTS}};
    struct msghdr head = {.msg_control = rights.bytes,
                          .msg_controllen = feed >= 0 ? CMSG_SPACE(sizeof(feed)) : 0};
    memcpy(rights.bytes + CMSG_LEN(0), &feed, sizeof(feed));
    send_message(fd, UPGRADE_SERVING, text, &head);
}

static bool is_local_socket(int fd)
{
    int domain = 0;
    socklen_t len = sizeof(domain);
    return getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &domain, &len) == 0 && domain == AF_UNIX;
}

/* Only UPGRADE_FREE has sockets. Listeners are on the network, and the spawner is not. */
static void take_sockets(struct msghdr *head, struct upgrade_message *message, int *spawner)
{
    const bool wanted = message->word == UPGRADE_FREE;
    for (struct cmsghdr *control = CMSG_FIRSTHDR(head); control != NULL;
         control = CMSG_NXTHDR(head, control)) {
        if (control->cmsg_level != SOL_SOCKET || control->cmsg_type != SCM_RIGHTS) {
            continue;
        }
        size_t count = (control->cmsg_len - CMSG_LEN(0)) / sizeof(int);
        for (size_t i = 0; i < count; i++) {
            int fd = -1;
            memcpy(&fd, CMSG_DATA(control) + i * sizeof(fd), sizeof(fd));
            if (wanted && *spawner < 0 && is_local_socket(fd)) {
                *spawner = fd;
            } else if (wanted) {
                net_hand(fd);
            } else if (message->word == UPGRADE_SERVING && message->feed < 0) {
                message->feed = fd;
            } else {
                (void)close(fd);
            }
        }
    }
}

/* Receives one packet. A spawner's socket in it goes to `*spawner`. */
static enum err receive_packet(int fd, int *spawner, struct upgrade_message *ret_message)
{
    union rights rights;
    uint8_t byte = 0;
    struct upgrade_message message = {.spawner = -1, .feed = -1};
    struct iovec iov[] = {{&byte, 1}, {message.text, sizeof(message.text) - 1}};
    struct msghdr head = {.msg_iov = iov,
                          .msg_iovlen = 2,
                          .msg_control = rights.bytes,
                          .msg_controllen = sizeof(rights.bytes)};
    ssize_t got = -1;
    do {
        got = recvmsg(fd, &head, MSG_CMSG_CLOEXEC);
    } while (got < 0 && errno == EINTR);
    if (got <= 0) {
        return ERR_CLOSED;
    }
    message.word = (enum upgrade_word)byte;
    take_sockets(&head, &message, spawner);
    *ret_message = message;
    return ERR_OK;
}

enum err upgrade_hear(int fd, struct upgrade_message *ret_message)
{
    int spawner = -1;
    uint64_t following = 0;
    do {
        const enum err err = receive_packet(fd, &spawner, ret_message);
        if (err != ERR_OK) {
            if (spawner >= 0) {
                (void)close(spawner);
            }
            return err;
        }
    } while (ret_message->word == UPGRADE_FREE &&
             text_parse_u64(bytes_of_str(ret_message->text), &following) == ERR_OK &&
             following > 0);
    ret_message->spawner = spawner;
    return ERR_OK;
}

int upgrade_peer(int fd)
{
    struct ucred who = {0};
    socklen_t len = sizeof(who);
    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len) == 0 ? (int)who.pid : 0;
}

/* ---- the spawner of the new server ----------------------------------------------------------- */

int upgrade_request_spawner(const char *dir, const char *users, const char *runtime)
{
    struct upgrade_message message = {0};
    int fd = -1;
    if (snprintf(message.text, sizeof(message.text), "%s\n%s", users, runtime) >= PATH_MAX ||
        connect_to(dir, SPAWNER_SOCKET_NAME, &fd, NULL) != ERR_OK) {
        return -1;
    }
    upgrade_say(fd, UPGRADE_SPAWNER, message.text);
    const enum err err = upgrade_hear(fd, &message);
    (void)close(fd);
    return err == ERR_OK ? message.spawner : -1;
}

/* Listens on DIR/spawner.sock if this process is root and the server is not. The file belongs to
 * the directory's owner, and only that user can connect. */
static enum err offer_spawner(const char *dir, struct place *ret_place, struct err_note *note)
{
    struct stat status;
    struct place place;
    if (geteuid() != 0 || stat(dir, &status) != 0 || status.st_uid == 0) {
        return ERR_OK;
    }
    TRY(find_place(dir, SPAWNER_SOCKET_NAME, SOCK_NONBLOCK, &place, note));
    if (fchown(place.fd, status.st_uid, status.st_gid) != 0) {
        leave_place(&place);
        return err_note_set(note, ERR_REFUSED, "root cannot act as the owner of %s", dir);
    }
    (void)setfsuid(status.st_uid);
    const bool listens = listen_at_place(&place, SPAWNER_SOCKET_NAME);
    const int cause = errno;
    (void)setfsuid(0);
    if (!listens) {
        leave_place(&place);
        return err_note_set(note, ERR_REFUSED, "%s/%s: %s", dir, SPAWNER_SOCKET_NAME,
                            strerrordesc_np(cause));
    }
    *ret_place = place;
    return ERR_OK;
}

static void serve_spawner_request(int listener, const char *dir, upgrade_spawner_source *source)
{
    struct upgrade_message message;
    const int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    if (fd < 0) {
        return;
    }
    char *newline = upgrade_hear(fd, &message) == ERR_OK && message.word == UPGRADE_SPAWNER
                        ? strchr(message.text, '\n')
                        : NULL;
    int spawner = -1;
    if (newline != NULL) {
        *newline = '\0';
        spawner = source(
            &(struct upgrade_spawner_request){dir, upgrade_peer(fd), message.text, newline + 1});
    }
    if (spawner >= 0) {
        upgrade_say_free(fd, &spawner, 0, spawner);
        (void)close(spawner);
    } else {
        upgrade_say(fd, UPGRADE_REFUSED, "");
    }
    (void)close(fd);
}

/* Serves requests for a spawner until the running server has sent its result on `fd`. */
static void wait_for_result(int fd, const struct place *offer, const char *dir,
                            upgrade_spawner_source *source)
{
    struct pollfd polls[] = {{fd, POLLIN, 0}, {offer->fd, POLLIN, 0}};
    while (polls[0].revents == 0 && (poll(polls, COUNT_OF(polls), -1) >= 0 || errno == EINTR)) {
        if (polls[1].revents != 0) {
            serve_spawner_request(offer->fd, dir, source);
        }
    }
}

enum err upgrade_to_self(const char *dir, upgrade_spawner_source *source, struct err_note *note)
{
    struct place offer = {.dir = -1, .fd = -1};
    struct upgrade_message message = {0};
    int fd = -1;
    ssize_t len = readlink("/proc/self/exe", message.text, sizeof(message.text) - 1);
    TRY(len > 0 ? upgrade_connect(dir, &fd, note) : ERR_IO);
    enum err err = offer_spawner(dir, &offer, note);
    if (err != ERR_OK) {
        (void)close(fd);
        return err;
    }
    upgrade_say(fd, UPGRADE_START, message.text);
    wait_for_result(fd, &offer, dir, source);
    if (offer.dir >= 0) {
        (void)unlinkat(offer.dir, SPAWNER_SOCKET_NAME, 0);
    }
    leave_place(&offer);
    err = upgrade_hear(fd, &message);
    (void)close(fd);
    bool done = err == ERR_OK && message.word == UPGRADE_STARTED;
    return err_note_set(note, done ? ERR_OK : ERR_REFUSED, "%s",
                        err == ERR_OK ? message.text : "the server has exited");
}
