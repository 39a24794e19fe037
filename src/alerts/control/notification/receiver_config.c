/* Validates and encodes receivers. See receiver_config.h. */
#include "notification/receiver_config.h"

#include "notification/receiver_matcher.h"
#include "receiver_secrets/receiver_secrets.h"
#include "setting/setting.h"
#include "smtp/mail_message.h"
#include "smtp/smtp.h"
#include "text/text.h"
#include "text/url.h"
#include "url_fetch/url_fetch.h"

#include <assert.h>

#define REPEAT_MAX_MS (UINT64_C(366) * 86400000)

enum {
    RECEIVER_VERSION_THIRD = 3,
    RECEIVER_VERSION_FOURTH = 4,
    RECEIVER_BOXES_MAX = 2 * RECEIVER_CREDENTIALS_MAX + SECRET_BOX_OVERHEAD,
    REPEAT_MIN_MS = 1000
};

static_assert(URL_FETCH_URL_MAX + 2 * RECEIVER_PASSWORD_MAX + 3 * sizeof(uint64_t) <=
                  RECEIVER_CREDENTIALS_MAX,
              "the credentials fit with their lengths");
static_assert((int)RECEIVER_PASSWORD_MAX <= (int)SMTP_CREDENTIAL_MAX, "SMTP can send a password");

/* The services' limits are in the comments. The rates of the chat services leave a margin for test
 * notifications and for a change of the sender. */
/* clang-format off */
const struct receiver_service RECEIVER_SERVICES[RECEIVER_FORMAT_COUNT] = {
    [RECEIVER_WEBHOOK]      = {"webhook",      {1, 0},     4, 500, false},
    [RECEIVER_ALERTMANAGER] = {"alertmanager", {1, 0},     4, 500, false},
    [RECEIVER_SLACK]        = {"slack",        {1, 1200},  1, 10,  true},  /* 1 a second */
    [RECEIVER_DISCORD]      = {"discord",      {3, 2500},  1, 10,  true},  /* 5 in 2 s, 30 a minute */
    [RECEIVER_DINGTALK]     = {"dingtalk",     {3, 5000},  1, 10,  true},  /* 20 a minute */
    [RECEIVER_FEISHU]       = {"feishu",       {3, 1200},  1, 10,  true},  /* 5 a second, 100 a minute */
    [RECEIVER_WECOM]        = {"wecom",        {3, 5000},  1, 10,  true},  /* 20 a minute */
    [RECEIVER_EMAIL]        = {"email",        {5, 10000}, 1, 50,  true},
    [RECEIVER_PAGERDUTY]    = {"pagerduty",    {20, 610},  4, 1,   false}, /* 120 a minute */
};

/* clang-format on */

static bool path_ends_with(struct bytes path, struct bytes end)
{
    return path.len >= end.len && bytes_eq(bytes_from(path, path.len - end.len), end);
}

/* True for "/api/webhooks/NUMBER/TOKEN". With a further segment, Discord expects other formats. */
static bool is_discord_path(struct bytes path)
{
    const struct bytes prefix = BYTES_LITERAL("/api/webhooks/");
    if (!bytes_has_prefix(path, prefix)) {
        return false;
    }
    const struct bytes rest = bytes_from(path, prefix.len);
    const size_t slash = bytes_find(rest, '/');
    uint64_t id = 0;
    return slash < rest.len && text_parse_u64(bytes_of(rest.data, slash), &id) == ERR_OK &&
           bytes_find(bytes_from(rest, slash + 1), '/') == rest.len - slash - 1;
}

