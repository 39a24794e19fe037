/* Parses a syslog message (RFC 5424 or RFC 3164) and converts it to a log line.
 *
 * Each parser that advances `text` either consumes what it recognizes from the text, or leaves the
 * text unchanged.
 *
 *   5424   <PRI>1 TIME HOST APP PROCID MSGID [ID NAME="VALUE" ...]... TEXT   ("-" means absent)
 *   3164   <PRI>Mmm dd hh:mm:ss HOST APP[PROCID]: TEXT                       (all are optional) */
#include "syslogmsg/syslogmsg.h"

#include "text/text.h"

#define SYSLOG_SECOND INT64_C(1000000000)
/* A timestamp this close to the arrival time is on time. A later timestamp is not trusted. */
#define SYSLOG_MARGIN (10 * SYSLOG_SECOND)

enum {
    PRIORITY_MAX = 191,
    SYSLOG_WORD_MAX = 255,
    SYSLOG_TAG_MAX = 48,
    SYSLOG_DAY_S = 86400,
    SYSLOG_YEAR_S = 365 * SYSLOG_DAY_S,
    SYSLOG_STAMP_MAX = 64,
    ZONE_STEP_S = 900, /* every time zone offset is a multiple of this many seconds */
    /* maximum bytes of structured data names and values; larger data stays in the line's text */
    STRUCTURED_MAX = 6 * 1024,
    HEADER_METADATA = 3 /* metadata entries taken from the header: procid, msgid, sent_at */
};

static const char *const SEVERITIES[] = {"emergency", "alert",  "critical", "error",
                                         "warning",   "notice", "info",     "debug"};
static const char *const FACILITIES[] = {
    "kern",   "user",   "mail",     "daemon", "auth",   "syslog", "lpr",    "news",
    "uucp",   "cron",   "authpriv", "ftp",    "ntp",    "audit",  "alert",  "clock",
    "local0", "local1", "local2",   "local3", "local4", "local5", "local6", "local7"};

/* The header fields of a syslog message. A field is empty if the message does not have it. */
struct syslog_header {
    struct bytes severity;
    struct bytes facility;
    struct bytes stamp;
    struct bytes host;
    struct bytes app;
    struct bytes procid;
    struct bytes msgid;
};

static bool consume_byte(struct bytes *text, uint8_t expected)
{
    const bool is_present = text->len > 0 && text->data[0] == expected;
    *text = bytes_from(*text, is_present);
    return is_present;
}

/* Consumes and returns the text up to a space, a control character, or the byte `one` or
 * `other`. */
static struct bytes consume_word(struct bytes *text, uint8_t one, uint8_t other)
{
    size_t len = 0;
    while (len < text->len && len < SYSLOG_WORD_MAX && text->data[len] > ' ' &&
           text->data[len] != one && text->data[len] != other) {
        len++;
    }
    const struct bytes word = {text->data, len};
    *text = bytes_from(*text, len);
    return word;
}

/* True if the text is empty or starts with a space, as required after a word. Consumes the
 * space. */
static bool consume_word_end(struct bytes *text)
{
    return text->len == 0 || consume_byte(text, ' ');
}

static bool parse_priority(struct bytes *text, struct syslog_header *head)
{
    struct bytes rest = *text;
    uint64_t priority = 0;
    if (!consume_byte(&rest, '<') ||
        text_parse_u64(consume_word(&rest, '>', '>'), &priority) != ERR_OK ||
        priority > PRIORITY_MAX || !consume_byte(&rest, '>')) {
        return false;
    }
    head->severity = bytes_of_str(SEVERITIES[priority % 8]);
    head->facility = bytes_of_str(FACILITIES[priority / 8]);
    *text = rest;
    return true;
}

/* ---- timestamps ------------------------------------------------------------------------------ */

/* True if `text` starts with the pattern `form`, in which '0' matches a digit and '?' matches any
 * byte. */
static bool starts_with_pattern(struct bytes text, const char *form)
{
    for (size_t i = 0; form[i] != '\0'; i++) {
        const uint8_t byte = i < text.len ? text.data[i] : 0;
        if (form[i] == '0' ? byte < '0' || byte > '9'
                           : form[i] != '?' && byte != (uint8_t)form[i]) {
            return false;
        }
    }
    return true;
}

/* Returns the offset of "hh:mm:ss" in the timestamp at the start of `text`, or 0 if the text does
 * not start with a timestamp. */
static size_t time_of_day_offset(struct bytes text)
{
    static const char *const forms[] = {"0000-00-00T00:00:00", "??? ?0 00:00:00", "??? 0 00:00:00"};
    for (size_t i = 0; i < COUNT_OF(forms); i++) {
        if (starts_with_pattern(text, forms[i])) {
            return strlen(forms[i]) - strlen("hh:mm:ss");
        }
    }
    return 0;
}

