/* Connections with and without TLS: the same calls, the same promises. */
#include "conn/conn.h"

#include "certificates.h"
#include "loop_test.h"
#include "mem/mem.h"

#include <sys/socket.h>
#include <sys/stat.h>

enum {
    PEER_BLOCK = 300 * 1000 /* no multiple of anything */
};

static struct test_ca CA;
static const char *const PROTOCOLS = "\x08http/1.1";

/* ---- one end of a connection ----------------------------------------------------------------- */

struct peer {
    struct conn conn;
    struct tcp_send_req req;
    struct tcp_send_req more;
    struct iovec iov[3];
    struct iovec more_iov;
    uint64_t received;
    uint64_t sent; /* bytes of finished sends of flood() */
    uint64_t to_send;
    uint8_t *block;
    enum err connect_err;
    enum err recv_err;
    enum err send_err;
    int sends_done;
    int stop_after; /* calls of on_recv */
    bool connected;
    bool ended; /* on_recv was called for the last time */
    bool closed;
};

/* The byte at a place of the test stream: no short period, so that a lost or swapped part shows. */
static uint8_t stream_byte(uint64_t at)
{
    return (uint8_t)(at ^ at >> 8 ^ at >> 16);
}

static void on_closed(struct conn *conn)
{
    struct peer *peer = CONTAINER_OF(conn, struct peer, conn);
    assert_false(peer->closed);
    peer->closed = true;
}

static void on_connect(struct conn *conn, enum err err)
{
    struct peer *peer = CONTAINER_OF(conn, struct peer, conn);
    assert_false(peer->connected);
    peer->connected = true;
    peer->connect_err = err;
}

static void on_recv(struct conn *conn, enum err err, struct bytes data)
{
    struct peer *peer = CONTAINER_OF(conn, struct peer, conn);
    assert_false(peer->ended || conn_is_closing(conn));
    if (err != ERR_OK || data.len == 0) {
        peer->ended = true;
        peer->recv_err = err;
        return;
    }
    for (size_t i = 0; i < data.len; i++) {
        if (data.data[i] != stream_byte(peer->received + i)) {
            fail_msg("byte %llu is wrong", (unsigned long long)peer->received + i);
        }
    }
    peer->received += data.len;
    if (peer->stop_after > 0 && --peer->stop_after == 0) {
        conn_recv_stop(conn);
    }
}

static void on_sent(struct tcp_send_req *req, enum err err)
{
    struct peer *peer = CONTAINER_OF(req, struct peer, req);
    peer->send_err = err;
    peer->sends_done++;
}

static void on_more_sent(struct tcp_send_req *req, enum err err)
{
    struct peer *peer = CONTAINER_OF(req, struct peer, more);
    peer->send_err = err;
    peer->sends_done++;
}

/* Sends the test stream in blocks of three slices until to_send bytes have gone. */
static void flood_next(struct peer *peer);

static void on_flood_sent(struct tcp_send_req *req, enum err err)
{
    struct peer *peer = CONTAINER_OF(req, struct peer, req);
    peer->sends_done++;
    peer->send_err = err;
    if (err == ERR_OK) {
        peer->sent += PEER_BLOCK;
        flood_next(peer);
    }
}

static void flood_next(struct peer *peer)
{
    static const size_t FIRST = 200; /* as a head before a body */
    static const size_t SECOND = 20000;
    if (peer->sent >= peer->to_send) {
        return;
    }
    for (size_t i = 0; i < PEER_BLOCK; i++) {
        peer->block[i] = stream_byte(peer->sent + i);
    }
    peer->iov[0] = (struct iovec){peer->block, FIRST};
    peer->iov[1] = (struct iovec){peer->block + FIRST, SECOND};
    peer->iov[2] = (struct iovec){peer->block + FIRST + SECOND, PEER_BLOCK - FIRST - SECOND};
    conn_send(&peer->conn, &peer->req, peer->iov, 3, on_flood_sent);
}

