/* Implements the payloads of Alertmanager and of the chat services. See notification.h.
 *
 * Sources: Alertmanager's webhook payload (version 4) and its API v2; the incoming webhooks of
 * Slack and Discord; the custom bots of DingTalk, Feishu and WeCom. */
#include "alert_rules/notification.h"

#include "clk/clk_now.h"
#include "json_in/json_in.h"
#include "text/text.h"
#include "url_fetch/url_fetch.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>

#define NO_LABEL bytes_of(NULL, 0)

enum {
    CHAT_TEXT_MAX = 2000, /* Discord accepts 2000 characters, and WeCom 2048 bytes */
    CHAT_QUOTE_MAX = 700, /* maximum bytes of an alert's labels, and of its summary, in that text */
    CHAT_ENDING_MAX = 32, /* bytes reserved for the line that counts the omitted alerts */
    LINK_MAX = 256,
    RESENDS_BEFORE_EXPIRY = 4, /* as in Prometheus */
    /* Alertmanager keeps an alert firing if the end is in the future of its own clock, which may be
     * slightly behind. */
    RESOLVED_EARLY_MS = 1000,
    RESPONSE_DEPTH_MAX = 8
};

/* ---- chat text ------------------------------------------------------------------------------- */

/* Appends untrusted text as inline code, because chat services act on @all and on links elsewhere.
 * Some act on tags such as <!channel> even there, so no tag may begin. */
static void append_inline_code(struct writer *to, struct bytes text)
{
    text = text_truncate(text, CHAT_QUOTE_MAX);
    write_raw(to, BYTES_LITERAL(" `"));
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t byte = text.data[i];
        const bool opens_tag = byte == '<' && (i + 1 == text.len || text.data[i + 1] > ' ');
        write_u8(to, byte == '`' || opens_tag ? '?' : byte < ' ' ? ' ' : byte);
    }
    write_u8(to, '`');
}

/* Appends the cause, the consequences and the next step of a problem, as far as they fit. */
static void append_problem_details(struct bytes annotations, struct buf *text)
{
    static const char *const DETAILS[][2] = {
        {"description", "Cause"}, {"next_step", "Next step"}, {"consequences", "Consequences"}};
    for (size_t i = 0; i < COUNT_OF(DETAILS); i++) {
        const struct bytes detail = labels_get(annotations, bytes_of_str(DETAILS[i][0]));
        const size_t before = text->len;
        struct writer to = writer_of(text);
        to.err = buf_printf(text, "\n  %s:", DETAILS[i][1]);
        append_inline_code(&to, detail);
        if (detail.len == 0 || to.err != ERR_OK || text->len > CHAT_TEXT_MAX - CHAT_ENDING_MAX) {
            text->len = before;
        }
    }
}

/* Appends one line about an alert. Returns false, and appends nothing, if the line does not fit. */
static bool append_alert_chat_line(const struct alert *alert, const struct rule *rule,
                                   struct buf *text)
{
    const size_t before = text->len;
    const struct bytes annotations = buf_bytes(&alert->annotations);
    struct bytes summary = labels_get(annotations, BYTES_LITERAL("summary"));
    summary = summary.len > 0 ? summary : labels_get(annotations, BYTES_LITERAL("description"));
    char number[METRIC_EVAL_NUMBER_MAX];
    struct writer to = writer_of(text);
    to.err =
        buf_printf(text, "%s%s: %s is %.*s", before > 0 ? "\n" : "", ALERT_STATES[alert->state],
                   rule->name, BYTES_PRINT(metric_eval_format_number(alert->value, number)));
    struct buf labels;
    buf_init(&labels, SETTING_LARGE_MAX);
    if (alert->series.len > 0 && labels_print(buf_bytes(&alert->series), &labels) == ERR_OK) {
        append_inline_code(&to, buf_bytes(&labels));
    }
    if (summary.len > 0) {
        append_inline_code(&to, summary);
    }
    buf_done(&labels);
    const bool fits = to.err == ERR_OK && text->len <= CHAT_TEXT_MAX - CHAT_ENDING_MAX;
    text->len = fits ? text->len : before;
    /* Only the first alert has details, so that they do not displace the other alerts. */
    if (fits && before == 0 && rule->source == RULE_SOURCE_PROBLEMS &&
        alert->state == ALERT_FIRING) {
        append_problem_details(annotations, text);
    }
    return fits;
}

