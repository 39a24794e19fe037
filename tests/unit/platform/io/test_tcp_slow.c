/* Slow ends: how much waits for a receiver that stops, and sends that the kernel takes in parts. */
#include "loop/file.h"
#include "loop/tcp.h"

#include "loop_test.h"
#include "mem/mem.h"

#include <fcntl.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    BLOCK = 256 * 1024,
    KERNEL_BUFFER = 64 * 1024,
    SENDS = 200,
    SLICES = 5,
    CROWD = 100,
};

/* The byte at a place of the test stream: no short period, so that a lost or swapped part shows. */
static uint8_t stream_byte(uint64_t at)
{
    return (uint8_t)(at ^ at >> 8 ^ at >> 16);
}

struct end {
    struct tcp_conn conn;
    struct tcp_send_req req;
    struct iovec iov;
    uint8_t *block;
    uint64_t sent;
    uint64_t received;
    uint32_t calls_until_stop; /* 0: never */
    uint32_t calls;
    bool ended;
    bool closed;
};

static void on_closed(struct tcp_conn *conn)
{
    CONTAINER_OF(conn, struct end, conn)->closed = true;
}

static void on_recv(struct tcp_conn *conn, enum err err, struct bytes data)
{
    struct end *end = CONTAINER_OF(conn, struct end, conn);
    assert_int_equal(err, ERR_OK);
    end->ended = data.len == 0;
    for (size_t i = 0; i < data.len; i++) {
        if (data.data[i] != stream_byte(end->received + i)) {
            fail_msg("byte %llu is wrong", (unsigned long long)(end->received + i));
        }
    }
    end->received += data.len;
    end->calls++;
    if (end->calls == end->calls_until_stop) {
        tcp_recv_stop(conn);
    }
}

static void shrink(int fd, int option, int size)
{
    assert_int_equal(setsockopt(fd, SOL_SOCKET, option, &size, sizeof(size)), 0);
}

