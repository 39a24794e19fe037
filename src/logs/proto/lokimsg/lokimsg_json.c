/* Decodes a Loki push request in JSON into a batch.
 *
 * The batch writer copies its input, so the JSON scanner's scratch buffer is reused for each line.
 * `null` is treated as an empty list or object, because Go encodes them that way. */
#include "lokimsg/lokimsg_priv.h"

#include "text/text.h"
#include "json/json_scan.h"

struct json_push_decoder {
    struct json_scan scan;
    struct batch_writer *to;
    struct lokimsg_label_list pairs;
    bool has_labels;             /* the current stream's labels were parsed successfully */
    struct err_note first_error; /* describes the first format error; empty if there was none */
};

static const struct err_note BAD_JSON_TIME = {
    "an entry's timestamp must be Unix nanoseconds in digits, such as \"1700000000000000000\""};

static void describe_json_error(struct err_note *note, size_t at)
{
    (void)err_note_set(note, ERR_BAD_INPUT,
                       "at byte %zu the body is not JSON of the form {\"streams\":[{\"stream\":"
                       "{\"NAME\":\"VALUE\"},\"values\":[[\"NANOSECONDS\",\"LINE\"]]}]}",
                       at);
}

static void record_first_json_error(struct json_push_decoder *push, size_t at)
{
    if (push->first_error.text[0] == '\0') {
        describe_json_error(&push->first_error, at);
    }
}

/* Calls `enter` to open the next JSON array or object and returns true. If the value is null, skips
 * it and returns false. */
static bool enter_unless_null(struct json_scan *scan, void (*enter)(struct json_scan *scan))
{
    if (json_scan_peek(scan) == JSON_SCAN_NULL) {
        (void)json_scan_skip(scan);
        return false;
    }
    enter(scan);
    return true;
}

static void read_json_labels(struct json_scan *scan, struct lokimsg_label_list *pairs)
{
    if (enter_unless_null(scan, json_scan_object)) {
        for (struct bytes name; json_scan_key(scan, &name);) {
            lokimsg_add_label(pairs, name, json_scan_text(scan));
        }
    }
}

static struct bytes read_required_array_string(struct json_scan *scan)
{
    if (!json_scan_item(scan)) {
        json_scan_fail(scan);
    }
    return json_scan_text(scan);
}

static void read_json_log_entry(struct json_push_decoder *push)
{
    struct json_scan *scan = &push->scan;
    uint8_t *scratch = scan->scratch;
    json_scan_array(scan);
    const struct bytes digits = read_required_array_string(scan);
    const struct bytes text = read_required_array_string(scan);
    push->pairs.count = 0;
    if (json_scan_item(scan)) {
        read_json_labels(scan, &push->pairs);
        while (json_scan_item(scan)) {
            (void)json_scan_skip(scan);
        }
    }
    uint64_t time = 0;
    if (scan->failed) {
        return;
    }
    if (!push->has_labels) {
        batch_reject_lines(push->to, 1, &push->first_error);
    } else if (text_parse_u64(digits, &time) == ERR_OK && time <= INT64_MAX) {
        batch_add_line_or_truncate(push->to, (int64_t)time, text, push->pairs.list,
                                   push->pairs.count);
    } else {
        batch_reject_lines(push->to, 1, &BAD_JSON_TIME);
    }
    scan->scratch = scratch;
}

/* Finds the labels of the stream object that was just entered, and starts the stream in the batch.
 * Looks ahead with a copy of the scanner, because the lines may come before the labels. */
static void open_json_stream(struct json_push_decoder *push)
{
    struct json_scan ahead = push->scan;
    push->pairs.count = 0;
    for (struct bytes key; json_scan_key(&ahead, &key);) {
        if (bytes_eq(key, BYTES_LITERAL("stream"))) {
            read_json_labels(&ahead, &push->pairs);
            break;
        }
        (void)json_scan_skip(&ahead);
    }
    push->has_labels = !ahead.failed;
    if (push->has_labels) {
        batch_begin_stream(push->to, push->pairs.list, push->pairs.count);
    } else {
        record_first_json_error(push, ahead.at);
    }
}

/* Reads one line or stream with `read_item`. An item with the wrong structure is skipped and counts
 * as one rejected line. If the item is not even valid JSON, the scanner stays in the failed state,
 * because the item's end is unknown. */
static void read_or_skip_json_item(struct json_push_decoder *push,
                                   void (*read_item)(struct json_push_decoder *push))
{
    const struct json_scan before = push->scan;
    read_item(push);
    if (push->scan.failed) {
        record_first_json_error(push, push->scan.at);
        batch_reject_lines(push->to, 1, &push->first_error);
        push->scan = before;
        (void)json_scan_skip(&push->scan);
    }
}

/* Reads the rest of a JSON object, calling `read_item` for each element of the array under the key
 * `name`. Fails the scanner if the key is missing. */
static void read_array_under_key(struct json_push_decoder *push, struct bytes name,
                                 void (*read_item)(struct json_push_decoder *push))
{
    struct json_scan *scan = &push->scan;
    bool is_found = false;
    for (struct bytes key; json_scan_key(scan, &key);) {
        if (!bytes_eq(key, name)) {
            (void)json_scan_skip(scan);
            continue;
        }
        is_found = true;
        if (enter_unless_null(scan, json_scan_array)) {
            while (json_scan_item(scan)) {
                read_or_skip_json_item(push, read_item);
            }
        }
    }
    if (!is_found) {
        json_scan_fail(scan);
    }
}

static void read_json_stream(struct json_push_decoder *push)
{
    json_scan_object(&push->scan);
    open_json_stream(push);
    read_array_under_key(push, BYTES_LITERAL("values"), read_json_log_entry);
}

enum err lokimsg_read_json(struct bytes body, struct batch_writer *to, struct err_note *note)
{
    struct buf scratch;
    buf_init(&scratch, body.len + 1);
    CHECK_OK(buf_reserve(&scratch, body.len));
    struct json_push_decoder push = {.scan = json_scan_of(body, scratch.data), .to = to};
    json_scan_object(&push.scan);
    read_array_under_key(&push, BYTES_LITERAL("streams"), read_json_stream);
    buf_done(&scratch);
    if (!json_scan_end(&push.scan)) {
        describe_json_error(note, push.scan.at);
        return ERR_BAD_INPUT;
    }
    if (push.first_error.text[0] != '\0' && to->lines == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "%s", push.first_error.text);
    }
    return batch_writer_error(to, note);
}