enum receiver_format receiver_format_of_url(struct bytes url)
{
    struct text_url parts = {0};
    (void)text_url_split(url, &parts);
    const struct bytes path = bytes_of(parts.path.data, bytes_find(parts.path, '?'));
    if (path_ends_with(path, BYTES_LITERAL("/api/v2/alerts"))) {
        return RECEIVER_ALERTMANAGER;
    }
    if (bytes_eq_str(parts.authority, "hooks.slack.com") &&
        bytes_has_prefix(path, BYTES_LITERAL("/services/"))) {
        return RECEIVER_SLACK;
    }
    if (bytes_has_prefix(path, BYTES_LITERAL("/open-apis/bot/v2/hook/"))) {
        return RECEIVER_FEISHU;
    }
    return is_discord_path(path)                         ? RECEIVER_DISCORD
           : bytes_eq_str(path, "/robot/send")           ? RECEIVER_DINGTALK
           : bytes_eq_str(path, "/cgi-bin/webhook/send") ? RECEIVER_WECOM
                                                         : RECEIVER_WEBHOOK;
}

static enum err read_receiver_format(struct bytes name, enum receiver_format *ret_format,
                                     struct err_note *note)
{
    for (enum receiver_format i = 0; i < RECEIVER_FORMAT_COUNT; i++) {
        if (bytes_eq_str(name, RECEIVER_SERVICES[i].name)) {
            *ret_format = i;
            return ERR_OK;
        }
    }
    return err_note_set(note, ERR_BAD_INPUT,
                        "the format must be webhook, alertmanager, slack, discord, dingtalk, "
                        "feishu, wecom, email or pagerduty");
}

static enum err check_url(enum receiver_format format, struct bytes url, struct err_note *note)
{
    if (format == RECEIVER_EMAIL) {
        return url_fetch_is_valid_mail_url(url)
                   ? ERR_OK
                   : err_note_set(note, ERR_BAD_INPUT,
                                  "the URL of an email receiver must be smtp://HOST:PORT, "
                                  "smtps://HOST:PORT or smtp+insecure://HOST:PORT, without "
                                  "credentials");
    }
    return url_fetch_is_valid_url(url)
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT,
                              "the URL must be an http or https URL without credentials, of at "
                              "most %d bytes",
                              URL_FETCH_URL_MAX);
}

static enum err check_credentials(enum receiver_format format,
                                  const struct receiver_destination *given, struct err_note *note)
{
    const bool signs = format == RECEIVER_DINGTALK || format == RECEIVER_FEISHU;
    if (given->signing_secret.len > (signs ? RECEIVER_SECRET_MAX : 0)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "only the formats dingtalk and feishu have a signing secret, of at "
                            "most %d bytes",
                            RECEIVER_SECRET_MAX);
    }
    if ((given->routing_key.len > 0) != (format == RECEIVER_PAGERDUTY) ||
        given->routing_key.len > RECEIVER_SECRET_MAX) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the format pagerduty, and no other, requires a routing key of at most "
                            "%d bytes",
                            RECEIVER_SECRET_MAX);
    }
    if (max_u64(given->username.len, given->password.len) >
        (format == RECEIVER_EMAIL ? RECEIVER_PASSWORD_MAX : 0)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "only the format email has a user name and a password, of at most %d "
                            "bytes each",
                            RECEIVER_PASSWORD_MAX);
    }
    if ((given->username.len > 0) != (given->password.len > 0)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "give both a user name and a password, or neither");
    }
    struct smtp_url url;
    if (given->password.len > 0 && smtp_url_split(given->url, &url) && url.security == SMTP_PLAIN &&
        !text_is_this_machine(text_host_of(url.authority))) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "a password is not sent to another machine without TLS: use smtp:// or "
                            "smtps://");
    }
    return ERR_OK;
}

static struct bytes secret_of_format(enum receiver_format format,
                                     const struct receiver_destination *given)
{
    return format == RECEIVER_EMAIL       ? given->password
           : format == RECEIVER_PAGERDUTY ? given->routing_key
                                          : given->signing_secret;
}

