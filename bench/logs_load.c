/* One sender of log lines (logs_lines.h) to Loki's push, ours or another: one push at a time.
 *
 * usage: logs_load json|protobuf BYTES FROM_NS SENDER SENDERS PORT     on 127.0.0.1
 *
 * It speaks for every SENDERS-th host, until its lines have BYTES. What is answered 429 or 503 is
 * sent again. Prints one line of JSON, with a trace id from the middle of its lines. */
#include "logs_lines.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <snappy-c.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum {
    BODY_BYTES = 4 << 20,
    AGAIN_NS = 20 * 1000 * 1000
};

static struct {
    struct line_generator source;
    uint16_t port;
    int fd;
    uint64_t goal;
    uint64_t bytes;
    uint64_t lines;
    uint64_t again;
    int64_t newest;
    char trace[33];
    uint8_t body[BODY_BYTES];
    uint8_t packed[2 * BODY_BYTES];
} load = {.fd = -1};

static struct log_entry next_line(struct generated_stream *stream)
{
    const struct log_entry line = lines_next(&load.source, stream);
    load.bytes += line.text.len;
    load.lines++;
    load.newest = line.time > load.newest ? line.time : load.newest;
    if (load.trace[0] == '\0' && load.bytes > load.goal / 2 &&
        memmem(line.text.data, line.text.len, stream->trace, 32) != NULL) {
        memcpy(load.trace, stream->trace, sizeof(load.trace));
    }
    return line;
}

/* {a="b",c="d"} or {"a":"b","c":"d"} */
static uint8_t *put_labels(uint8_t *to, const struct generated_stream *stream, bool is_json)
{
    for (size_t i = 0; i < LINES_LABELS; i++) {
        to = lines_put_text(to, i == 0 ? "{" : ",");
        to = lines_put_text(to, is_json ? "\"" : "");
        to = mempcpy(to, stream->labels[i].name.data, stream->labels[i].name.len);
        to = lines_put_text(to, is_json ? "\":\"" : "=\"");
        to = mempcpy(to, stream->labels[i].value.data, stream->labels[i].value.len);
        *to++ = '"';
    }
    return lines_put_text(to, "}");
}

static uint8_t *put_escaped(uint8_t *to, struct bytes text)
{
    static const uint8_t escapes[256] = {['"'] = '"', ['\\'] = '\\', ['\n'] = 'n', ['\t'] = 't'};
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t escape = escapes[text.data[i]];
        *to = '\\';
        to += escape != 0;
        *to++ = escape != 0 ? escape : text.data[i];
    }
    return to;
}

static struct bytes encode_json_push(struct generated_stream *streams)
{
    uint8_t *to = lines_put_text(load.body, "{\"streams\":[");
    for (size_t service = 0; service < LINES_SERVICES; service++) {
        to = put_labels(lines_put_text(to, "{\"stream\":"), &streams[service], true);
        to = lines_put_text(to, ",\"values\":[");
        for (size_t i = 0; i < LINES_PER_STREAM; i++) {
            const struct log_entry line = next_line(&streams[service]);
            to = lines_put_number(lines_put_text(to, "[\""), (uint64_t)line.time, 1);
            to = lines_put_text(put_escaped(lines_put_text(to, "\",\""), line.text), "\"],");
        }
        to = lines_put_text(to - 1, "]},");
    }
    to = lines_put_text(to - 1, "]}");
    return bytes_of(load.body, (size_t)(to - load.body));
}

static uint8_t *put_field(uint8_t *to, uint8_t key, uint64_t number)
{
    for (*to++ = key; number > 127; number >>= 7) {
        *to++ = (uint8_t)(number | 128);
    }
    *to++ = (uint8_t)number;
    return to;
}

static uint8_t *put_message(uint8_t *to, uint8_t field, const uint8_t *start, const uint8_t *end)
{
    const size_t size = (size_t)(end - start);
    return mempcpy(put_field(to, (uint8_t)(field << 3 | 2), size), start, size);
}