/* True if the minutes and seconds of `stamp` match the arrival time in some time zone, within a
 * margin. */
static bool stamp_matches_arrival_minutes(struct bytes stamp, int64_t arrival)
{
    const uint8_t *clock = stamp.data + time_of_day_offset(stamp);
    const int64_t seconds =
        ((clock[3] - '0') * 10 + clock[4] - '0') * 60 + (clock[6] - '0') * 10 + clock[7] - '0';
    const int64_t margin = SYSLOG_MARGIN / SYSLOG_SECOND;
    const int64_t late = (arrival / SYSLOG_SECOND - seconds + margin) % ZONE_STEP_S;
    return (late + ZONE_STEP_S) % ZONE_STEP_S <= 2 * margin;
}

/* Writes the date of an RFC 3164 timestamp to the start of `dest` as "YYYY-MM-DDT". The timestamp
 * has no year, so it gets the year of the last such month up to the day after arrival. */
static void write_rfc3164_date(struct bytes stamp, int64_t arrival, char dest[25])
{
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    size_t month = 1;
    while (month <= 12 && memcmp(stamp.data, months + 3 * (month - 1), 3) != 0) {
        month++;
    }
    const int64_t tomorrow = arrival / SYSLOG_SECOND + SYSLOG_DAY_S;
    text_utc((uint64_t)tomorrow * 1000, dest);
    const bool is_last_year = (int)month > (dest[5] - '0') * 10 + dest[6] - '0';
    if (is_last_year && tomorrow >= SYSLOG_YEAR_S) {
        text_utc((uint64_t)(tomorrow - SYSLOG_YEAR_S) * 1000, dest);
    }
    const uint8_t *day = stamp.data + time_of_day_offset(stamp) - 3;
    dest[5] = (char)('0' + month / 10);
    dest[6] = (char)('0' + month % 10);
    dest[8] = (char)(day[0] == ' ' ? '0' : day[0]);
    dest[9] = (char)day[1];
}

/* Returns a timestamp without a zone as if it were in UTC, or -1 if it is invalid. */
static int64_t parse_zoneless_time_as_utc(struct bytes stamp, int64_t arrival)
{
    const size_t date_len = strlen("YYYY-MM-DDT");
    const struct bytes clock = bytes_from(stamp, time_of_day_offset(stamp));
    char text[SYSLOG_STAMP_MAX];
    if (date_len + clock.len >= sizeof(text)) {
        return -1;
    }
    if (starts_with_pattern(stamp, "0000-")) {
        memcpy(text, stamp.data, date_len);
    } else {
        write_rfc3164_date(stamp, arrival, text);
    }
    memcpy(text + date_len, clock.data, clock.len);
    text[date_len + clock.len] = 'Z';
    uint64_t time = 0;
    const bool is_valid =
        text_parse_utc_ns(bytes_of(text, date_len + clock.len + 1), &time) == ERR_OK;
    return is_valid && time < INT64_MAX / 2 ? (int64_t)time : -1;
}

/* Returns the Unix time of a timestamp in the configured zone, or -1 if it is invalid or in the
 * future. A local time occurs twice when daylight saving time ends; the later one that has passed
 * is chosen. */
static int64_t parse_time_in_zone(struct bytes stamp,
                                  const struct syslogmsg_default_time_and_host *arrival)
{
    const int64_t local = parse_zoneless_time_as_utc(stamp, arrival->time);
    int64_t best = -1;
    for (int64_t side = -1; local >= 0 && side <= 1; side += 2) {
        const int64_t offset_s =
            arrival->offset_s(arrival->zone, local / SYSLOG_SECOND + side * SYSLOG_DAY_S);
        const int64_t time = local - offset_s * SYSLOG_SECOND;
        if (time > best && time <= arrival->time + SYSLOG_MARGIN &&
            arrival->offset_s(arrival->zone, time / SYSLOG_SECOND) == offset_s) {
            best = time;
        }
    }
    return best;
}

/* Returns the time for the log line: the message's timestamp if its zone is known and the store
 * accepts it, otherwise the arrival time. Clears `*stamp` if it adds no information to the returned
 * time. */
