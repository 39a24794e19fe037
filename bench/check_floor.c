/* The yardstick for HTTP checks, and what they ask. Plain epoll, one thread each.
 *
 *   check_floor serve PORT TARGETS           answers 200 at so many addresses of the loopback, from
 *                                            127.1.0.1 on; prints its count when it gets a line
 *   check_floor ask PORT TARGETS COUNT MS    sends COUNT requests every MS, evenly, round these
 *
 * The asker keeps the connection when there is one target, and else makes one for each request. It
 * reads an answer and looks at nothing of it. */
#include <arpa/inet.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum {
    EVENTS = 256,
    FIRST_ADDRESS = 0x7f010001,
    IDLE_MAX = 4096
};

#define LISTENS (UINT64_C(1) << 32)

static const char REQUEST[] =
    "GET /health HTTP/1.1\r\nHost: 127.1.0.1:10000\r\nUser-Agent: Consul Health "
    "Check\r\nAccept: text/plain, text/*, */*\r\n\r\n";
static const char ANSWER[] = "HTTP/1.1 200 OK\r\nContent-Length: 15\r\n\r\n{\"status\":\"UP\"}";

static void exit_if_failed(bool holds, const char *what)
{
    if (!holds) {
        perror(what);
        exit(1);
    }
}

static void add_to_epoll(int poll, int fd, uint32_t events, uint64_t mark)
{
    struct epoll_event event = {.events = events, .data.u64 = (uint64_t)fd | mark};
    exit_if_failed(epoll_ctl(poll, EPOLL_CTL_ADD, fd, &event) == 0, "epoll_ctl");
}

static struct sockaddr_in run_target_server(long port, long number)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_port = htons((uint16_t)port),
                                .sin_addr.s_addr = htonl(FIRST_ADDRESS + (uint32_t)number)};
}

static void accept_all(int poll, int listener)
{
    for (int fd; (fd = accept(listener, NULL, NULL)) >= 0;) {
        add_to_epoll(poll, fd, EPOLLIN, 0);
    }
}

static void serve(int poll, long port, long targets)
{
    char bytes[4096];
    unsigned long answered = 0;
    const int on = 1;
    for (long i = 0; i < targets; i++) {
        struct sockaddr_in at = run_target_server(port, i);
        int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
        exit_if_failed(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
                           bind(fd, (struct sockaddr *)&at, sizeof(at)) == 0 &&
                           listen(fd, 4096) == 0,
                       "listen");
        add_to_epoll(poll, fd, EPOLLIN, LISTENS);
    }
    add_to_epoll(poll, STDIN_FILENO, EPOLLIN, 0);
    for (;;) {
        struct epoll_event events[EVENTS];
        int count = epoll_wait(poll, events, EVENTS, -1);
        for (int i = 0; i < count; i++) {
            int fd = (int)(uint32_t)events[i].data.u64;
            if ((events[i].data.u64 & LISTENS) != 0) {
                accept_all(poll, fd);
            } else if (read(fd, bytes, sizeof(bytes)) <= 0) {
                (void)close(fd);
            } else if (fd == STDIN_FILENO) {
                (void)dprintf(STDOUT_FILENO, "%lu\n", answered);
            } else {
                answered += send(fd, ANSWER, sizeof(ANSWER) - 1, MSG_NOSIGNAL) > 0 ? 1 : 0;
            }
        }
    }
}

static long now_ms(void)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* On the loopback a connection is made before connect() returns. */
static int connect_to_target(int poll, long port, long number)
{
    struct sockaddr_in at = run_target_server(port, number);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    exit_if_failed(connect(fd, (struct sockaddr *)&at, sizeof(at)) == 0, "connect");
    add_to_epoll(poll, fd, EPOLLIN, 0);
    return fd;
}

static void run_checks(int poll, long port, long targets, long count, long every_ms)
{
    static int idle[IDLE_MAX];
    char bytes[4096];
    size_t idle_count = 0;
    long began = now_ms();
    for (long sent = 0;;) {
        for (; sent < (now_ms() - began) * count / every_ms; sent++) {
            int fd =
                idle_count > 0 ? idle[--idle_count] : connect_to_target(poll, port, sent % targets);
            exit_if_failed(write(fd, REQUEST, sizeof(REQUEST) - 1) > 0, "write");
        }
        struct epoll_event events[EVENTS];
        int ready = epoll_wait(poll, events, EVENTS, 1);
        for (int i = 0; i < ready; i++) {
            int fd = (int)events[i].data.u64;
            exit_if_failed(read(fd, bytes, sizeof(bytes)) > 0, "read");
            if (targets == 1 && idle_count < IDLE_MAX) {
                idle[idle_count++] = fd;
            } else {
                (void)close(fd);
            }
        }
    }
}

int main(int argc, char **argv)
{
    long numbers[4] = {0};
    for (int i = 2; i < argc && i < 6; i++) {
        numbers[i - 2] = strtol(argv[i], NULL, 10);
    }
    if (argc == 4 && strcmp(argv[1], "serve") == 0) {
        serve(epoll_create1(0), numbers[0], numbers[1]);
    } else if (argc == 6 && strcmp(argv[1], "ask") == 0 && numbers[1] > 0 && numbers[3] > 0) {
        run_checks(epoll_create1(0), numbers[0], numbers[1], numbers[2], numbers[3]);
    }
    (void)fputs("usage: check_floor serve PORT TARGETS | ask PORT TARGETS COUNT MS\n", stderr);
    return 2;
}
