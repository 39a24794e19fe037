/* Fuzz target of the SMTP client. The input is both the server's replies and the text of a
 * message. */
#include "smtp/mail_message.h"
#include "smtp/smtp.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A message has only short lines of printable ASCII, and none of them begins with a dot. */
static void check_message(struct bytes message)
{
    while (message.len > 0) {
        const size_t end = bytes_find(message, '\r');
        CHECK(end <= 998 && end + 1 < message.len && message.data[end + 1] == '\n');
        CHECK(message.data[0] != '.');
        for (size_t i = 0; i < end; i++) {
            CHECK(message.data[i] >= ' ' && message.data[i] <= '~');
        }
        message = bytes_from(message, end + 2);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes text = bytes_of(data, size);
    struct smtp_session session = {.mail = {.from = BYTES_LITERAL("a@b"),
                                            .to = BYTES_LITERAL("c@d, e@f"),
                                            .username = BYTES_LITERAL("user"),
                                            .password = BYTES_LITERAL("password")}};
    struct err_note note = {""};
    struct buf input;
    struct buf output;
    buf_init(&input, size + 1);
    buf_init(&output, SIZE_MAX / 2);
    CHECK_OK(mail_message_write(
        &(struct mail_message){session.mail.from, session.mail.to, text, text, 0, 0}, &output));
    check_message(buf_bytes(&output));
    enum smtp_action action = SMTP_RECEIVE;
    for (size_t i = 0; i < size && action != SMTP_ACCEPTED && action != SMTP_FAILED; i++) {
        CHECK_OK(buf_append(&input, bytes_of(data + i, 1)));
        action = smtp_session_advance(&session, &input, &output, &note);
        CHECK(session.has_started_tls || session.step <= SMTP_STEP_STARTTLS);
    }
    CHECK(action != SMTP_FAILED || note.text[0] != '\0');
    buf_done(&input);
    buf_done(&output);
    return 0;
}