static void flood(struct peer *peer, uint64_t blocks)
{
    peer->block = mem_alloc(PEER_BLOCK);
    peer->to_send = blocks * PEER_BLOCK;
    flood_next(peer);
}

/* The first len bytes of the stream. */
static void send_text(struct peer *peer, size_t len)
{
    peer->block = mem_alloc(len);
    for (size_t i = 0; i < len; i++) {
        peer->block[i] = stream_byte(i);
    }
    peer->iov[0] = (struct iovec){peer->block, len};
    conn_send(&peer->conn, &peer->req, peer->iov, 1, on_sent);
}

/* ---- a pair on one loop ---------------------------------------------------------------------- */

enum kind {
    PLAIN,
    KEYED,
    CERTIFIED,
    KIND_COUNT
};

struct pair {
    struct loop *loop;
    struct tcp_listener listener;
    struct net_addr addr;
    struct tls_context *serves;
    struct tls_context *dials;
    int accepted_fd;
    struct peer client;
    struct peer server;
};

static void on_accept(struct tcp_listener *listener, int fd)
{
    CONTAINER_OF(listener, struct pair, listener)->accepted_fd = fd;
}

static void on_listener_closed(struct tcp_listener *listener)
{
    (void)listener;
}

static void pair_init(struct pair *pair, enum kind kind)
{
    memset(pair, 0, sizeof(*pair));
    pair->loop = test_loop();
    pair->accepted_fd = -1;
    struct err_note note = {0};
    if (kind == KEYED) {
        struct tls_keys keys = {.count = 1};
        memset(&keys.at[0], 7, sizeof(keys.at[0]));
        pair->serves = tls_context_new(&keys, 0);
        pair->dials = tls_context_new(&keys, 0);
    } else if (kind == CERTIFIED) {
        struct tls_files files = {.certificate = authority_path(&CA, "one", "crt"),
                                  .key = authority_path(&CA, "one", "key")};
        struct tls_trust trust = {.authorities = authority_path(&CA, "ca", "crt")};
        assert_int_equal(tls_context_open(&files, &pair->serves, &note), ERR_OK);
        assert_int_equal(tls_context_trust(&trust, &pair->dials, &note), ERR_OK);
    }
    assert_int_equal(net_addr_make(BYTES_LITERAL("127.0.0.1"), 0, &pair->addr), ERR_OK);
    assert_int_equal(tcp_listen(&pair->listener, pair->loop, &pair->addr, false, on_accept, &note),
                     ERR_OK);
    pair->addr = tcp_listener_addr(&pair->listener);
}

static struct tls *client_session(struct pair *pair, enum kind kind, const char *name)
{
    struct tls *tls = kind == KEYED ? tls_new(pair->dials, true) : NULL;
    if (kind == CERTIFIED) {
        assert_int_equal(tls_dial(pair->dials, bytes_of_str(name), false, &tls), ERR_OK);
    }
    return tls;
}

static void pair_accept(struct pair *pair)
{
    LOOP_UNTIL(pair->loop, pair->accepted_fd >= 0);
    conn_open(&pair->server.conn, pair->loop, pair->accepted_fd,
              pair->serves == NULL ? NULL : tls_new(pair->serves, false));
}

static void pair_open(struct pair *pair, enum kind kind)
{
    pair_init(pair, kind);
    conn_connect(&pair->client.conn, pair->loop, &pair->addr,
                 client_session(pair, kind, "one.test"), CLK_S(20), on_connect);
    pair_accept(pair);
    LOOP_UNTIL(pair->loop, pair->client.connected);
    assert_int_equal(pair->client.connect_err, ERR_OK);
    const struct tls *server = conn_tls(&pair->server.conn);
    LOOP_UNTIL(pair->loop, server == NULL || tls_is_open(server));
}

static void peer_close(struct peer *peer)
{
    if (peer->conn.tcp.loop != NULL && !peer->closed && !conn_is_closing(&peer->conn)) {
        conn_close(&peer->conn, on_closed);
    }
}

