/* Validates, encodes and looks up receivers. See receiver.h. */
#include "alert_rules/receiver.h"

#include "text/text.h"
#include "text/url.h"
#include "url_fetch/url_fetch.h"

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

enum err receiver_put_encode(const struct receiver *receiver, struct bytes format, struct buf *to,
                             struct err_note *note)
{
    if (!url_fetch_takes(receiver->url)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the URL must be an http or https URL without credentials");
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
    struct buf value;
    buf_init(&value, SETTING_LARGE_MAX);
    struct writer writer = writer_of(&value);
    write_u8(&writer, ALERT_STORE_VERSION);
    write_u8(&writer, (uint8_t)chosen);
    write_blob(&writer, receiver->url);
    write_blob(&writer, receiver->secret);
    CHECK(writer.err == ERR_OK);
    const enum err err =
        alert_store_put_encode(ALERT_ITEM_RECEIVER, receiver->name, buf_bytes(&value), to, note);
    buf_done(&value);
    return err;
}

bool receiver_decode(struct bytes name, struct bytes value, struct receiver *ret_receiver)
{
    struct reader from = reader_of(value);
    const uint8_t version = read_u8(&from);
    const uint8_t format = read_u8(&from);
    const struct bytes url = read_blob(&from, URL_FETCH_URL_MAX);
    const struct bytes secret = read_blob(&from, RECEIVER_SECRET_MAX);
    if (version != ALERT_STORE_VERSION || format >= RECEIVER_FORMAT_COUNT || !reader_ok(&from)) {
        return false;
    }
    *ret_receiver = (struct receiver){name, (enum receiver_format)format, url, secret};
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
    return receiver_get(txn,
                        rule->receiver.len > 0 ? rule->receiver : BYTES_LITERAL(RECEIVER_DEFAULT),
                        ret_receiver);
}