/* Writes the chat text as a JSON field. Changed alerts come first, so that they are not omitted. */
static void write_chat_text(const struct notification *n, const char *key, struct json_out *out)
{
    size_t omitted = n->alerts->overflow;
    struct buf text;
    buf_init(&text, CHAT_TEXT_MAX);
    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i < n->alerts->count; i++) {
            const struct alert *alert = &n->alerts->at[i];
            if (alert_is_in_notification(alert) &&
                (alert->state != alert->notified) == (pass == 0)) {
                omitted += append_alert_chat_line(alert, n->rule, &text) ? 0 : 1;
            }
        }
    }
    if (omitted > 0) {
        CHECK_OK(buf_printf(&text, "\nand %zu more", omitted));
    }
    json_out_field_bytes(out, key, buf_bytes(&text));
    buf_done(&text);
}

/* ---- Alertmanager's formats ------------------------------------------------------------------ */

/* Returns Alertmanager's fingerprint: FNV-1a over the names and values, each followed by 0xff. */
static uint64_t alert_fingerprint(struct bytes labels)
{
    uint64_t hash = UINT64_C(14695981039346656037);
    struct label label;
    while (labels_next(&labels, &label)) {
        const struct bytes parts[] = {label.name, label.value};
        for (size_t part = 0; part < COUNT_OF(parts); part++) {
            for (size_t i = 0; i <= parts[part].len; i++) {
                hash ^= i < parts[part].len ? parts[part].data[i] : 0xff;
                hash *= UINT64_C(1099511628211);
            }
        }
    }
    return hash;
}

/* Writes an annotation that every alert has, unless the rule defines one with that name. */
static void write_default_annotation(const struct alert *alert, const char *name,
                                     struct bytes value, struct json_out *out)
{
    if (labels_get(buf_bytes(&alert->annotations), bytes_of_str(name)).len == 0) {
        json_out_field_bytes(out, name, value);
    }
}

static void write_notified_alert(const struct notification *n, const struct alert *alert,
                                 struct json_out *out)
{
    const bool is_webhook = n->receiver->format == RECEIVER_WEBHOOK;
    char number[METRIC_EVAL_NUMBER_MAX];
    char text[LINK_MAX];
    json_out_object(out);
    json_out_field_object(out, "labels");
    alerts_write_label_set(out, buf_bytes(&alert->labels), NO_LABEL);
    json_out_object_end(out);
    json_out_field_object(out, "annotations");
    alerts_write_label_set(out, buf_bytes(&alert->annotations), NO_LABEL);
    write_default_annotation(alert, "query", n->rule->query, out);
    write_default_annotation(alert, "value", metric_eval_format_number(alert->value, number), out);
    json_out_object_end(out);
    alerts_write_time(out, "startsAt", alert->since_ms);
    if (alert->state == ALERT_RESOLVED) {
        const clk_ms early_ms = is_webhook ? 0 : RESOLVED_EARLY_MS;
        alerts_write_time(out, "endsAt",
                          max_u64(alert->until_ms, alert->since_ms + early_ms) - early_ms);
    } else if (is_webhook) {
        json_out_field_str(out, "endsAt", "0001-01-01T00:00:00Z");
    } else {
        const uint64_t interval_ms = max_u64(n->rule->every_ms, NOTIFICATION_RESEND_MS);
        alerts_write_time(out, "endsAt", n->now_ms + RESENDS_BEFORE_EXPIRY * interval_ms);
    }
    (void)snprintf(text, sizeof(text), "http://%s/ui/alerts?tab=rules&q=%s", n->console,
                   n->rule->name);
    json_out_field_str(out, "generatorURL", text);
    if (is_webhook) {
        json_out_field_str(out, "status", ALERT_STATES[alert->state]);
        text_hex64(alert_fingerprint(buf_bytes(&alert->labels)), text);
        json_out_field_str(out, "fingerprint", text);
    }
    json_out_object_end(out);
}

static void write_notified_alerts(const struct notification *n, struct json_out *out)
{
    json_out_array(out);
    for (size_t i = 0; i < n->alerts->count; i++) {
        if (alert_is_in_notification(&n->alerts->at[i])) {
            write_notified_alert(n, &n->alerts->at[i], out);
        }
    }
    json_out_array_end(out);
}

