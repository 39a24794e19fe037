/* Reads the replies of an SMTP server and writes the next commands. See smtp.h. */
#include "smtp/smtp.h"

#include "text/text.h"

struct smtp_reply {
    unsigned code;
    size_t len;
    /* These are meaningful in a reply to EHLO. */
    bool offers_starttls;
    bool offers_plain;
    bool offers_login;
};

bool smtp_url_split(struct bytes text, struct smtp_url *ret_url)
{
    static const struct {
        const char *prefix;
        enum smtp_security security;
        uint16_t port;
    } SCHEMES[] = {{"smtp://", SMTP_STARTTLS, 587},
                   {"smtps://", SMTP_TLS, 465},
                   {"smtp+insecure://", SMTP_PLAIN, 25}};

    for (size_t i = 0; i < COUNT_OF(SCHEMES); i++) {
        const struct bytes prefix = bytes_of_str(SCHEMES[i].prefix);
        if (!bytes_has_prefix(text, prefix)) {
            continue;
        }
        const struct bytes rest = bytes_from(text, prefix.len);
        const size_t slash = bytes_find(rest, '/');
        if (slash + 1 < rest.len) {
            return false;
        }
        *ret_url =
            (struct smtp_url){SCHEMES[i].security, bytes_of(rest.data, slash), SCHEMES[i].port};
        return true;
    }
    return false;
}

/* ---- replies --------------------------------------------------------------------------------- */

/* Reads a line such as "AUTH PLAIN LOGIN". Some old servers write "AUTH=LOGIN". */
static void read_extension(struct bytes line, struct smtp_reply *reply)
{
    bool is_auth = false;
    for (bool is_first = true; line.len > 0; is_first = false) {
        const size_t len = min_u64(bytes_find(line, ' '), bytes_find(line, '='));
        const struct bytes token = bytes_of(line.data, len);
        line = bytes_from(line, min_u64(len + 1, line.len));
        reply->offers_starttls |= is_first && bytes_eq_nocase(token, BYTES_LITERAL("STARTTLS"));
        reply->offers_plain |= is_auth && bytes_eq_nocase(token, BYTES_LITERAL("PLAIN"));
        reply->offers_login |= is_auth && bytes_eq_nocase(token, BYTES_LITERAL("LOGIN"));
        is_auth |= is_first && bytes_eq_nocase(token, BYTES_LITERAL("AUTH"));
    }
}

/* Reads the first reply of `input` (RFC 5321 section 4.2). Errors: ERR_INCOMPLETE,
 * ERR_BAD_INPUT. */
static enum err read_reply(struct bytes input, struct smtp_reply *reply)
{
    for (struct bytes rest = input; bytes_find(rest, '\n') < rest.len;) {
        const struct bytes line = bytes_of(rest.data, bytes_find(rest, '\n'));
        uint64_t code = 0;
        rest = bytes_from(rest, line.len + 1);
        if (line.len < 3 || text_parse_u64(bytes_of(line.data, 3), &code) != ERR_OK) {
            return ERR_BAD_INPUT;
        }
        if (line.len > 4) {
            read_extension(text_trim(bytes_from(line, 4)), reply);
        }
        if (line.len == 3 || line.data[3] != '-') {
            reply->code = (unsigned)code;
            reply->len = input.len - rest.len;
            return ERR_OK;
        }
    }
    return ERR_INCOMPLETE;
}

/* ---- commands -------------------------------------------------------------------------------- */

struct smtp_exchange {
    struct smtp_session *session;
    struct smtp_reply reply;
    struct buf *output;
    struct err_note *note;
};

static enum smtp_action fail_session(const struct smtp_exchange *exchange, const char *why)
{
    (void)err_note_set(exchange->note, ERR_DENIED, "%s", why);
    return SMTP_FAILED;
}