static void pair_done(struct pair *pair)
{
    peer_close(&pair->client);
    peer_close(&pair->server);
    tcp_listener_close(&pair->listener, on_listener_closed);
    LOOP_UNTIL(pair->loop, loop_active_count(pair->loop) == 0);
    mem_free(pair->client.block);
    mem_free(pair->server.block);
    tls_context_free(pair->serves);
    tls_context_free(pair->dials);
    loop_free(pair->loop);
}

/* ---- the same promises ----------------------------------------------------------------------- */

static void bulk_data_flows_in_both_directions(void **state)
{
    (void)state;
    for (enum kind kind = PLAIN; kind < KIND_COUNT; kind++) {
        struct pair pair;
        pair_open(&pair, kind);
        conn_recv_start(&pair.server.conn, on_recv);
        conn_recv_start(&pair.client.conn, on_recv);
        flood(&pair.client, 20);
        flood(&pair.server, 10);
        LOOP_UNTIL(pair.loop, pair.server.received == pair.client.to_send &&
                                  pair.client.received == pair.server.to_send);
        LOOP_UNTIL(pair.loop, pair.client.sends_done == 20 && pair.server.sends_done == 10);
        assert_int_equal(conn_unsent(&pair.client.conn), 0);
        pair_done(&pair);
    }
}

static void what_was_sent_before_the_handshake_leaves_after_it(void **state)
{
    (void)state;
    for (enum kind kind = PLAIN; kind < KIND_COUNT; kind++) {
        struct pair pair;
        pair_init(&pair, kind);
        conn_connect(&pair.client.conn, pair.loop, &pair.addr,
                     client_session(&pair, kind, "one.test"), CLK_S(20), on_connect);
        conn_recv_start(&pair.client.conn, on_recv);
        send_text(&pair.client, 10);
        assert_false(pair.client.connected);
        pair_accept(&pair);
        send_text(&pair.server, 20);
        conn_recv_start(&pair.server.conn, on_recv);
        LOOP_UNTIL(pair.loop, pair.server.received == 10 && pair.client.received == 20);
        assert_true(pair.client.connected);
        pair_done(&pair);
    }
}

static void a_stopped_receiver_gets_nothing_until_it_resumes(void **state)
{
    (void)state;
    for (enum kind kind = PLAIN; kind < KIND_COUNT; kind++) {
        struct pair pair;
        pair_open(&pair, kind);
        flood(&pair.client, 10);
        for (int i = 0; pair.server.received < pair.client.to_send; i++) {
            uint64_t before = pair.server.received;
            pair.server.stop_after = 1 + i % 3;
            conn_recv_start(&pair.server.conn, on_recv);
            LOOP_UNTIL(pair.loop,
                       pair.server.stop_after == 0 || pair.server.received == pair.client.to_send);
            uint64_t stopped = pair.server.received;
            assert_true(stopped > before);
            for (int turn = 0; turn < 3; turn++) {
                loop_turn(pair.loop, 0);
            }
            assert_true(pair.server.received == stopped);
        }
        pair_done(&pair);
    }
}

static void end_of_stream_is_reported_after_the_last_byte(void **state)
{
    (void)state;
    for (enum kind kind = PLAIN; kind < KIND_COUNT; kind++) {
        struct pair pair;
        pair_open(&pair, kind);
        send_text(&pair.client, 50000);
        conn_shutdown(&pair.client.conn);
        conn_recv_start(&pair.server.conn, on_recv);
        LOOP_UNTIL(pair.loop, pair.server.ended);
        assert_int_equal(pair.server.recv_err, ERR_OK);
        assert_true(pair.server.received == 50000);
        /* The other half is still open. */
        send_text(&pair.server, 50000);
        conn_recv_start(&pair.client.conn, on_recv);
        LOOP_UNTIL(pair.loop, pair.client.received == 50000);
        pair_done(&pair);
    }
}