/* Writes the pairs that all `sets` have in common as the JSON field `key`. */
static void write_common_labels(const char *key, const struct bytes *sets, size_t count,
                                struct json_out *out)
{
    struct label pair;
    json_out_field_object(out, key);
    for (struct bytes rest = sets[0]; labels_next(&rest, &pair);) {
        size_t equal = 1;
        while (equal < count && bytes_eq(labels_get(sets[equal], pair.name), pair.value)) {
            equal++;
        }
        if (equal == count) {
            json_out_key_bytes(out, pair.name);
            json_out_bytes(out, pair.value);
        }
    }
    json_out_object_end(out);
}

static void write_webhook_fields(const struct notification *n, struct json_out *out)
{
    struct bytes labels[ALERTS_MAX] = {{NULL, 0}};
    struct bytes annotations[ALERTS_MAX] = {{NULL, 0}};
    size_t count = 0;
    bool is_firing = false;
    for (size_t i = 0; i < n->alerts->count; i++) {
        const struct alert *alert = &n->alerts->at[i];
        if (alert_is_in_notification(alert)) {
            labels[count] = buf_bytes(&alert->labels);
            annotations[count++] = buf_bytes(&alert->annotations);
            is_firing = is_firing || alert->state == ALERT_FIRING;
        }
    }
    char link[LINK_MAX];
    (void)snprintf(link, sizeof(link), "http://%s/ui/alerts", n->console);
    json_out_field_str(out, "version", "4");
    json_out_field_str(out, "groupKey", n->rule->name);
    json_out_field_str(out, "status", is_firing ? "firing" : "resolved");
    json_out_field_u64(out, "truncatedAlerts", n->alerts->overflow);
    json_out_field_bytes(out, "receiver", n->receiver->name);
    json_out_field_object(out, "groupLabels");
    json_out_field_bytes(out, "alertname", rule_alertname(n->rule));
    json_out_object_end(out);
    write_common_labels("commonLabels", labels, count, out);
    write_common_labels("commonAnnotations", annotations, count, out);
    json_out_field_str(out, "externalURL", link);
    json_out_key(out, "alerts");
    write_notified_alerts(n, out);
    write_chat_text(n, "text", out);
}

/* ---- chat services --------------------------------------------------------------------------- */

/* Signs a request that has a signing secret. Both services use HMAC-SHA256 and the text
 * "TIMESTAMP\nSECRET". DingTalk signs that text with the secret, and expects the result in the URL.
 * Feishu uses the text as the key for an empty message, and expects the result in the body. */
static void sign_notification(const struct notification *n, struct buf *url, struct json_out *out)
{
    const struct bytes secret = n->receiver->secret;
    const bool is_feishu = n->receiver->format == RECEIVER_FEISHU;
    const uint64_t wall_ms = clk_shift(n->now_ms, clk_cluster_offset_ms());
    char digits[TEXT_U64_MAX];
    const struct bytes stamp = text_u64(is_feishu ? wall_ms / 1000 : wall_ms, digits);
    uint8_t mac[EVP_MAX_MD_SIZE];
    unsigned mac_len = 0;
    struct buf text;
    buf_init(&text, 2 * RECEIVER_SECRET_MAX);
    CHECK_OK(buf_printf(&text, "%.*s\n%.*s", BYTES_PRINT(stamp), BYTES_PRINT(secret)));
    const struct bytes key = is_feishu ? buf_bytes(&text) : secret;
    (void)HMAC(EVP_sha256(), key.data, (int)key.len, text.data, is_feishu ? 0 : text.len, mac,
               &mac_len);
    buf_clear(&text);
    CHECK_OK(text_base64_encode(bytes_of(mac, mac_len), &text));
    if (is_feishu) {
        json_out_field_bytes(out, "timestamp", stamp);
        json_out_field_bytes(out, "sign", buf_bytes(&text));
    } else {
        const char separator = bytes_find(buf_bytes(url), '?') < url->len ? '&' : '?';
        CHECK_OK(buf_printf(url, "%ctimestamp=%.*s&sign=", separator, BYTES_PRINT(stamp)));
        CHECK_OK(text_percent_encode(buf_bytes(&text), "", url));
    }
    buf_done(&text);
}

static void write_chat_fields(const struct notification *n, struct json_out *out)
{
    const enum receiver_format format = n->receiver->format;
    if (format == RECEIVER_SLACK) {
        write_chat_text(n, "text", out);
    } else if (format == RECEIVER_DISCORD) {
        write_chat_text(n, "content", out);
        json_out_field_raw(out, "allowed_mentions", BYTES_LITERAL("{\"parse\":[]}"));
    } else {
        const bool is_feishu = format == RECEIVER_FEISHU;
        json_out_field_str(out, is_feishu ? "msg_type" : "msgtype", "text");
        json_out_field_object(out, is_feishu ? "content" : "text");
        write_chat_text(n, is_feishu ? "text" : "content", out);
        json_out_object_end(out);
    }
}