enum err receiver_set_destination(struct receiver *receiver,
                                  const struct receiver_destination *given, struct err_note *note)
{
    const bool is_pagerduty =
        given->routing_key.len > 0 ||
        path_ends_with(given->url, BYTES_LITERAL(".pagerduty.com/v2/enqueue"));
    enum receiver_format format = bytes_has_prefix(given->url, BYTES_LITERAL("smtp"))
                                      ? RECEIVER_EMAIL
                                  : is_pagerduty ? RECEIVER_PAGERDUTY
                                                 : receiver_format_of_url(given->url);
    if (given->format.len > 0) {
        TRY(read_receiver_format(given->format, &format, note));
    }
    const struct bytes url = format == RECEIVER_PAGERDUTY && given->url.len == 0
                                 ? BYTES_LITERAL(RECEIVER_PAGERDUTY_URL)
                                 : given->url;
    TRY(check_url(format, url, note));
    TRY(check_credentials(format, given, note));
    receiver->format = format;
    receiver->url = url;
    receiver->username = given->username;
    receiver->secret = secret_of_format(format, given);
    receiver->has_references = false;
    return ERR_OK;
}

bool receiver_destination_has_references(const struct receiver_destination *given)
{
    return secret_text_needs_expansion(given->url) ||
           secret_text_needs_expansion(given->signing_secret) ||
           secret_text_needs_expansion(given->routing_key) ||
           secret_text_needs_expansion(given->username) ||
           secret_text_needs_expansion(given->password);
}

static enum err set_expanded_destination(struct receiver *receiver,
                                         struct receiver_destination given,
                                         secret_text_open_fn *open, void *context,
                                         struct buf *ret_values, struct err_note *note)
{
    struct bytes *texts[] = {&given.url, &given.signing_secret, &given.routing_key, &given.username,
                             &given.password};
    buf_init(ret_values, RECEIVER_CREDENTIALS_MAX);
    CHECK_OK(buf_reserve(ret_values, RECEIVER_CREDENTIALS_MAX)); /* the values must not move */
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        const size_t begin = ret_values->len;
        TRY(secret_text_expand(*texts[i], open, context, ret_values, note));
        *texts[i] = bytes_from(buf_bytes(ret_values), begin);
    }
    return receiver_set_destination(receiver, &given, note);
}

enum err receiver_set_destination_with_secrets(struct receiver *receiver,
                                               const struct receiver_destination *given,
                                               secret_text_open_fn *open, void *context,
                                               struct err_note *note)
{
    struct buf values;
    struct receiver expanded = {0};
    const enum err err = set_expanded_destination(&expanded, *given, open, context, &values, note);
    secret_box_wipe_plaintext(&values);
    TRY(err);
    const struct bytes secret = secret_of_format(expanded.format, given);
    if (given->url.len > URL_FETCH_URL_MAX ||
        max_u64(secret.len, given->username.len) > RECEIVER_PASSWORD_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the URL or a credential is too long");
    }
    receiver->format = expanded.format;
    receiver->url = given->url.len > 0 ? given->url : BYTES_LITERAL(RECEIVER_PAGERDUTY_URL);
    receiver->username = given->username;
    receiver->secret = secret;
    receiver->has_references = true;
    return ERR_OK;
}

enum err receiver_expand_secrets(struct receiver *receiver, secret_text_open_fn *open,
                                 void *context, struct buf *ret_values, struct err_note *note)
{
    struct receiver_destination given = {.url = receiver->url,
                                         .format =
                                             bytes_of_str(RECEIVER_SERVICES[receiver->format].name),
                                         .username = receiver->username};
    *(receiver->format == RECEIVER_EMAIL       ? &given.password
      : receiver->format == RECEIVER_PAGERDUTY ? &given.routing_key
                                               : &given.signing_secret) = receiver->secret;
    return set_expanded_destination(receiver, given, open, context, ret_values, note);
}

static enum err check_address(const char *field, struct bytes address, struct err_note *note)
{
    return mail_address_is_valid(address)
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT,
                              "\"%s\" must be an address such as ops@example.com, not \"%.*s\"",
                              field, BYTES_PRINT(text_truncate(address, 100)));
}