/* Two connected TCP sockets; what the kernel holds between them is about `buffer` bytes each. */
static void connect_sockets(int fds[2], int buffer)
{
    struct net_addr addr;
    assert_int_equal(net_addr_make(BYTES_LITERAL("127.0.0.1"), 0, &addr), ERR_OK);
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    fds[0] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_true(listener >= 0 && fds[0] >= 0);
    shrink(listener, SO_RCVBUF, buffer); /* inherited; its size is agreed upon with the first SYN */
    shrink(fds[0], SO_RCVBUF, buffer);
    assert_int_equal(bind(listener, &addr.sa.any, addr.len), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(net_local_addr(listener, &addr), ERR_OK);
    assert_int_equal(connect(fds[0], &addr.sa.any, addr.len), 0);
    fds[1] = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    assert_true(fds[1] >= 0);
    assert_int_equal(close(listener), 0);
    shrink(fds[0], SO_SNDBUF, buffer);
    shrink(fds[1], SO_SNDBUF, buffer);
}

static void open_end(struct loop *loop, struct end *end, int fd)
{
    assert_int_equal(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
    memset(end, 0, sizeof(*end));
    tcp_open(&end->conn, loop, fd);
}

static void open_ends(struct loop *loop, struct end *left, struct end *right, int buffer)
{
    int fds[2];
    connect_sockets(fds, buffer);
    open_end(loop, left, fds[0]);
    open_end(loop, right, fds[1]);
}

static void close_ends(struct loop *loop, struct end *left, struct end *right)
{
    tcp_close(&left->conn, on_closed);
    tcp_close(&right->conn, on_closed);
    LOOP_UNTIL(loop, left->closed && right->closed);
    mem_free(left->block);
    mem_free(right->block);
}

/* Sends the test stream for as long as it can. */
static void on_flood_sent(struct tcp_send_req *req, enum err err)
{
    struct end *end = CONTAINER_OF(req, struct end, req);
    if (err != ERR_OK) {
        return;
    }
    end->sent += end->iov.iov_base == NULL ? 0 : BLOCK;
    for (size_t i = 0; i < BLOCK; i++) {
        end->block[i] = stream_byte(end->sent + i);
    }
    end->iov = (struct iovec){.iov_base = end->block, .iov_len = BLOCK};
    tcp_send(&end->conn, &end->req, &end->iov, 1, on_flood_sent);
}

static void flood(struct end *end)
{
    end->block = mem_alloc(BLOCK);
    on_flood_sent(&end->req, ERR_OK);
}

/* As a proxy reads whose client is slower than its server: a few chunks, then it stops for a
 * while. */
static void check_what_waits(struct loop *loop, uint64_t in_the_loop)
{
    const uint64_t in_the_kernel = 2 * 2 * KERNEL_BUFFER; /* which takes twice what it is told */
    struct end from;
    struct end to;
    open_ends(loop, &from, &to, KERNEL_BUFFER);
    flood(&from);
    while (to.received < 32u * 1024 * 1024) {
        to.calls = 0;
        to.calls_until_stop = 2;
        tcp_recv_start(&to.conn, on_recv);
        LOOP_UNTIL(loop, to.calls == to.calls_until_stop);
        uint64_t taken = from.sent + BLOCK - tcp_unsent(&from.conn);
        if (taken > to.received + in_the_kernel + in_the_loop) {
            fail_msg("%llu bytes wait", (unsigned long long)(taken - to.received));
        }
    }
    close_ends(loop, &from, &to);
}

static void little_waits_for_a_receiver_that_stops_and_goes_on(void **state)
{
    (void)state;
    struct loop *loop = test_loop();
    check_what_waits(loop, 512 * 1024);
    loop_free(loop);
}

/* --- parts --- */

static struct {
    struct tcp_send_req reqs[SENDS];
    struct iovec iovs[SENDS][SLICES];
    int done;
} queue;

static void on_queued_sent(struct tcp_send_req *req, enum err err)
{
    assert_int_equal(err, ERR_OK);
    assert_ptr_equal(req, &queue.reqs[queue.done]);
    queue.done++;
}

/* Slices of all lengths from 0 on, so that a part may end anywhere in them. */
static uint64_t queue_sends(struct end *end)
{
    memset(&queue, 0, sizeof(queue));
    uint64_t total = 0;
    for (size_t i = 0; i < (size_t)SENDS * SLICES; i++) {
        total += i * 7 % 3001;
    }
    end->block = mem_alloc(total);
    for (uint64_t i = 0; i < total; i++) {
        end->block[i] = stream_byte(i);
    }
    uint8_t *at = end->block;
    for (size_t i = 0; i < SENDS; i++) {
        for (size_t k = 0; k < SLICES; k++) {
            size_t len = (i * SLICES + k) * 7 % 3001;
            queue.iovs[i][k] = (struct iovec){.iov_base = at, .iov_len = len};
            at += len;
        }
        tcp_send(&end->conn, &queue.reqs[i], queue.iovs[i], SLICES, on_queued_sent);
    }
    return total;
}

static void sends_arrive_whole_through_tiny_buffers(void **state)
{
    (void)state;
    struct loop *loop = test_loop();
    struct end from;
    struct end to;
    open_ends(loop, &from, &to, 1);
    uint64_t total = queue_sends(&from);
    tcp_shutdown(&from.conn);
    while (!to.ended) {
        to.calls = 0;
        to.calls_until_stop = 1; /* so that the buffers are full again and again */
        tcp_recv_start(&to.conn, on_recv);
        LOOP_UNTIL(loop, to.calls == 1);
    }
    assert_int_equal(to.received, total);
    assert_int_equal(queue.done, SENDS);
    assert_int_equal(tcp_unsent(&from.conn), 0);
    close_ends(loop, &from, &to);
    loop_free(loop);
}

/* --- many requests in one turn --- */

enum {
    READS = 1000, /* nearly all that io_uring takes at once */
    PAIRS = 64
};

static int reads_done;

static void on_read(struct file_op *op, enum err err, size_t bytes)
{
    (void)op;
    assert_int_equal(err, ERR_OK);
    assert_int_equal(bytes, 1);
    reads_done++;
}

static void on_text_sent(struct tcp_send_req *req, enum err err)
{
    (void)req;
    assert_int_equal(err, ERR_OK);
}

static void sends_leave_whole_among_a_thousand_other_requests(void **state)
{
    (void)state;
    static struct file_op ops[READS];
    static struct iovec read_iovs[READS];
    static uint8_t bytes[READS];
    static struct end left[PAIRS];
    static struct end right[PAIRS];
    static struct iovec iovs[PAIRS][2];
    static uint8_t texts[PAIRS][2 * PAIRS];
    struct loop *loop = test_loop();
    reads_done = 0;
    for (int i = 0; i < PAIRS; i++) {
        open_ends(loop, &left[i], &right[i], KERNEL_BUFFER);
        tcp_recv_start(&right[i].conn, on_recv);
    }
    loop_turn(loop, 0);
    loop_turn(loop, 0); /* the receives are with the kernel */
    int zero = open("/dev/zero", O_RDONLY | O_CLOEXEC);
    assert_true(zero >= 0);
    for (int i = 0; i < READS; i++) {
        read_iovs[i] = (struct iovec){.iov_base = &bytes[i], .iov_len = 1};
        ops[i] = (struct file_op){.kind = FILE_READ,
                                  .fd = zero,
                                  .iov = &read_iovs[i],
                                  .iov_count = 1,
                                  .on_done = on_read};
        file_start(loop, &ops[i]);
    }
    for (int i = 0; i < PAIRS; i++) {
        /* Each its own lengths: a header of another one's would show. */
        size_t first = (size_t)i + 1;
        for (size_t k = 0; k < 2 * first; k++) {
            texts[i][k] = stream_byte(k);
        }
        iovs[i][0] = (struct iovec){.iov_base = texts[i], .iov_len = first};
        iovs[i][1] = (struct iovec){.iov_base = texts[i] + first, .iov_len = first};
        tcp_send(&left[i].conn, &left[i].req, iovs[i], 2, on_text_sent);
    }
    for (int i = 0; i < PAIRS; i++) {
        LOOP_UNTIL(loop, right[i].received == 2 * ((uint64_t)i + 1));
    }
    LOOP_UNTIL(loop, reads_done == READS);
    for (int i = 0; i < PAIRS; i++) {
        close_ends(loop, &left[i], &right[i]);
    }
    assert_int_equal(close(zero), 0);
    loop_free(loop);
}

/* --- messages in parts --- */

static void on_part(struct tcp_conn *conn, enum err err, struct bytes data)
{
    struct end *end = CONTAINER_OF(conn, struct end, conn);
    assert_int_equal(err, ERR_OK);
    end->received += data.len;
    if (data.data[data.len - 1] == '.') {
        end->iov = (struct iovec){.iov_base = end->block, .iov_len = 1};
        tcp_send(conn, &end->req, &end->iov, 1, on_text_sent);
    } else {
        tcp_recv_awaits_more(conn);
    }
}

/* What the peer would have to wait for before it writes the rest (Nagle). */
static void a_part_of_a_message_is_acknowledged_at_once(void **state)
{
    (void)state;
    struct loop *loop = test_loop();
    int fds[2];
    struct end end;
    connect_sockets(fds, KERNEL_BUFFER);
    open_end(loop, &end, fds[1]);
    end.block = mem_alloc(1);
    tcp_recv_start(&end.conn, on_part);
    /* Questions and answers: from then on the system puts acknowledgements off. */
    for (uint64_t i = 1; i <= 20; i++) {
        uint8_t answer;
        assert_int_equal(write(fds[0], "whole.", 6), 6);
        LOOP_UNTIL(loop, end.received == 6 * i);
        loop_turn(loop, 0); /* io_uring sends at the end of a turn */
        assert_int_equal(read(fds[0], &answer, 1), 1);
    }
    assert_int_equal(write(fds[0], "part", 4), 4);
    LOOP_UNTIL(loop, end.received == 6 * 20 + 4);
    struct tcp_info info;
    socklen_t len = sizeof(info);
    assert_int_equal(getsockopt(fds[0], IPPROTO_TCP, TCP_INFO, &info, &len), 0);
    assert_int_equal(info.tcpi_unacked, 0);
    tcp_close(&end.conn, on_closed);
    LOOP_UNTIL(loop, end.closed);
    mem_free(end.block);
    assert_int_equal(close(fds[0]), 0);
    loop_free(loop);
}

/* --- an answer before the question is whole --- */

static void on_answer(struct tcp_conn *conn, enum err err, struct bytes data)
{
    struct end *end = CONTAINER_OF(conn, struct end, conn);
    end->received += data.len;
    end->ended = err != ERR_OK || data.len == 0;
}

/* A server that refuses a long body answers, and closes with unread bytes: that is a reset. */
static void what_came_before_a_reset_is_received(void **state)
{
    (void)state;
    for (int i = 0; i < 50; i++) {
        struct loop *loop = test_loop();
        int fds[2];
        struct end end;
        connect_sockets(fds, KERNEL_BUFFER);
        open_end(loop, &end, fds[1]);
        tcp_recv_start(&end.conn, on_answer);
        flood(&end);
        for (int turn = 0; turn < 5; turn++) {
            loop_turn(loop, CLK_MS(1));
        }
        assert_int_equal(write(fds[0], "answer", 6), 6);
        assert_int_equal(close(fds[0]), 0);
        LOOP_UNTIL(loop, end.ended);
        assert_int_equal(end.received, 6);
        tcp_close(&end.conn, on_closed);
        LOOP_UNTIL(loop, end.closed);
        mem_free(end.block);
        loop_free(loop);
    }
}

static void on_some(struct tcp_conn *conn, enum err err, struct bytes data)
{
    assert_int_equal(err, ERR_OK);
    CONTAINER_OF(conn, struct end, conn)->received += data.len;
}

/* The kernel has chunks for some of them at a time only. */
static void a_short_message_is_read_among_many_that_flood(void **state)
{
    (void)state;
    struct loop *loop = test_loop();
    struct end *ends = mem_alloc_array(CROWD, sizeof(*ends));
    int others[CROWD];
    uint8_t *block = mem_alloc(BLOCK);
    for (int i = 0; i < CROWD; i++) {
        int fds[2];
        connect_sockets(fds, KERNEL_BUFFER);
        others[i] = fds[0];
        assert_int_equal(fcntl(others[i], F_SETFL, O_NONBLOCK), 0);
        open_end(loop, &ends[i], fds[1]);
        tcp_recv_start(&ends[i].conn, on_some);
    }
    struct end *last = &ends[CROWD - 1];
    int turns = 0;
    while (last->received == 0 && turns < 10 * CROWD) {
        for (int i = 0; i < CROWD - 1; i++) {
            (void)!write(others[i], block, BLOCK);
        }
        if (turns++ == CROWD) {
            assert_int_equal(write(others[CROWD - 1], "short", 5), 5);
        }
        loop_turn(loop, 0);
    }
    assert_in_range(turns, CROWD, CROWD + CROWD / 4);
    for (int i = 0; i < CROWD; i++) {
        assert_int_equal(close(others[i]), 0);
        tcp_close(&ends[i].conn, on_closed);
        LOOP_UNTIL(loop, ends[i].closed);
    }
    mem_free(block);
    mem_free(ends);
    loop_free(loop);
}

/* Returns how many loop iterations it takes to receive one byte on each of many connections. */
static uint64_t turns_for_a_crowd(struct loop *loop)
{
    struct end *ends = mem_alloc_array(CROWD, sizeof(*ends));
    int others[CROWD];
    for (int i = 0; i < CROWD; i++) {
        int fds[2];
        connect_sockets(fds, KERNEL_BUFFER);
        others[i] = fds[0];
        assert_int_equal(write(others[i], "x", 1), 1);
        open_end(loop, &ends[i], fds[1]);
        tcp_recv_start(&ends[i].conn, on_some);
    }
    const uint64_t before = loop_stats(loop).turns;
    for (int i = 0; i < CROWD; i++) {
        while (ends[i].received == 0) {
            loop_turn(loop, CLK_S(1));
        }
    }
    const uint64_t turns = loop_stats(loop).turns - before;
    for (int i = 0; i < CROWD; i++) {
        tcp_close(&ends[i].conn, on_closed);
        LOOP_UNTIL(loop, ends[i].closed);
        assert_int_equal(close(others[i]), 0);
    }
    mem_free(ends);
    return turns;
}

/* On io_uring, the kernel starts with buffers for only a third of the connections. */
static void short_messages_of_many_connections_arrive_together(void **state)
{
    (void)state;
    struct loop *loop = test_loop();
    (void)turns_for_a_crowd(loop);
    assert_in_range(turns_for_a_crowd(loop), 1, 2);
    check_what_waits(loop, 2 * 1024 * 1024);
    loop_free(loop);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(little_waits_for_a_receiver_that_stops_and_goes_on),
        cmocka_unit_test(sends_arrive_whole_through_tiny_buffers),
        cmocka_unit_test(sends_leave_whole_among_a_thousand_other_requests),
        cmocka_unit_test(a_part_of_a_message_is_acknowledged_at_once),
        cmocka_unit_test(what_came_before_a_reset_is_received),
        cmocka_unit_test(a_short_message_is_read_among_many_that_flood),
        cmocka_unit_test(short_messages_of_many_connections_arrive_together),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
