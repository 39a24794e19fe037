/* Validates, encodes and looks up receivers. See receiver.h. */
#include "alert_rules/receiver.h"

#include "text/text.h"
#include "text/url.h"
#include "url_fetch/url_fetch.h"

#include <assert.h>

enum {
    RECEIVER_BOXES_MAX = 2 * RECEIVER_CREDENTIALS_MAX + SECRET_BOX_OVERHEAD
};

static_assert(URL_FETCH_URL_MAX + RECEIVER_SECRET_MAX + 2 * sizeof(uint64_t) <=
                  RECEIVER_CREDENTIALS_MAX,
              "the credentials fit with their lengths");

const char *const RECEIVER_FORMATS[RECEIVER_FORMAT_COUNT] = {
    [RECEIVER_WEBHOOK] = "webhook",   [RECEIVER_ALERTMANAGER] = "alertmanager",
    [RECEIVER_SLACK] = "slack",       [RECEIVER_DISCORD] = "discord",
    [RECEIVER_DINGTALK] = "dingtalk", [RECEIVER_FEISHU] = "feishu",
    [RECEIVER_WECOM] = "wecom"};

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
        if (bytes_eq_str(name, RECEIVER_FORMATS[i])) {
            *ret_format = i;
            return ERR_OK;
        }
    }
    return err_note_set(note, ERR_BAD_INPUT,
                        "the format must be webhook, alertmanager, slack, discord, dingtalk, "
                        "feishu or wecom");
}

enum err receiver_validate(struct receiver *receiver, struct bytes format, struct err_note *note)
{
    if (!url_fetch_is_valid_url(receiver->url)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the URL must be an http or https URL without credentials, of at most "
                            "%d bytes",
                            URL_FETCH_URL_MAX);
    }
    enum receiver_format chosen = receiver_format_of_url(receiver->url);
    if (format.len > 0) {
        TRY(read_receiver_format(format, &chosen, note));
    }
    const bool signs = chosen == RECEIVER_DINGTALK || chosen == RECEIVER_FEISHU;
    if (receiver->secret.len > (signs ? RECEIVER_SECRET_MAX : 0)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "only the formats dingtalk and feishu have a signing secret, of at "
                            "most %d bytes",
                            RECEIVER_SECRET_MAX);
    }
    receiver->format = chosen;
    return ERR_OK;
}

/* The version separates these boxes from those of certificates (0) and service secrets (from 1). */
static struct secret_box_path_and_version receiver_secret_box_name(const struct receiver *receiver)
{
    return (struct secret_box_path_and_version){receiver->name, UINT32_MAX};
}

void receiver_encode(const struct receiver *receiver, const struct secret_box_keys *keys,
                     struct buf *ret_value)
{
    const bool encrypts = keys->encrypting > 0;
    struct text_url url = {0};
    struct buf plain;
    struct buf boxes;
    (void)text_url_split(receiver->url, &url);
    buf_init(&plain, RECEIVER_CREDENTIALS_MAX);
    buf_init(&boxes, RECEIVER_BOXES_MAX);
    buf_init(ret_value, SETTING_LARGE_MAX);
    CHECK_OK(buf_reserve(&plain, RECEIVER_CREDENTIALS_MAX)); /* growing would leave copies */
    struct writer writer = writer_of(&plain);
    write_blob(&writer, receiver->url);
    write_blob(&writer, receiver->secret);
    CHECK(writer.err == ERR_OK);
    if (encrypts) {
        CHECK_OK(secret_box_encrypt(keys, receiver_secret_box_name(receiver), buf_bytes(&plain),
                                    &boxes));
    }
    writer = writer_of(ret_value);
    write_u8(&writer, ALERT_STORE_VERSION);
    write_u8(&writer, (uint8_t)receiver->format);
    write_blob(&writer, url.authority);
    write_u8(&writer, receiver->secret.len > 0);
    write_u8(&writer, encrypts);
    write_blob(&writer, buf_bytes(encrypts ? &boxes : &plain));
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
    const struct bytes secret = read_blob(&from, RECEIVER_SECRET_MAX);
    if (!reader_ok(&from) || url.len == 0) {
        return ERR_CORRUPT;
    }
    receiver->url = url;
    receiver->secret = secret;
    return ERR_OK;
}

bool receiver_decode(struct bytes name, struct bytes value, struct receiver *ret_receiver)
{
    struct reader from = reader_of(value);
    const uint8_t version = read_u8(&from);
    const uint8_t format = read_u8(&from);
    struct receiver receiver = {.name = name, .format = (enum receiver_format)format};
    receiver.host = read_blob(&from, URL_FETCH_URL_MAX);
    receiver.is_signed = read_u8(&from) != 0;
    receiver.is_encrypted = read_u8(&from) != 0;
    receiver.credentials = read_blob(&from, RECEIVER_BOXES_MAX);
    if (version != ALERT_STORE_VERSION || format >= RECEIVER_FORMAT_COUNT || !reader_ok(&from)) {
        return false;
    }
    *ret_receiver = receiver;
    return true;
}

enum err receiver_get(struct table_txn *txn, struct bytes name, struct receiver *ret_receiver)
{
    struct bytes value;
    TRY(alert_store_get(txn, ALERT_ITEM_RECEIVER, name, &value));
    return receiver_decode(name, value, ret_receiver) ? ERR_OK : ERR_NOT_FOUND;
}

enum err receiver_of_rule(struct table_txn *txn, const struct rule *rule,
                          struct receiver *ret_receiver)
{
    if (rule->webhook.len > 0) {
        *ret_receiver = (struct receiver){.name = BYTES_LITERAL("webhook"),
                                          .format = receiver_format_of_url(rule->webhook),
                                          .url = rule->webhook};
        return ERR_OK;
    }
    return receiver_get(txn, receiver_name_of_rule(rule), ret_receiver);
}