static enum err check_addresses(const struct receiver *receiver, struct err_note *note)
{
    if (receiver->format != RECEIVER_EMAIL) {
        return receiver->from.len + receiver->to.len == 0
                   ? ERR_OK
                   : err_note_set(note, ERR_BAD_INPUT,
                                  "only the format email has \"from\" and \"to\"");
    }
    TRY(check_address("from", receiver->from, note));
    struct bytes rest = receiver->to.len > 0 ? receiver->to : BYTES_LITERAL("");
    struct bytes address = {0};
    size_t count = 0;
    for (; text_next_item(&rest, &address); count++) {
        TRY(check_address("to", address, note));
    }
    return count <= RECEIVER_RECIPIENTS_MAX && receiver->to.len <= SETTING_LARGE_MAX / 2
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT,
                              "a receiver can have %d recipients: use a mailing list",
                              RECEIVER_RECIPIENTS_MAX);
}

enum err receiver_check_options(const struct receiver *receiver, struct err_note *note)
{
    TRY(check_addresses(receiver, note));
    if (receiver->repeat_ms > REPEAT_MAX_MS ||
        (receiver->repeat_ms > 0 && receiver->repeat_ms < REPEAT_MIN_MS)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the repeat interval must be from 1s to 366d, or 0 for no repetitions");
    }
    if (receiver->format == RECEIVER_ALERTMANAGER &&
        receiver->repeat_ms != RECEIVER_REPEAT_DEFAULT_MS) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the format alertmanager has no repeat interval: set repeat_interval "
                            "in Alertmanager");
    }
    if (receiver->matchers.len > RECEIVER_MATCHERS_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the matchers must not exceed %d bytes",
                            RECEIVER_MATCHERS_MAX);
    }
    struct receiver_matcher *matcher = NULL;
    const enum err err = receiver->matchers.len > 0
                             ? receiver_matcher_new(receiver->matchers, &matcher, note)
                             : ERR_OK;
    receiver_matcher_free(matcher);
    return err == ERR_OK ? ERR_OK : err_note_wrap(note, ERR_BAD_INPUT, "matchers");
}

bool receiver_needs_fourth_level(const struct receiver *receiver)
{
    return receiver->format >= RECEIVER_EMAIL || receiver->matchers.len > 0 ||
           receiver->repeat_ms != RECEIVER_REPEAT_DEFAULT_MS;
}

/* The version separates these boxes from those of certificates (0) and service secrets (from 1). */
static struct secret_box_path_and_version receiver_secret_box_name(const struct receiver *receiver)
{
    return (struct secret_box_path_and_version){receiver->name, UINT32_MAX};
}

static void write_secret_list(const struct receiver *receiver, struct writer *writer)
{
    struct bytes texts[] = {receiver->url, receiver->secret, receiver->username};
    struct buf list;
    buf_init(&list, 2 * RECEIVER_CREDENTIALS_MAX);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        for (struct bytes path; secret_text_next_path(&texts[i], &path);) {
            CHECK_OK(buf_printf(&list, "${secret:%.*s}", BYTES_PRINT(path)));
        }
    }
    write_blob(writer, buf_bytes(&list));
    buf_done(&list);
}

/* Returns what may be shown of the URL. */
static struct bytes host_to_show(const struct receiver *receiver)
{
    const struct bytes url = receiver->url;
    if (receiver->has_references && secret_text_is_reference(url)) {
        return url;
    }
    struct text_url web = {0};
    struct smtp_url mail = {0};
    (void)text_url_split(url, &web);
    return smtp_url_split(url, &mail) ? mail.authority : web.authority;
}

