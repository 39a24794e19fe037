/* Submits one email over a connection of the event loop. url_fetch.c is the only caller. */
#ifndef URL_FETCH_MAIL_CLIENT_H
#define URL_FETCH_MAIL_CLIENT_H

#include "conn/conn.h"
#include "smtp/smtp.h"

/* One submission, allocated by the caller. Zero the struct, and set the members up to on_done,
 * which must stay valid until on_done. */
struct mail_client {
    struct smtp_session session; /* the caller sets `mail` and `security` */
    struct loop *loop;
    const struct net_addr *addrs; /* tried in order until a connection succeeds */
    size_t addr_count;
    struct bytes server_name;  /* the name that the server's certificate must match */
    struct tls_context *trust; /* from tls_context_trust; the system's CAs are trusted too */
    /* Called once, from the loop. With ERR_OK, `note` is set if a recipient was skipped. */
    void (*on_done)(struct mail_client *client, enum err err, struct err_note *note);

    bool has_response; /* the server has sent something */

    /* Private. */
    struct conn conn;
    struct loop_timer timer;
    clk_ns deadline;
    struct tcp_send_req send;
    struct iovec iov;
    struct buf input;
    struct buf output;
    char client_name[NET_IP_TEXT_MAX + sizeof("[IPv6:]")];
    bool is_sending;
    bool is_accepted;
    bool is_finished;
    enum err result;
    struct err_note note;
};

/* `timeout` limits the whole submission. */
void mail_client_start(struct mail_client *client, clk_ns timeout);
/* Has on_done called soon. */
void mail_client_cancel(struct mail_client *client);

#endif