static enum smtp_action write_command(const struct smtp_exchange *exchange, enum smtp_step step,
                                      const char *before, struct bytes argument, const char *after)
{
    struct writer to = writer_of(exchange->output);
    write_raw(&to, bytes_of_str(before));
    write_raw(&to, argument);
    write_raw(&to, bytes_of_str(after));
    write_raw(&to, BYTES_LITERAL("\r\n"));
    exchange->session->step = step;
    return to.err == ERR_OK ? SMTP_SEND : fail_session(exchange, "the message is too large");
}

static enum smtp_action write_credential(const struct smtp_exchange *exchange, enum smtp_step step,
                                         const char *before, struct bytes credential)
{
    if (buf_append(exchange->output, bytes_of_str(before)) != ERR_OK ||
        text_base64_encode(credential, exchange->output) != ERR_OK) {
        return fail_session(exchange, "the credentials are too long");
    }
    return write_command(exchange, step, "", BYTES_LITERAL(""), "");
}

static enum smtp_action write_sender(const struct smtp_exchange *exchange)
{
    return write_command(exchange, SMTP_STEP_MAIL, "MAIL FROM:<", exchange->session->mail.from,
                         ">");
}

static enum smtp_action start_authentication(const struct smtp_exchange *exchange)
{
    const struct smtp_mail *mail = &exchange->session->mail;
    if (!exchange->reply.offers_plain) {
        return exchange->reply.offers_login
                   ? write_command(exchange, SMTP_STEP_USERNAME, "AUTH ", BYTES_LITERAL("LOGIN"),
                                   "")
                   : fail_session(exchange, "the server offers neither AUTH PLAIN nor AUTH LOGIN");
    }
    uint8_t plain[2 * SMTP_CREDENTIAL_MAX + 2] = {0};
    CHECK(mail->username.len <= SMTP_CREDENTIAL_MAX && mail->password.len <= SMTP_CREDENTIAL_MAX);
    bytes_copy(plain + 1, mail->username);
    bytes_copy(plain + 2 + mail->username.len, mail->password);
    return write_credential(exchange, SMTP_STEP_AUTH, "AUTH PLAIN ",
                            bytes_of(plain, 2 + mail->username.len + mail->password.len));
}

static enum smtp_action continue_after_ehlo(const struct smtp_exchange *exchange)
{
    const struct smtp_session *session = exchange->session;
    const bool is_encrypted = session->security == SMTP_TLS || session->has_started_tls;
    if (!is_encrypted && session->security == SMTP_STARTTLS) {
        if (exchange->reply.offers_starttls) {
            return write_command(exchange, SMTP_STEP_STARTTLS, "STARTTLS", BYTES_LITERAL(""), "");
        }
        if (!session->is_local) {
            return fail_session(exchange, "the server does not offer STARTTLS: use smtps://, or "
                                          "smtp+insecure:// for a relay without a password");
        }
    }
    if (session->mail.username.len == 0) {
        return write_sender(exchange);
    }
    return is_encrypted || session->is_local
               ? start_authentication(exchange)
               : fail_session(exchange, "a password is not sent to another machine without TLS: "
                                        "use smtp:// or smtps://");
}

static enum smtp_action write_recipient_or_data(const struct smtp_exchange *exchange)
{
    struct smtp_session *session = exchange->session;
    struct bytes rest = session->mail.to;
    struct bytes address = {0};
    for (uint32_t i = 0; text_next_item(&rest, &address); i++) {
        if (i == session->recipients) {
            session->recipients++;
            return write_command(exchange, SMTP_STEP_RCPT, "RCPT TO:<", address, ">");
        }
    }
    return session->accepted > 0
               ? write_command(exchange, SMTP_STEP_DATA, "DATA", BYTES_LITERAL(""), "")
               : SMTP_FAILED;
}