void receiver_encode(const struct receiver *receiver, const struct secret_box_keys *keys,
                     struct buf *ret_value)
{
    const bool encrypts = keys->encrypting > 0;
    const bool is_fourth = receiver->has_references || receiver_needs_fourth_level(receiver);
    struct buf plain;
    struct buf boxes;
    buf_init(&plain, RECEIVER_CREDENTIALS_MAX);
    buf_init(&boxes, RECEIVER_BOXES_MAX);
    buf_init(ret_value, SETTING_LARGE_MAX);
    CHECK_OK(buf_reserve(&plain, RECEIVER_CREDENTIALS_MAX)); /* growing would leave copies */
    struct writer writer = writer_of(&plain);
    write_blob(&writer, receiver->url);
    write_blob(&writer, receiver->secret);
    if (receiver->format == RECEIVER_EMAIL) {
        write_blob(&writer, receiver->username);
    }
    CHECK(writer.err == ERR_OK);
    if (encrypts) {
        CHECK_OK(secret_box_encrypt(keys, receiver_secret_box_name(receiver), buf_bytes(&plain),
                                    &boxes));
    }
    writer = writer_of(ret_value);
    if (receiver->has_references) {
        write_u8(&writer, RECEIVER_VERSION_FIFTH);
        write_secret_list(receiver, &writer);
    } else {
        write_u8(&writer, is_fourth ? RECEIVER_VERSION_FOURTH : RECEIVER_VERSION_THIRD);
    }
    write_u8(&writer, (uint8_t)receiver->format);
    write_blob(&writer, host_to_show(receiver));
    write_u8(&writer, receiver->secret.len > 0 && receiver->format < RECEIVER_EMAIL);
    write_u8(&writer, encrypts);
    write_blob(&writer, buf_bytes(encrypts ? &boxes : &plain));
    if (is_fourth) {
        write_blob(&writer, receiver->matchers);
        write_varint(&writer, receiver->repeat_ms);
        write_blob(&writer, receiver->from);
        write_blob(&writer, receiver->to);
    }
    CHECK(writer.err == ERR_OK);
    secret_box_wipe_plaintext(&plain);
    buf_done(&boxes);
}

enum err receiver_decrypt(struct receiver *receiver, const struct secret_box_keys *keys,
                          struct buf *plain)
{
    if (receiver->url.len > 0) {
        return ERR_OK; /* the webhook of a rule */
    }
    if (receiver->is_encrypted) {
        TRY(secret_box_decrypt(keys, receiver_secret_box_name(receiver), receiver->credentials,
                               plain));
    }
    struct reader from =
        reader_of(receiver->is_encrypted ? buf_bytes(plain) : receiver->credentials);
    const struct bytes url = read_blob(&from, URL_FETCH_URL_MAX);
    const struct bytes secret = read_blob(&from, RECEIVER_PASSWORD_MAX);
    const struct bytes username = receiver->format == RECEIVER_EMAIL
                                      ? read_blob(&from, RECEIVER_PASSWORD_MAX)
                                      : bytes_of(NULL, 0);
    if (!reader_ok(&from) || url.len == 0) {
        return ERR_CORRUPT;
    }
    receiver->url = url;
    receiver->secret = secret;
    receiver->username = username;
    return ERR_OK;
}

bool receiver_decode(struct bytes name, struct bytes value, struct receiver *ret_receiver)
{
    struct reader from = reader_of(value);
    const uint8_t version = read_u8(&from);
    if (version == RECEIVER_VERSION_FIFTH) {
        (void)read_blob(&from, value.len);
    }
    const uint8_t format = read_u8(&from);
    struct receiver receiver = {.name = name,
                                .format = (enum receiver_format)format,
                                .repeat_ms = RECEIVER_REPEAT_DEFAULT_MS,
                                .has_references = version == RECEIVER_VERSION_FIFTH};
    receiver.host = read_blob(&from, URL_FETCH_URL_MAX);
    receiver.is_signed = read_u8(&from) != 0;
    receiver.is_encrypted = read_u8(&from) != 0;
    receiver.credentials = read_blob(&from, RECEIVER_BOXES_MAX);
    if (version >= RECEIVER_VERSION_FOURTH) {
        receiver.matchers = read_blob(&from, RECEIVER_MATCHERS_MAX);
        receiver.repeat_ms = min_u64(read_varint(&from), REPEAT_MAX_MS);
        receiver.from = read_blob(&from, SETTING_LARGE_MAX);
        receiver.to = read_blob(&from, SETTING_LARGE_MAX);
    }
    if (version < RECEIVER_VERSION_THIRD || version > RECEIVER_VERSION_FIFTH ||
        format >= RECEIVER_FORMAT_COUNT || !reader_ok(&from)) {
        return false;
    }
    *ret_receiver = receiver;
    return true;
}