static void nothing_is_sent_after_the_end(void **state)
{
    (void)state;
    for (enum kind kind = PLAIN; kind < KIND_COUNT; kind++) {
        struct pair pair;
        pair_open(&pair, kind);
        conn_shutdown(&pair.client.conn);
        send_text(&pair.client, 10);
        assert_int_equal(pair.client.sends_done, 0);
        LOOP_UNTIL(pair.loop, pair.client.sends_done == 1);
        assert_int_equal(pair.client.send_err, ERR_CLOSED);
        pair_done(&pair);
    }
}

/* The second one has not even begun to leave. */
static void closing_ends_all_sends(void **state)
{
    (void)state;
    for (enum kind kind = PLAIN; kind < KIND_COUNT; kind++) {
        struct pair pair;
        pair_open(&pair, kind);
        send_text(&pair.client, 40 * 1000 * 1000);
        pair.client.more_iov = (struct iovec){pair.client.block, 1000};
        conn_send(&pair.client.conn, &pair.client.more, &pair.client.more_iov, 1, on_more_sent);
        for (int turn = 0; turn < 5; turn++) {
            loop_turn(pair.loop, 0);
        }
        assert_int_equal(pair.client.sends_done, 0);
        peer_close(&pair.client);
        assert_int_equal(pair.client.sends_done, 0);
        LOOP_UNTIL(pair.loop, pair.client.closed);
        assert_int_equal(pair.client.sends_done, 2);
        assert_int_equal(pair.client.send_err, ERR_CANCELED);
        pair_done(&pair);
    }
}

static void a_slow_peer_costs_little_memory(void **state)
{
    (void)state;
    struct pair pair;
    pair_open(&pair, CERTIFIED);
    send_text(&pair.client, 40 * 1000 * 1000);
    for (int turn = 0; turn < 50; turn++) {
        loop_turn(pair.loop, 0);
    }
    assert_true(tcp_unsent(&pair.client.conn.tcp) <= 2 * 129 * 1024);
    assert_true(conn_unsent(&pair.client.conn) > 20 * 1000 * 1000);
    pair_done(&pair);
}

/* ---- what TLS adds --------------------------------------------------------------------------- */

static void a_truncated_session_is_an_error(void **state)
{
    (void)state;
    struct pair pair;
    pair_open(&pair, CERTIFIED);
    conn_recv_start(&pair.server.conn, on_recv);
    send_text(&pair.client, 10);
    LOOP_UNTIL(pair.loop, pair.server.received == 10);
    tcp_shutdown(&pair.client.conn.tcp);
    LOOP_UNTIL(pair.loop, pair.server.ended);
    assert_int_equal(pair.server.recv_err, ERR_CLOSED);
    pair_done(&pair);
}

static void closing_sends_close_notify(void **state)
{
    (void)state;
    struct pair pair;
    pair_open(&pair, CERTIFIED);
    conn_recv_start(&pair.server.conn, on_recv);
    peer_close(&pair.client);
    LOOP_UNTIL(pair.loop, pair.server.ended);
    assert_int_equal(pair.server.recv_err, ERR_OK);
    pair_done(&pair);
}