static struct bytes encode_protobuf_push(struct generated_stream *streams)
{
    uint8_t *to = load.body;
    for (size_t service = 0; service < LINES_SERVICES; service++) {
        uint8_t entry[LINES_BYTES_MAX + 32];
        uint8_t *end = put_labels(entry, &streams[service], false);
        uint8_t *stream = put_message(load.packed, 1, entry, end);
        for (size_t i = 0; i < LINES_PER_STREAM; i++) {
            const struct log_entry line = next_line(&streams[service]);
            uint8_t time[24];
            end = put_field(time, 1 << 3, (uint64_t)line.time / 1000000000);
            end = put_field(end, 2 << 3, (uint64_t)line.time % 1000000000);
            end = put_message(entry, 1, time, end);
            end = put_message(end, 2, line.text.data, line.text.data + line.text.len);
            stream = put_message(stream, 2, entry, end);
        }
        to = put_message(to, 1, load.packed, stream);
    }
    size_t size = sizeof(load.packed);
    CHECK(snappy_compress((char *)load.body, (size_t)(to - load.body), (char *)load.packed,
                          &size) == SNAPPY_OK);
    return bytes_of(load.packed, size);
}

static void exit_with_error(const char *why)
{
    (void)fprintf(stderr, "logs_load: %s\n", why);
    exit(1);
}

static void connect_to_node(void)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(load.port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    load.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (load.fd < 0 || connect(load.fd, (const struct sockaddr *)&address, sizeof(address)) != 0 ||
        setsockopt(load.fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) != 0) {
        exit_with_error("no connection");
    }
}

/* Whether it was taken. A refusal has a body, which goes with its connection. */
static bool send_push(const char *type, struct bytes body)
{
    if (load.fd < 0) {
        connect_to_node();
    }
    char text[4096];
    const int size = snprintf(text, sizeof(text),
                              "POST /loki/api/v1/push HTTP/1.1\r\nHost: bench\r\n"
                              "Content-Type: application/%s\r\nContent-Length: %zu\r\n\r\n",
                              type, body.len);
    (void)send(load.fd, text, (size_t)size, MSG_MORE | MSG_NOSIGNAL);
    (void)send(load.fd, body.data, body.len, MSG_NOSIGNAL);
    size_t len = 0;
    do {
        const ssize_t got = recv(load.fd, text + len, sizeof(text) - 1 - len, 0);
        if (got <= 0) {
            exit_with_error("no answer");
        }
        len += (size_t)got;
        text[len] = '\0';
    } while (strstr(text, "\r\n\r\n") == NULL);
    const long status = strtol(text + strcspn(text, " "), NULL, 10);
    if (status == 429 || status == 503) {
        (void)close(load.fd);
        load.fd = -1;
    } else if (status != 204) {
        exit_with_error(text);
    }
    return status == 204;
}

int main(int argc, char **argv)
{
    const unsigned long senders = argc == 7 ? strtoul(argv[5], NULL, 10) : 0;
    if (senders == 0 || LINES_HOSTS % senders != 0) {
        exit_with_error("usage: logs_load json|protobuf BYTES FROM_NS SENDER 1|2|4|8 PORT");
    }
    const bool is_json = strcmp(argv[1], "json") == 0;
    const int64_t from_ns = strtoll(argv[3], NULL, 10);
    const unsigned long sender = strtoul(argv[4], NULL, 10);
    load.goal = strtoull(argv[2], NULL, 10);
    load.port = (uint16_t)strtoul(argv[6], NULL, 10);
    lines_source_init(&load.source, (uint64_t)from_ns + sender, from_ns);
    for (unsigned long host = sender; load.bytes < load.goal; host += senders) {
        struct generated_stream *streams = load.source.streams[host % LINES_HOSTS];
        const struct bytes body =
            is_json ? encode_json_push(streams) : encode_protobuf_push(streams);
        for (; !send_push(is_json ? "json" : "x-protobuf", body); load.again++) {
            (void)nanosleep(&(struct timespec){.tv_nsec = AGAIN_NS}, NULL);
        }
    }
    printf("{\"bytes\": %zu, \"lines\": %zu, \"again\": %zu, \"newest\": %zu, \"trace\": \"%s\"}\n",
           (size_t)load.bytes, (size_t)load.lines, (size_t)load.again, (size_t)load.newest,
           load.trace);
    return 0;
}
