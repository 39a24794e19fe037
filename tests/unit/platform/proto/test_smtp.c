/* Tests the SMTP client against scripted servers, and the encoding of messages. */
#include "smtp/mail_message.h"
#include "smtp/smtp.h"
#include "test.h"

#define GREETING "220 ready\r\n|"
#define ACCEPTED "250 ok\r\n|250 ok\r\n|250 ok\r\n|354 go\r\n|250 ok\r\n"
#define ENVELOPE                                                                                   \
    "MAIL FROM:<a@x>\r\nRCPT TO:<b@x>\r\nRCPT TO:<c@x>\r\nDATA\r\ntext\r\n.\r\nQUIT\r\n"

static struct smtp_session new_session(enum smtp_security security, const char *username)
{
    return (struct smtp_session){.mail = {.from = BYTES_LITERAL("a@x"),
                                          .to = BYTES_LITERAL("b@x, c@x"),
                                          .username = bytes_of_str(username),
                                          .password = BYTES_LITERAL("p"),
                                          .message = BYTES_LITERAL("text\r\n")},
                                 .security = security,
                                 .client_name = BYTES_LITERAL("me")};
}

/* `replies` are separated by '|'. In `commands`, '*' marks the start of TLS. */
static void assert_session(struct smtp_session session, const char *replies, const char *commands,
                           enum smtp_action outcome, const char *reason)
{
    struct err_note note = {""};
    struct buf input;
    struct buf output;
    struct buf sent;
    buf_init(&input, 1024);
    buf_init(&output, 1024);
    buf_init(&sent, 1024);
    enum smtp_action action = SMTP_RECEIVE;
    for (struct bytes rest = bytes_of_str(replies); rest.len > 0 && action != SMTP_FAILED;) {
        const size_t len = bytes_find(rest, '|');
        CHECK_OK(buf_append(&input, bytes_of(rest.data, len)));
        rest = bytes_from(rest, min_u64(len + 1, rest.len));
        buf_clear(&output);
        action = smtp_session_advance(&session, &input, &output, &note);
        CHECK_OK(buf_append(&sent, bytes_of_str(action == SMTP_START_TLS ? "*" : "")));
        CHECK_OK(buf_append(&sent, buf_bytes(&output)));
    }
    CHECK_OK(buf_append(&sent, bytes_of("", 1)));
    assert_string_equal((const char *)sent.data, commands);
    assert_int_equal(action, outcome);
    assert_non_null(strstr(note.text, reason));
    buf_done(&input);
    buf_done(&output);
    buf_done(&sent);
}

static void credentials_follow_starttls_and_use_the_second_list_of_mechanisms(void **state)
{
    (void)state;
    assert_session(new_session(SMTP_STARTTLS, "u"),
                   GREETING "250-x\r\n250-AUTH PLAIN\r\n25|0 starttls\r\n|220 go\r\n|"
                            "250-x\r\n250 AUTH=LOGIN\r\n|334 a\r\n|334 b\r\n|235 ok\r\n|" ACCEPTED,
                   "EHLO me\r\nSTARTTLS\r\n*EHLO me\r\nAUTH LOGIN\r\ndQ==\r\ncA==\r\n" ENVELOPE,
                   SMTP_ACCEPTED, "");
}

static void a_password_is_sent_without_tls_only_to_this_machine(void **state)
{
    (void)state;
    const char *replies = GREETING "250 AUTH LOGIN PLAIN\r\n|235 ok\r\n|" ACCEPTED;
    struct smtp_session local = new_session(SMTP_STARTTLS, "u");
    local.is_local = true;
    assert_session(local, replies, "EHLO me\r\nAUTH PLAIN AHUAcA==\r\n" ENVELOPE, SMTP_ACCEPTED,
                   "");
    assert_session(new_session(SMTP_STARTTLS, "u"), replies, "EHLO me\r\n", SMTP_FAILED,
                   "STARTTLS");
    assert_session(new_session(SMTP_PLAIN, "u"), replies, "EHLO me\r\n", SMTP_FAILED, "password");
    assert_session(new_session(SMTP_STARTTLS, ""), replies, "EHLO me\r\n", SMTP_FAILED, "STARTTLS");
}