static void dial_as(enum kind kind, const char *name, enum err expected, const char *reason)
{
    struct pair pair;
    pair_init(&pair, kind);
    struct tls_context *dials = pair.dials;
    if (dials == NULL) {
        struct err_note note = {0};
        struct tls_trust trust = {.authorities = authority_path(&CA, "ca", "crt")};
        assert_int_equal(tls_context_trust(&trust, &dials, &note), ERR_OK);
        pair.dials = dials;
    }
    conn_connect(&pair.client.conn, pair.loop, &pair.addr, client_session(&pair, CERTIFIED, name),
                 CLK_S(20), on_connect);
    conn_recv_start(&pair.client.conn, on_recv);
    send_text(&pair.client, 10);
    pair_accept(&pair);
    conn_recv_start(&pair.server.conn, on_recv);
    if (kind == PLAIN) {
        (void)send(pair.server.conn.tcp.fd, "SSH-2.0", 7, MSG_NOSIGNAL);
        pair.server.ended = true;
        conn_recv_stop(&pair.server.conn);
    }
    LOOP_UNTIL(pair.loop, pair.client.connected);
    assert_int_equal(pair.client.connect_err, expected);
    if (expected != ERR_OK) {
        assert_non_null(strstr(tls_reason(conn_tls(&pair.client.conn)), reason));
        LOOP_UNTIL(pair.loop, pair.client.sends_done == 1);
        assert_int_equal(pair.client.send_err, expected);
        assert_false(pair.client.ended);
    } else {
        LOOP_UNTIL(pair.loop, pair.server.received == 10);
    }
    peer_close(&pair.client);
    LOOP_UNTIL(pair.loop, pair.server.ended); /* the server hears why */
    assert_int_equal(pair.server.recv_err,
                     kind == PLAIN || expected == ERR_OK ? ERR_OK : ERR_DENIED);
    pair_done(&pair);
}

static void the_server_must_match_the_requested_name(void **state)
{
    (void)state;
    dial_as(CERTIFIED, "one.test", ERR_OK, "");
    dial_as(CERTIFIED, "127.0.0.1", ERR_OK, "");
    dial_as(CERTIFIED, "two.test", ERR_DENIED, "hostname mismatch");
    dial_as(CERTIFIED, "127.0.0.2", ERR_DENIED, "IP address mismatch");
    dial_as(PLAIN, "one.test", ERR_MISMATCH, "does not use TLS");
}

/* They are in a pipe here, and come when the test says so. */
static void system_cas_are_loaded_off_the_loop(void **state)
{
    (void)state;
    struct pair pair;
    struct tls_trust trust = {0};
    const char *pipe = authority_path(&CA, "system", "crt");
    assert_int_equal(mkfifo(pipe, 0600), 0);
    assert_int_equal(setenv("SSL_CERT_FILE", pipe, 1), 0);
    pair_init(&pair, CERTIFIED);
    tls_context_free(pair.dials);
    assert_int_equal(tls_context_trust(&trust, &pair.dials, NULL), ERR_OK);
    conn_connect(&pair.client.conn, pair.loop, &pair.addr,
                 client_session(&pair, CERTIFIED, "one.test"), CLK_S(20), on_connect);
    pair_accept(&pair);
    assert_false(pair.client.connected);
    FILE *file = fopen(pipe, "w");
    assert_non_null(file);
    assert_int_equal(PEM_write_X509(file, CA.certificate), 1);
    assert_int_equal(fclose(file), 0);
    LOOP_UNTIL(pair.loop, pair.client.connected);
    assert_int_equal(pair.client.connect_err, ERR_OK);
    assert_int_equal(unsetenv("SSL_CERT_FILE"), 0);
    pair_done(&pair);
}

static void a_silent_server_ends_the_handshake_in_time(void **state)
{
    (void)state;
    struct pair pair;
    pair_init(&pair, CERTIFIED);
    conn_connect(&pair.client.conn, pair.loop, &pair.addr,
                 client_session(&pair, CERTIFIED, "one.test"), CLK_MS(50), on_connect);
    LOOP_UNTIL(pair.loop, pair.client.connected);
    assert_int_equal(pair.client.connect_err, ERR_TIMEOUT);
    assert_true(pair.accepted_fd >= 0);
    (void)close(pair.accepted_fd);
    pair_done(&pair);
}

static void on_name(void *self, enum tls_name kind, struct bytes name)
{
    struct buf *all = self;
    assert_int_equal(
        buf_printf(all, "%u:%.*s ", (unsigned)kind, (int)name.len, (const char *)name.data),
        ERR_OK);
}