static int64_t choose_log_entry_time(struct bytes *stamp,
                                     const struct syslogmsg_default_time_and_host *arrival)
{
    if (stamp->len == 0) {
        return arrival->time;
    }
    uint64_t parsed = 0;
    int64_t time = -1;
    if (text_parse_utc_ns(*stamp, &parsed) == ERR_OK) {
        time = parsed <= (uint64_t)(arrival->time + SYSLOG_MARGIN) ? (int64_t)parsed : -1;
    } else if (arrival->offset_s != NULL) {
        /* The arrival time of a punctual message is more precise than its whole seconds. */
        time = parse_time_in_zone(*stamp, arrival);
        time = time >= arrival->time - SYSLOG_MARGIN ? arrival->time : time;
    } else if (stamp_matches_arrival_minutes(*stamp, arrival->time)) {
        time = arrival->time;
    }
    if (time < 0 || time < arrival->oldest) {
        return arrival->time;
    }
    stamp->len = 0;
    return time;
}

/* ---- RFC 5424 -------------------------------------------------------------------------------- */

static bool parse_rfc5424_header(struct bytes *text, struct syslog_header *head)
{
    struct syslog_header found = *head;
    struct bytes *const fields[] = {&found.stamp,  &found.host,  &found.app,
                                    &found.procid, &found.msgid, NULL};
    struct bytes rest = *text;
    if (!consume_byte(&rest, '1') || !consume_byte(&rest, ' ')) {
        return false;
    }
    for (size_t i = 0; fields[i] != NULL; i++) {
        const struct bytes word = consume_word(&rest, ' ', ' ');
        if (word.len == 0 || !consume_word_end(&rest)) {
            return false;
        }
        *fields[i] = bytes_of(word.data, word.len == 1 && word.data[0] == '-' ? 0 : word.len);
    }
    if (found.stamp.len > 0 && time_of_day_offset(found.stamp) == 0) {
        return false;
    }
    *head = found;
    *text = rest;
    return true;
}

/* Parses one structured data parameter NAME="VALUE" into a label named ID_NAME. By RFC 5424 section
 * 6.3.3, a backslash escapes only a quote, a backslash or ']'. */
static bool parse_structured_param(struct bytes *text, struct bytes id, struct buf *scratch,
                                   struct label *ret_label)
{
    struct writer out = writer_of(scratch);
    const size_t name_at = scratch->len;
    write_raw(&out, id);
    write_u8(&out, '_');
    write_raw(&out, consume_word(text, '=', ']'));
    const size_t value_at = scratch->len;
    if (!consume_byte(text, '=') || !consume_byte(text, '"')) {
        return false;
    }
    size_t at = 0;
    for (; at < text->len && text->data[at] != '"'; at++) {
        const uint8_t next = at + 1 < text->len ? text->data[at + 1] : 0;
        at += text->data[at] == '\\' && (next == '"' || next == '\\' || next == ']');
        write_u8(&out, text->data[at]);
    }
    *text = bytes_from(*text, at);
    *ret_label = (struct label){{scratch->data + name_at, value_at - name_at},
                                {scratch->data + value_at, scratch->len - value_at}};
    return consume_byte(text, '"') && out.err == ERR_OK;
}

/* Parses RFC 5424 structured data into `list` and returns the number of parameters. The "@NUMBER"
 * suffix of an element ID is removed. */
static size_t parse_structured_data(struct bytes *text, struct buf *scratch, struct label *list)
{
    struct bytes rest = *text;
    size_t count = 0;
    const bool is_nil = consume_byte(&rest, '-');
    while (!is_nil && consume_byte(&rest, '[')) {
        struct bytes id = consume_word(&rest, ']', ']');
        const size_t before = count;
        id.len = bytes_find(id, '@');
        while (consume_byte(&rest, ' ')) {
            if (count == BATCH_METADATA_MAX - HEADER_METADATA ||
                !parse_structured_param(&rest, id, scratch, &list[count++])) {
                return 0;
            }
        }
        if (count == before || !consume_byte(&rest, ']')) {
            return 0;
        }
    }
    if (!consume_word_end(&rest)) {
        return 0;
    }
    const struct bytes mark = BYTES_LITERAL("\xef\xbb\xbf");
    *text = bytes_from(rest, bytes_has_prefix(rest, mark) ? mark.len : 0);
    /* rsyslog forwards the space that followed the tag's colon */
    if (!starts_with_pattern(*text, "  ")) {
        (void)consume_byte(text, ' ');
    }
    return count;
}

/* ---- RFC 3164 -------------------------------------------------------------------------------- */

static bool has_digit(struct bytes text)
{
    while (text.len > 0 && !starts_with_pattern(text, "0")) {
        text = bytes_from(text, 1);
    }
    return text.len > 0;
}

/* Returns whether `word` has an upper-case letter before a colon, as Python's "ERROR:root:text"
 * has. The name of a Docker image is in lower case. */
static bool has_uppercase_before_colon(struct bytes word)
{
    const size_t colon = bytes_find(word, ':');
    for (size_t i = 0; colon < word.len && i < colon; i++) {
        if (word.data[i] >= 'A' && word.data[i] <= 'Z') {
            return true;
        }
    }
    return false;
}