static enum smtp_action continue_after_recipient(const struct smtp_exchange *exchange)
{
    struct smtp_session *session = exchange->session;
    const unsigned code = exchange->reply.code;
    if (code / 100 == 2) {
        session->accepted++;
    } else {
        (void)err_note_set(exchange->note, ERR_DENIED,
                           "the server rejected recipient number %u with code %u",
                           session->recipients, code);
    }
    return code / 100 == 4 && !session->mail.skips_deferred ? SMTP_FAILED
                                                            : write_recipient_or_data(exchange);
}

static enum smtp_action continue_after_success(const struct smtp_exchange *exchange)
{
    struct smtp_session *session = exchange->session;
    const struct smtp_mail *mail = &session->mail;
    switch (session->step) {
    case SMTP_STEP_GREETING:
        return write_command(exchange, SMTP_STEP_EHLO, "EHLO ", session->client_name, "");
    case SMTP_STEP_EHLO:
        return continue_after_ehlo(exchange);
    case SMTP_STEP_STARTTLS:
        session->has_started_tls = true;
        return write_command(exchange, SMTP_STEP_EHLO, "EHLO ", session->client_name, "") ==
                       SMTP_SEND
                   ? SMTP_START_TLS
                   : SMTP_FAILED;
    case SMTP_STEP_USERNAME:
        return write_credential(exchange, SMTP_STEP_PASSWORD, "", mail->username);
    case SMTP_STEP_PASSWORD:
        return write_credential(exchange, SMTP_STEP_AUTH, "", mail->password);
    case SMTP_STEP_AUTH:
        return write_sender(exchange);
    case SMTP_STEP_MAIL:
        return write_recipient_or_data(exchange);
    case SMTP_STEP_RCPT:
        return continue_after_recipient(exchange);
    case SMTP_STEP_DATA:
        return write_command(exchange, SMTP_STEP_MESSAGE, "", mail->message, ".");
    case SMTP_STEP_MESSAGE:
        break;
    }
    (void)write_command(exchange, SMTP_STEP_MESSAGE, "QUIT", BYTES_LITERAL(""), "");
    return SMTP_ACCEPTED;
}

enum smtp_action smtp_session_advance(struct smtp_session *session, struct buf *input,
                                      struct buf *output, struct err_note *note)
{
    /* The first digit of the expected reply, and what another reply rejects. */
    static const struct {
        unsigned digit;
        const char *subject;
    } STEPS[] = {[SMTP_STEP_GREETING] = {2, "the connection"},
                 [SMTP_STEP_EHLO] = {2, "EHLO"},
                 [SMTP_STEP_STARTTLS] = {2, "STARTTLS"},
                 [SMTP_STEP_USERNAME] = {3, "AUTH LOGIN"},
                 [SMTP_STEP_PASSWORD] = {3, "the user name"},
                 [SMTP_STEP_AUTH] = {2, "the user name or password"},
                 [SMTP_STEP_MAIL] = {2, "the sender"},
                 [SMTP_STEP_RCPT] = {0, ""},
                 [SMTP_STEP_DATA] = {3, "DATA"},
                 [SMTP_STEP_MESSAGE] = {2, "the message"}};

    struct smtp_exchange exchange = {.session = session, .output = output, .note = note};
    const enum err err = read_reply(buf_bytes(input), &exchange.reply);
    if (err == ERR_INCOMPLETE) {
        return SMTP_RECEIVE;
    }
    if (err != ERR_OK) {
        return fail_session(&exchange, "the server's response is not SMTP");
    }
    buf_consume(input, exchange.reply.len);
    if (session->step == SMTP_STEP_STARTTLS && input->len > 0) {
        return fail_session(&exchange, "the server sent unencrypted data after STARTTLS");
    }
    if (session->step != SMTP_STEP_RCPT &&
        exchange.reply.code / 100 != STEPS[session->step].digit) {
        (void)err_note_set(note, ERR_DENIED, "the server rejected %s with code %u",
                           STEPS[session->step].subject, exchange.reply.code);
        return SMTP_FAILED;
    }
    return continue_after_success(&exchange);
}
