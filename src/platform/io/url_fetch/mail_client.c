/* Connects an SMTP session to a socket. See mail_client.h. */
#include "url_fetch/mail_client.h"

#include "http/http_client.h"
#include "net/net_error.h"

#include <stdio.h>

enum {
    COMMAND_BYTES_MAX = 8 * 1024
};

static void connect_to_next_address(struct mail_client *client);
static void advance_session(struct mail_client *client);

static void on_closed(struct conn *conn)
{
    struct mail_client *client = CONTAINER_OF(conn, struct mail_client, conn);
    if (!client->is_finished) {
        connect_to_next_address(client);
        return;
    }
    buf_done(&client->input);
    explicit_bzero(client->output.data, client->output.cap);
    buf_done(&client->output);
    client->on_done(client, client->result, &client->note);
}

static void finish_submission(struct mail_client *client, enum err err)
{
    if (client->is_finished) {
        return;
    }
    client->is_finished = true;
    client->result = client->is_accepted ? ERR_OK : err;
    loop_timer_cancel(client->loop, &client->timer);
    if (!conn_is_closing(&client->conn)) {
        conn_close(&client->conn, on_closed);
    }
}

static void fail_connection(struct mail_client *client, enum err err)
{
    const struct tls *tls = conn_tls(&client->conn);
    if (!client->is_finished && !client->is_accepted) {
        (void)err_note_set(&client->note, err, "%s",
                           tls != NULL && tls_reason(tls)[0] != '\0' ? tls_reason(tls)
                                                                     : net_error_text(err));
    }
    finish_submission(client, err);
}

static struct tls *new_tls_session(const struct mail_client *client)
{
    struct tls *tls = NULL;
    CHECK_OK(tls_dial(client->trust, client->server_name, false, &tls));
    tls_add_system_cas(tls);
    return tls;
}

static void on_sent(struct tcp_send_req *send, enum err err)
{
    struct mail_client *client = CONTAINER_OF(send, struct mail_client, send);
    client->is_sending = false;
    if (err != ERR_OK) {
        fail_connection(client, err);
    } else if (client->is_accepted) {
        finish_submission(client, ERR_OK);
    } else {
        advance_session(client);
    }
}

static void advance_session(struct mail_client *client)
{
    if (client->is_sending || client->is_finished) {
        return;
    }
    buf_clear(&client->output);
    const enum smtp_action action =
        smtp_session_advance(&client->session, &client->input, &client->output, &client->note);
    if (action == SMTP_FAILED) {
        finish_submission(client, ERR_DENIED);
        return;
    }
    if (action == SMTP_START_TLS) {
        conn_start_tls(&client->conn, new_tls_session(client), bytes_of(NULL, 0));
    }
    if (action != SMTP_RECEIVE && !client->is_finished) {
        client->is_accepted = action == SMTP_ACCEPTED;
        client->is_sending = true;
        client->iov = (struct iovec){client->output.data, client->output.len};
        conn_send(&client->conn, &client->send, &client->iov, 1, on_sent);
    }
}

static void on_received(struct conn *conn, enum err err, struct bytes data)
{
    struct mail_client *client = CONTAINER_OF(conn, struct mail_client, conn);
    if (err != ERR_OK || data.len == 0) {
        fail_connection(client, err != ERR_OK ? err : ERR_CLOSED);
    } else if (buf_append(&client->input, data) != ERR_OK) {
        fail_connection(client, ERR_TOO_LARGE);
    } else {
        client->has_response = true;
        advance_session(client);
    }
}

static void on_connected(struct conn *conn, enum err err)
{
    struct mail_client *client = CONTAINER_OF(conn, struct mail_client, conn);
    struct net_addr local;
    char ip[NET_IP_TEXT_MAX];
    if (client->is_finished) {
        return;
    }
    err = err == ERR_OK ? conn_local_addr(conn, &local) : err;
    if (err == ERR_OK) {
        /* An address literal is valid whatever the machine's name (RFC 5321 section 4.1.3). */
        (void)snprintf(client->client_name, sizeof(client->client_name), "[%s%s]",
                       local.sa.any.sa_family == AF_INET6 ? "IPv6:" : "",
                       net_ip_format(&local, ip));
        client->session.client_name = bytes_of_str(client->client_name);
        client->session.is_local = net_addr_is_loopback(client->addrs);
        conn_recv_start(conn, on_received);
    } else if (client->addr_count > 1 && err != ERR_DENIED && err != ERR_MISMATCH) {
        client->addrs++;
        client->addr_count--;
        conn_close(conn, on_closed);
    } else {
        fail_connection(client, err);
    }
}

static void connect_to_next_address(struct mail_client *client)
{
    const clk_ns now = loop_now(client->loop);
    const clk_ns left = max_u64(client->deadline, now + CLK_S(1)) - now;
    client->conn = (struct conn){0};
    conn_connect(&client->conn, client->loop, client->addrs,
                 client->session.security == SMTP_TLS ? new_tls_session(client) : NULL,
                 http_connect_share(left, client->addr_count - 1), on_connected);
}

static void on_timeout(struct loop_timer *timer)
{
    fail_connection(CONTAINER_OF(timer, struct mail_client, timer), ERR_TIMEOUT);
}

void mail_client_start(struct mail_client *client, clk_ns timeout)
{
    buf_init(&client->input, SMTP_REPLY_MAX);
    buf_init(&client->output, client->session.mail.message.len + COMMAND_BYTES_MAX);
    /* Growing would leave copies of the password. */
    CHECK_OK(buf_reserve(&client->output, client->output.max));
    client->deadline = loop_now(client->loop) + timeout;
    loop_timer_set(client->loop, &client->timer, client->deadline, on_timeout);
    connect_to_next_address(client);
}

void mail_client_cancel(struct mail_client *client)
{
    finish_submission(client, ERR_CANCELED);
}
