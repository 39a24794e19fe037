/* Many clients that wait for one change, and the yardstick for who wakes them (bench/consul).
 *
 * usage: watchers ask PORT COUNT
 *          Again and again: reads a path from its input, asks for it on COUNT connections, and says
 *          "asked"; reads another, PUTs it, and says when all had their answers: {"ms", "bytes"}.
 *        watchers bare PORT COUNT
 *          Holds the GETs of so many connections; PUT /BYTES on one more makes it send an answer of
 *          that size to each. One thread, one send for each, nothing else. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum {
    COUNT_MAX = 16000,
    BYTES_MAX = 64 * 1024,
    TEXT_MAX = 512,
    EVENTS = 256,
    PATIENCE_MS = 120 * 1000
};

struct connection {
    int fd;
    long got;
    long size; /* of the whole answer; 0: it comes in chunks */
};

static struct connection links[COUNT_MAX + 1]; /* the one behind the watchers' makes the change */
static char data[BYTES_MAX + 1];

static void require(bool holds, const char *what)
{
    if (!holds) {
        perror(what);
        exit(1);
    }
}

static double now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

static void send_whole(int fd, const char *text, size_t len)
{
    require(send(fd, text, len, MSG_NOSIGNAL) == (ssize_t)len, "send");
}

/* False: the input has ended. */
static bool read_request(const char *method, char dest[TEXT_MAX])
{
    char path[TEXT_MAX / 2];
    return scanf("%255s", path) == 1 &&
           snprintf(dest, TEXT_MAX,
                    "%s %s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\n\r\n", method,
                    path) > 0;
}

/* Whether its answer is whole now. */
static bool receive_response(struct connection *link)
{
    static const char field[] = "Content-Length: ";
    static const char last_chunk[] = "0\r\n\r\n";
    ssize_t len = recv(link->fd, data, BYTES_MAX, 0);
    require(len > 0, "recv");
    data[len] = '\0';
    if (link->got == 0) {
        const char *body = strstr(data, "\r\n\r\n");
        require(body != NULL && strncmp(data, "HTTP/1.1 200", 12) == 0, data);
        const char *length = memmem(data, (size_t)(body - data), field, strlen(field));
        link->size =
            length == NULL ? 0 : body + 4 - data + strtol(length + strlen(field), NULL, 10);
    }
    link->got += len;
    if (link->size > 0) {
        return link->got == link->size;
    }
    return len >= 5 && strcmp(data + len - 5, last_chunk) == 0;
}

static void await_all_responses(int epoll, int count)
{
    struct epoll_event events[EVENTS];
    for (int left = count + 1; left > 0;) {
        int ready = epoll_wait(epoll, events, EVENTS, PATIENCE_MS);
        require(ready > 0, "no answer");
        for (int i = 0; i < ready; i++) {
            left -= receive_response(events[i].data.ptr) ? 1 : 0;
        }
    }
}

static void run_watchers(const struct sockaddr_in *address, int count)
{
    char request[TEXT_MAX];
    int epoll = epoll_create1(0);
    for (int i = 0; i <= count; i++) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &links[i]};
        links[i].fd = socket(AF_INET, SOCK_STREAM, 0);
        require(connect(links[i].fd, (const void *)address, sizeof(*address)) == 0, "connect");
        require(epoll_ctl(epoll, EPOLL_CTL_ADD, links[i].fd, &event) == 0, "epoll");
    }
    while (read_request("GET", request)) {
        for (int i = 0; i < count; i++) {
            links[i].got = 0;
            send_whole(links[i].fd, request, strlen(request));
        }
        require(puts("asked") > 0 && fflush(stdout) == 0 && read_request("PUT", request), "input");
        double since = now_ms();
        links[count].got = 0;
        send_whole(links[count].fd, request, strlen(request));
        await_all_responses(epoll, count);
        (void)printf("{\"ms\": %.2f, \"bytes\": %ld}\n", now_ms() - since, links[0].got);
        (void)fflush(stdout);
    }
}

static void run_baseline_server(const struct sockaddr_in *address, int count)
{
    static const char head[] = "HTTP/1.1 200 OK\r\nContent-Length: %06zu\r\n\r\n";
    const size_t head_len = sizeof(head); /* the number is one byte longer than its format */
    const int on = 1;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    require(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
                setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0 &&
                bind(listener, (const void *)address, sizeof(*address)) == 0 &&
                listen(listener, COUNT_MAX) == 0 && puts("listens") > 0 && fflush(stdout) == 0,
            "listen");
    for (int i = 0; i <= count; i++) {
        links[i].fd = accept(listener, NULL, NULL);
    }
    for (;;) {
        for (int i = 0; i <= count; i++) {
            if (recv(links[i].fd, data, TEXT_MAX, 0) <= 0) {
                return;
            }
        }
        size_t size = strtoul(data + strlen("PUT /"), NULL, 10);
        require(size >= head_len && size <= BYTES_MAX, "size");
        memset(data, 'x', size);
        (void)snprintf(data, head_len + 1, head, size - head_len);
        for (int i = 0; i <= count; i++) {
            send_whole(links[i].fd, data, size);
        }
    }
}

int main(int argc, char **argv)
{
    long count = argc == 4 ? strtol(argv[3], NULL, 10) : 0;
    if (count < 1 || count > COUNT_MAX) {
        (void)fputs("usage: watchers ask|bare PORT COUNT\n", stderr);
        return 2;
    }
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons((uint16_t)strtol(argv[2], NULL, 10)),
                                        .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (strcmp(argv[1], "bare") == 0) {
        run_baseline_server(&address, (int)count);
    } else {
        run_watchers(&address, (int)count);
    }
    return 0;
}