/* Parses the tag "APP: " or "APP[PROCID]: ". APP becomes a stream label, so without a PROCID, words
 * that may be unique IDs are not accepted: a router's message counter, or a word with a digit in a
 * message that has no timestamp. Docker's tag is a container ID, or may contain "IMAGE:VERSION",
 * and always has a PROCID. */
static bool parse_app_tag(struct bytes *text, struct syslog_header *head)
{
    struct bytes rest = *text;
    struct bytes procid = {0};
    struct bytes app = consume_word(&rest, '[', '[');
    const bool is_whole_word =
        head->stamp.len > 0 && starts_with_pattern(rest, "[0") && !has_uppercase_before_colon(app);
    if (!is_whole_word) {
        rest = *text;
        app = consume_word(&rest, ':', '[');
    }
    if (app.len == 0 ||
        (!is_whole_word && (app.len > SYSLOG_TAG_MAX || starts_with_pattern(app, "0"))) ||
        bytes_find(app, '"') < app.len || bytes_find(app, '=') < app.len) {
        return false;
    }
    if (consume_byte(&rest, '[')) {
        procid = consume_word(&rest, ']', ']');
        if (!consume_byte(&rest, ']')) {
            return false;
        }
    }
    if (!consume_byte(&rest, ':') || !(consume_word_end(&rest) || procid.len > 0)) {
        return false;
    }
    if (head->stamp.len == 0 && procid.len == 0 && has_digit(app)) {
        return false;
    }
    head->app = app;
    head->procid = procid;
    *text = rest;
    return true;
}

static void parse_rfc3164_header(struct bytes *text, struct syslog_header *head)
{
    const size_t clock = time_of_day_offset(*text);
    struct bytes rest = bytes_from(*text, clock);
    const size_t len = clock + consume_word(&rest, ' ', ' ').len;
    if (clock > 0 && consume_word_end(&rest)) {
        head->stamp = bytes_of(text->data, len);
        *text = rest;
    }
    if (parse_app_tag(text, head) || head->stamp.len == 0) {
        return;
    }
    const struct bytes host = consume_word(&rest, '"', '=');
    const bool is_text = bytes_find(host, '[') < host.len && host.data[host.len - 1] == ':';
    if (host.len > 0 && !is_text && consume_byte(&rest, ' ')) {
        head->host = host;
        *text = rest;
        (void)parse_app_tag(text, head);
    }
}

/* Removes an incomplete UTF-8 character from the end of a text. */
static struct bytes without_partial_character(struct bytes text)
{
    for (size_t back = 1; back <= 3 && back <= text.len; back++) {
        const uint8_t byte = text.data[text.len - back];
        if (!text_is_utf8_continuation(byte)) {
            const size_t size = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : byte >= 0xc0 ? 2 : 1;
            return bytes_of(text.data, size > back ? text.len - back : text.len);
        }
    }
    return text;
}

void syslogmsg_parse_into_batch(struct bytes message,
                                const struct syslogmsg_default_time_and_host *arrival,
                                struct batch_writer *to)
{
    uint8_t bytes[STRUCTURED_MAX];
    struct buf scratch = {bytes, 0, sizeof(bytes), sizeof(bytes)};
    struct label metadata[BATCH_METADATA_MAX];
    size_t count = 0;
    struct syslog_header head = {0};
    struct bytes text = message;
    while (text.len > 0 && bytes_find(BYTES_LITERAL("\r\n\0"), text.data[text.len - 1]) < 3) {
        text.len--;
    }
    if (parse_priority(&text, &head)) {
        if (parse_rfc5424_header(&text, &head)) {
            count = parse_structured_data(&text, &scratch, metadata);
        } else {
            parse_rfc3164_header(&text, &head);
        }
    }
    const int64_t time = choose_log_entry_time(&head.stamp, arrival);
    struct label labels[] = {
        {BYTES_LITERAL("app"), head.app.len > 0 ? head.app : BYTES_LITERAL("syslog")},
        {BYTES_LITERAL("facility"), head.facility},
        {BYTES_LITERAL("host"), head.host.len > 0 ? head.host : arrival->host},
        {BYTES_LITERAL("severity"), head.severity}};
    metadata[count++] = (struct label){BYTES_LITERAL("msgid"), head.msgid};
    metadata[count++] = (struct label){BYTES_LITERAL("procid"), head.procid};
    metadata[count++] = (struct label){BYTES_LITERAL("sent_at"), head.stamp};
    batch_begin_stream(to, labels, COUNT_OF(labels));
    if (arrival->is_truncated) {
        batch_add_truncated_line(to, time, without_partial_character(text), metadata, count);
    } else {
        batch_add_line(to, time, text, metadata, count);
    }
}