static void unencrypted_data_after_starttls_is_rejected(void **state)
{
    (void)state;
    assert_session(new_session(SMTP_STARTTLS, "u"),
                   GREETING "250 STARTTLS\r\n|220 go\r\n250 AUTH PLAIN\r\n",
                   "EHLO me\r\nSTARTTLS\r\n", SMTP_FAILED, "unencrypted");
    assert_session(new_session(SMTP_TLS, ""), "HTTP/1.1 400\r\n", "", SMTP_FAILED, "not SMTP");
}

static void a_rejected_recipient_does_not_block_the_others(void **state)
{
    (void)state;
    struct smtp_session session = new_session(SMTP_PLAIN, "");
    const char *deferring =
        GREETING "250 x\r\n|250 ok\r\n|250 ok\r\n|451 later\r\n|354 go\r\n|250 ok\r\n";
    const char *recipients = "EHLO me\r\nMAIL FROM:<a@x>\r\nRCPT TO:<b@x>\r\nRCPT TO:<c@x>\r\n";
    assert_session(session,
                   GREETING "250 x\r\n|250 ok\r\n|550 no\r\n|250 ok\r\n|354 go\r\n|250 ok\r\n",
                   "EHLO me\r\n" ENVELOPE, SMTP_ACCEPTED, "recipient number 1 with code 550");
    assert_session(session, GREETING "250 x\r\n|250 ok\r\n|550 no\r\n|550 no\r\n", recipients,
                   SMTP_FAILED, "code 550");
    assert_session(session, deferring, recipients, SMTP_FAILED, "code 451");
    session.mail.skips_deferred = true;
    assert_session(session, deferring, "EHLO me\r\n" ENVELOPE, SMTP_ACCEPTED, "code 451");
}

static void no_input_adds_a_header_or_ends_the_message(void **state)
{
    (void)state;
    struct buf text;
    buf_init(&text, 1024);
    CHECK_OK(mail_message_write(&(struct mail_message){.from = BYTES_LITERAL("a@x"),
                                                       .to = BYTES_LITERAL("b@x, c@x"),
                                                       .subject = BYTES_LITERAL("a\r\nBcc: d@x"),
                                                       .text = BYTES_LITERAL("\xc3\xa9 \n.\r\n")},
                                &text));
    CHECK_OK(buf_append(&text, bytes_of("", 1)));
    const char *message = (const char *)text.data;
    assert_non_null(strstr(message, "To: b@x,\r\n c@x\r\nSubject: =?utf-8?B?YT8/QmNjOiBkQHg=?=\r\n"
                                    "Date: Thu, 01 Jan 1970 00:00:00 +0000\r\n"));
    assert_string_equal(strstr(message, "\r\n\r\n"), "\r\n\r\n=C3=A9=20\r\n=2E=0D\r\n\r\n");
    buf_done(&text);

    static const char *const INVALID[] = {"", "a", "@x", "a@", "a@x>", "a b@x", "a@x\r\n", "a@x@y"};
    for (size_t i = 0; i < COUNT_OF(INVALID); i++) {
        assert_false(mail_address_is_valid(bytes_of_str(INVALID[i])));
    }
    assert_true(mail_address_is_valid(BYTES_LITERAL("On.call+1@mail-1.example")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(credentials_follow_starttls_and_use_the_second_list_of_mechanisms),
        cmocka_unit_test(a_password_is_sent_without_tls_only_to_this_machine),
        cmocka_unit_test(unencrypted_data_after_starttls_is_rejected),
        cmocka_unit_test(a_rejected_recipient_does_not_block_the_others),
        cmocka_unit_test(no_input_adds_a_header_or_ends_the_message),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