/* Two names, one port; whoever asks for another gets the first. */
static void names_choose_certificates(void **state)
{
    static const char *const CASES[][2] = {
        {"one.test", "CN=one"}, {"x.two.test", "CN=two"}, {"three.test", "CN=one"}};
    (void)state;
    char certificates[2 * AUTHORITY_PATH_MAX];
    char keys[2 * AUTHORITY_PATH_MAX];
    (void)snprintf(certificates, sizeof(certificates), "%s,%s", authority_path(&CA, "one", "crt"),
                   authority_path(&CA, "two", "crt"));
    (void)snprintf(keys, sizeof(keys), "%s,%s", authority_path(&CA, "one", "key"),
                   authority_path(&CA, "two", "key"));
    for (size_t i = 0; i < sizeof(CASES) / sizeof(CASES[0]); i++) {
        struct pair pair;
        struct err_note note = {0};
        pair_init(&pair, CERTIFIED);
        tls_context_free(pair.serves);
        const struct tls_files files = {.certificate = certificates, .key = keys};
        assert_int_equal(tls_context_open(&files, &pair.serves, &note), ERR_OK);
        conn_connect(&pair.client.conn, pair.loop, &pair.addr,
                     client_session(&pair, CERTIFIED, CASES[i][0]), CLK_S(20), on_connect);
        pair_accept(&pair);
        LOOP_UNTIL(pair.loop, pair.client.connected);
        struct buf names;
        buf_init(&names, 1000);
        tls_names(conn_tls(&pair.client.conn), on_name, &names);
        if (i == 2) { /* not the one that was asked for */
            assert_int_equal(pair.client.connect_err, ERR_DENIED);
            assert_int_equal(names.len, 0);
        } else {
            assert_int_equal(pair.client.connect_err, ERR_OK);
            assert_non_null(memmem(names.data, names.len, CASES[i][1], strlen(CASES[i][1])));
        }
        buf_done(&names);
        pair_done(&pair);
    }
}

static void both_sides_agree_on_a_protocol(void **state)
{
    static const char OFFER[] = "\x02h2\x08http/1.1";
    (void)state;
    struct pair pair;
    pair_init(&pair, CERTIFIED);
    struct tls *dials = client_session(&pair, CERTIFIED, "one.test");
    tls_offer(dials, bytes_of_str(OFFER));
    conn_connect(&pair.client.conn, pair.loop, &pair.addr, dials, CLK_S(20), on_connect);
    LOOP_UNTIL(pair.loop, pair.accepted_fd >= 0);
    struct tls *serves = tls_new(pair.serves, false);
    tls_offer(serves, bytes_of_str(PROTOCOLS));
    conn_open(&pair.server.conn, pair.loop, pair.accepted_fd, serves);
    LOOP_UNTIL(pair.loop, pair.client.connected);
    assert_int_equal(pair.client.connect_err, ERR_OK);
    assert_true(bytes_eq_str(tls_alpn_protocol(conn_tls(&pair.client.conn)), "http/1.1"));
    assert_true(bytes_eq_str(tls_alpn_protocol(conn_tls(&pair.server.conn)), "http/1.1"));
    pair_done(&pair);
}

static void a_server_knows_the_names_of_its_client(void **state)
{
    (void)state;
    struct pair pair;
    struct err_note note = {0};
    pair_init(&pair, CERTIFIED);
    tls_context_free(pair.serves);
    tls_context_free(pair.dials);
    const struct tls_files files = {.certificate = authority_path(&CA, "one", "crt"),
                                    .key = authority_path(&CA, "one", "key"),
                                    .clients = authority_path(&CA, "ca", "crt")};
    const struct tls_trust trust = {.authorities = authority_path(&CA, "ca", "crt"),
                                    .certificate = authority_path(&CA, "ann", "crt"),
                                    .key = authority_path(&CA, "ann", "key")};
    assert_int_equal(tls_context_open(&files, &pair.serves, &note), ERR_OK);
    assert_int_equal(tls_context_trust(&trust, &pair.dials, &note), ERR_OK);
    conn_connect(&pair.client.conn, pair.loop, &pair.addr,
                 client_session(&pair, CERTIFIED, "one.test"), CLK_S(20), on_connect);
    send_text(&pair.client, 1);
    pair_accept(&pair);
    conn_recv_start(&pair.server.conn, on_recv);
    LOOP_UNTIL(pair.loop, pair.server.received == 1);
    struct buf names;
    buf_init(&names, 1000);
    tls_names(conn_tls(&pair.server.conn), on_name, &names);
    assert_true(bytes_eq_str(buf_bytes(&names),
                             "0:CN=ann 1:ann 2:ann.test 3:ann@two.test 4:spiffe://test/ann "));
    buf_done(&names);
    pair_done(&pair);
}