/* ---- requests and responses ------------------------------------------------------------------ */

enum err notification_build_request(const struct notification *n,
                                    struct notification_request *ret_request, struct err_note *note)
{
    struct json_out out;
    buf_init(&ret_request->url, 2 * URL_FETCH_URL_MAX);
    buf_init(&ret_request->body, URL_FETCH_REQUEST_MAX - 4 * URL_FETCH_URL_MAX);
    CHECK_OK(buf_append(&ret_request->url, n->receiver->url));
    json_out_init(&out, &ret_request->body, false);
    if (n->receiver->format == RECEIVER_ALERTMANAGER) {
        write_notified_alerts(n, &out);
    } else {
        json_out_object(&out);
        if (n->receiver->secret.len > 0) {
            sign_notification(n, &ret_request->url, &out);
        }
        (n->receiver->format == RECEIVER_WEBHOOK ? write_webhook_fields : write_chat_fields)(n,
                                                                                             &out);
        json_out_object_end(&out);
    }
    return out.err == ERR_OK
               ? ERR_OK
               : err_note_set(note, ERR_TOO_LARGE, "the alert labels are too long to send");
}

enum err notification_build_always_firing(const struct notification *n,
                                          struct notification_request *ret_request,
                                          struct err_note *note)
{
    const struct metric_eval_point point = {.value = 1};
    struct metric_eval_series series = {bytes_of(NULL, 0), &point, 1};
    struct rule rule = *n->rule;
    rule.for_ms = 0;
    struct alert_set alerts = {0};
    (void)alerts_apply_evaluation(
        &alerts, &(struct metric_eval_result){.series = &series, .count = 1}, &rule, n->now_ms);
    const enum err err = notification_build_request(
        &(struct notification){n->receiver, &rule, &alerts, n->console, n->now_ms}, ret_request,
        note);
    alert_set_free(&alerts);
    return err;
}

enum err notification_build_test_request(const struct receiver *receiver, const char *console,
                                         clk_ms now_ms, struct notification_request *ret_request,
                                         struct err_note *note)
{
    struct label summary = {BYTES_LITERAL("summary"),
                            BYTES_LITERAL("This is a test notification from Flotilla.")};
    struct buf annotations;
    buf_init(&annotations, RULE_PAIRS_BYTES_MAX);
    CHECK_OK(labels_encode(&summary, 1, &annotations));
    const struct rule rule = {.name = "flotilla-test",
                              .query = BYTES_LITERAL("vector(1)"),
                              .annotations = buf_bytes(&annotations)};
    const enum err err = notification_build_always_firing(
        &(struct notification){receiver, &rule, NULL, console, now_ms}, ret_request, note);
    buf_done(&annotations);
    return err;
}

void notification_request_free(struct notification_request *request)
{
    buf_done(&request->url);
    buf_done(&request->body);
}

enum err notification_check_response(enum receiver_format format, struct bytes body,
                                     struct err_note *note)
{
    if (format < RECEIVER_SLACK || format == RECEIVER_DISCORD) {
        return ERR_OK;
    }
    json_t *root = NULL;
    (void)err_ignore(json_in_parse(body, RESPONSE_DEPTH_MAX, &root, NULL), ERR_BAD_INPUT);
    const json_t *code = json_object_get(root, format == RECEIVER_FEISHU ? "code" : "errcode");
    /* Feishu's older responses have only this field. */
    code = code != NULL ? code : json_object_get(root, "StatusCode");
    const bool is_understood =
        format == RECEIVER_SLACK
            ? bytes_eq_str(text_trim(body), "ok") || json_is_true(json_object_get(root, "ok"))
            : json_is_integer(code);
    const long long number = json_integer_value(code);
    json_decref(root);
    if (!is_understood) {
        return err_note_set(note, ERR_DENIED, "the response does not confirm a %s message",
                            RECEIVER_FORMATS[format]);
    }
    return number == 0 ? ERR_OK
                       : err_note_set(note, ERR_DENIED, "%s rejected the message with code %lld",
                                      RECEIVER_FORMATS[format], number);
}
