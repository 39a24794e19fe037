/* Lets a test's client be an isolated instance that the directory of instances lists late. */
#ifndef ISOLATED_CALLER_H
#define ISOLATED_CALLER_H

#include "bytes/buf_local.h"
#include "net/net.h"
#include "node_test.h"
#include "test.h"
#include "token_cache/token_cache_service.h"

#include <poll.h>
#include <sys/fsuid.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    CALLER_UID_OF_ROOT = 65534, /* no instance is recognized by the user root */
    CALLER_LOOP_TURNS = 100,    /* far more than an edge needs to accept and serve a request */
    CALLER_DEADLINE_MS = 20000
};

static inline uid_t caller_uid(void)
{
    return geteuid() == 0 ? CALLER_UID_OF_ROOT : geteuid();
}

/* Returns a socket of the instance's user. */
static inline int caller_connect(struct net_addr addr, int type)
{
    (void)setfsuid(caller_uid());
    const int fd = socket(AF_INET, type | SOCK_CLOEXEC, 0);
    (void)setfsuid(geteuid());
    assert_int_equal(connect(fd, &addr.sa.any, addr.len), 0);
    return fd;
}

/* Publishes a directory with the services "blog" and "web" of two isolated projects. It is complete
 * if it has the instance of "blog". */
static inline void caller_publish_directory(bool has_instance)
{
    const struct bytes blog = BYTES_LITERAL("blog");
    const struct bytes web = BYTES_LITERAL("web");
    const struct access_member members[] = {
        {.name = blog, .short_name = blog, .project = blog, .is_isolated = true},
        {.name = web, .short_name = web, .project = web, .is_isolated = true}};
    token_cache_expect_services(loop_clock() + CLK_S(3600), true);
    BUF_LOCAL(directory, SIZE_MAX);
    struct writer w = writer_of(&directory);
    service_directory_write_members(&w, (struct access_members){members, COUNT_OF(members)});
    if (has_instance) {
        service_directory_write(&w, &(struct service_directory_entry){
                                        .hash = {1}, .service = blog, .origin.uid = caller_uid()});
    }
    token_cache_publish_services(buf_bytes(&directory),
                                 has_instance ? 0 : loop_clock() + CLK_S(3600));
}

struct caller_turns {
    struct loop *loop;
    uint64_t count;
};

static inline void caller_count_turns(void *self)
{
    struct caller_turns *turns = self;
    turns->count = loop_stats(turns->loop).turns;
}

static inline void caller_open_token_cache(void *edge)
{
    token_cache_open(edge);
}

static inline void caller_close_token_cache(void *edge)
{
    token_cache_close(edge);
}

/* Fails if the node's first edge responds on `fd`. It counts the turns of the edge's loop, because
 * one turn can run any number of posted calls without reading a socket. */
static inline void caller_assert_waits(struct node *node, int fd)
{
    struct caller_turns turns = {.loop = node_edge_loop(node_edge_at(node, 0))};
    test_on_edge(node, caller_count_turns, &turns);
    for (const uint64_t end = turns.count + CALLER_LOOP_TURNS; turns.count < end;) {
        (void)poll(NULL, 0, 1); /* lets the turn end */
        test_on_edge(node, caller_count_turns, &turns);
    }
    assert_int_equal(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0), 0);
}

/* Reads the beginning of the response, and closes the socket. */
static inline struct bytes caller_receive(int fd, uint8_t *dest, size_t size)
{
    assert_int_equal(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, CALLER_DEADLINE_MS), 1);
    const ssize_t len = recv(fd, dest, size, 0);
    assert_true(len > 0);
    assert_int_equal(close(fd), 0);
    return bytes_of(dest, (size_t)len);
}

#endif
