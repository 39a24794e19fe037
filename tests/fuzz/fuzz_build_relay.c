/* Fuzzes the relay between a build's sandbox and the API. The input is what the sandbox sends on
 * one connection. The node is a socket pair, and the server's own parser judges what it gets.
 *
 * Invariants:
 *   1. Nothing reaches the node unless the first head has the key.
 *   2. The relay replaces one key in that head with the token, and changes nothing else.
 *   3. If the node accepts the head, the token is in its token field. The sandbox gets no byte.
 *   4. The CLI's submission or release passes only once it is recorded. A dry run always passes. */
#include "build_relay/build_relay.h"
#include "bytes/buf_local.h"
#include "http1/http1_head.h"

#include <fcntl.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define KEY      "0123456789abcdef"
#define TOKEN    "token-of-the-pusher"
#define FIELD    "X-Consul-Token"
#define PROJECTS "/v1/fleet/projects/"

enum {
    INPUT_MAX = 16 * 1024,
    CONNECTIONS_MAX = 2 /* one records the deployment, and one has the request */
};

static struct {
    struct bytes response;
    int ends[CONNECTIONS_MAX];
    size_t count;
} node;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
int __wrap_socket(int domain, int type, int protocol);
int __wrap_connect(int fd, const struct sockaddr *address, socklen_t len);

int __wrap_socket(int domain, int type, int protocol)
{
    int pair[2];
    (void)domain;
    CHECK(node.count < CONNECTIONS_MAX && socketpair(AF_UNIX, type, protocol, pair) == 0);
    CHECK(send(pair[1], node.response.data, node.response.len, 0) > 0);
    node.ends[node.count++] = pair[1];
    return pair[0];
}

int __wrap_connect(int fd, const struct sockaddr *address, socklen_t len)
{
    (void)fd;
    (void)address;
    (void)len;
    return 0;
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* Returns the length of `text` if `part` does not occur. */
static size_t offset_of(struct bytes text, const char *part)
{
    CHECK(text.data != NULL);
    const uint8_t *found = memmem(text.data, text.len, part, strlen(part));
    return found != NULL ? (size_t)(found - text.data) : text.len;
}

/* True if the node would take the input for the submission that the CLI sends with `query`. */
static bool is_submission(struct bytes input, const char *query)
{
    struct http1_head head;
    http1_head_init_request(&head, &HTTP1_LIMITS_DEFAULT);
    if (!bytes_has_prefix(input, BYTES_LITERAL("POST " PROJECTS)) ||
        http1_head_parse(&head, input.data, input.len) != ERR_OK) {
        return false;
    }
    const struct bytes rest = bytes_from(http1_span_bytes(head.path, input.data), strlen(PROJECTS));
    return bytes_eq_str(bytes_from(rest, bytes_find(rest, '/')), "/deployments") &&
           bytes_eq_str(http1_span_bytes(head.query, input.data), query);
}

static bool is_release(struct bytes input, const char *query)
{
    const struct bytes start = BYTES_LITERAL("POST /v1/fleet/deploy?");
    return bytes_has_prefix(input, start) &&
           bytes_has_prefix(bytes_from(input, start.len), bytes_of_str(query));
}

static void check_token_field(struct bytes sent, size_t token_at)
{
    struct http1_head head;
    http1_head_init_request(&head, &HTTP1_LIMITS_DEFAULT);
    const enum err err = http1_head_parse(&head, sent.data, sent.len);
    bool is_in_field = false;
    for (size_t i = 0; err == ERR_OK && i < head.field_count; i++) {
        is_in_field |= head.fields[i].value.offset == token_at &&
                       bytes_eq_str(http1_span_bytes(head.fields[i].name, sent.data), FIELD);
    }
    CHECK(err == ERR_BAD_INPUT || is_in_field);
}

static void check_forwarded(struct bytes input, size_t key_at)
{
    static uint8_t sent[INPUT_MAX + sizeof(TOKEN)];
    BUF_LOCAL(expected, SIZE_MAX);
    CHECK_OK(buf_append(&expected, bytes_of(input.data, key_at)));
    CHECK_OK(buf_append(&expected, BYTES_LITERAL(TOKEN)));
    CHECK_OK(buf_append(&expected, bytes_from(input, key_at + strlen(KEY))));
    const ssize_t len = recv(node.ends[node.count - 1], sent, sizeof(sent), MSG_DONTWAIT);
    CHECK(len > 0 && bytes_has_prefix(buf_bytes(&expected), bytes_of(sent, (size_t)len)));
    check_token_field(bytes_of(sent, (size_t)len), key_at);
}

/* The input arrives in two pieces, the first of `split` bytes. */
static void relay_input(struct bytes input, size_t split, bool is_canceled)
{
    static uint8_t received[2 * INPUT_MAX];
    const struct bytes head = bytes_of(input.data, offset_of(input, "\r\n\r\n"));
    const size_t field_at = offset_of(head, "\r\n" FIELD ": " KEY);
    const bool has_key = head.len < input.len && field_at < head.len;
    struct build_relay relay = {.key = KEY, .token = TOKEN, .record = "/build"};
    int pair[2];
    CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), SANDBOX_API_PORT, &relay.api));
    relay.output = open("/dev/null", O_WRONLY | O_CLOEXEC);
    node.response = bytes_of_str(is_canceled ? "HTTP/1.1 409" : "HTTP/1.1 200");
    node.count = 0;
    CHECK(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, pair) == 0);
    CHECK(send(pair[0], input.data, split, 0) > 0);
    CHECK(send(pair[0], input.data + split, input.len - split, 0) >= 0);
    CHECK(shutdown(pair[0], SHUT_WR) == 0);

    const int connection =
        build_relay_open_api_connection(&relay, pair[1], received, sizeof(received));

    CHECK(recv(pair[0], &(char){0}, 1, MSG_DONTWAIT) < 0);
    CHECK(has_key || (node.count == 0 && connection < 0));
    CHECK(!is_canceled || !relay.is_submitted);
    if (has_key && (is_submission(input, "zstd=0") || is_submission(input, "zstd=1") ||
                    is_release(input, "force=0 HTTP/1.1\r\n"))) {
        CHECK(is_canceled ? connection < 0 : relay.is_submitted);
    } else if (has_key &&
               (is_submission(input, "zstd=0&dry-run") || is_release(input, "force=0&dry-run"))) {
        CHECK(connection >= 0 && node.count == 1);
    }
    if (connection >= 0) {
        check_forwarded(input, field_at + strlen("\r\n" FIELD ": "));
        (void)close(connection);
    }
    for (size_t i = 0; i < node.count; i++) {
        (void)close(node.ends[i]);
    }
    (void)close(relay.output);
    (void)close(pair[0]);
    (void)close(pair[1]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 0 && size <= INPUT_MAX) {
        relay_input(bytes_of(data, size), size, false);
        relay_input(bytes_of(data, size), 1 + data[size - 1] % size, true);
    }
    return 0;
}