/* ---- records --------------------------------------------------------------------------------- */

static size_t ten_byte_message_len(struct bytes plain)
{
    return plain.len < 10 ? plain.len : 10;
}

/* What the client has sent, counted record by record: RFC 8446, section 5.1. */
static int count_records(int fd, size_t bytes)
{
    uint8_t wire[8192];
    size_t len = 0;
    int count = 0;
    while (len < bytes) {
        ssize_t got = recv(fd, wire + len, sizeof(wire) - len, 0);
        assert_true(got > 0);
        len += (size_t)got;
    }
    for (size_t at = 0; at < len; count++) {
        at += 5 + (size_t)wire[at + 3] * 256 + wire[at + 4];
    }
    return count;
}

/* A pipe in the place of the server, after the handshake. */
static void messages_share_a_record_unless_kept_apart(void **state)
{
    (void)state;
    for (int apart = 0; apart < 2; apart++) {
        struct pair pair;
        pair_open(&pair, KEYED);
        int fd = dup(pair.server.conn.tcp.fd);
        assert_true(fd >= 0);
        if (apart == 1) {
            conn_keep_apart(&pair.client.conn, ten_byte_message_len);
        }
        conn_recv_stop(&pair.server.conn);
        peer_close(&pair.server);
        LOOP_UNTIL(pair.loop, pair.server.closed);
        send_text(&pair.client, 95);
        LOOP_UNTIL(pair.loop, pair.client.sends_done == 1);
        assert_int_equal(count_records(fd, apart == 1 ? 95 + 10 * 22 : 95 + 22),
                         apart == 1 ? 10 : 1);
        (void)close(fd);
        pair_done(&pair);
    }
}

static int make_authority(void **state)
{
    (void)state;
    authority_init(&CA);
    authority_sign(&CA, "one", "DNS:one.test,IP:127.0.0.1");
    authority_sign(&CA, "two", "DNS:*.two.test");
    authority_sign(&CA, "ann", "DNS:ann.test,email:ann@two.test,URI:spiffe://test/ann");
    return 0;
}

static int free_authority(void **state)
{
    (void)state;
    authority_done(&CA);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bulk_data_flows_in_both_directions),
        cmocka_unit_test(what_was_sent_before_the_handshake_leaves_after_it),
        cmocka_unit_test(a_stopped_receiver_gets_nothing_until_it_resumes),
        cmocka_unit_test(end_of_stream_is_reported_after_the_last_byte),
        cmocka_unit_test(nothing_is_sent_after_the_end),
        cmocka_unit_test(closing_ends_all_sends),
        cmocka_unit_test(a_slow_peer_costs_little_memory),
        cmocka_unit_test(a_truncated_session_is_an_error),
        cmocka_unit_test(closing_sends_close_notify),
        cmocka_unit_test(the_server_must_match_the_requested_name),
        cmocka_unit_test(system_cas_are_loaded_off_the_loop),
        cmocka_unit_test(a_silent_server_ends_the_handshake_in_time),
        cmocka_unit_test(names_choose_certificates),
        cmocka_unit_test(both_sides_agree_on_a_protocol),
        cmocka_unit_test(a_server_knows_the_names_of_its_client),
        cmocka_unit_test(messages_share_a_record_unless_kept_apart),
    };
    test_skip_without_backend();
    return cmocka_run_group_tests(tests, make_authority, free_authority);
}
