/* Implements `flotilla queue peek`, `dead` and `replay`, the commands that iterate over a stream's
 * messages. */
#include "cli_common/cli_dump.h"
#include "grid/grid.h"
#include "natsmsg/natsmsg_dead_letter.h"
#include "natsmsg/natsmsg_header.h"
#include "queue_cli/queue_cli.h"
#include "stream/stream.h"
#include "subject/subject.h"
#include "text/text.h"

#include <stdio.h>
#include <unistd.h>

enum {
    SHOWN_DEFAULT = 10,
    DATA_SHOWN = 2048, /* bytes of data shown per message when several messages are printed */
    DATA_IN_CELL = 48,
    REPLAY_AHEAD = 256,
    REPLAY_AHEAD_BYTES = 8 * 1024 * 1024,
    DEAD_NAME_MAX = STREAM_NAME_MAX + sizeof("-dead")
};

struct stream_read_command_state {
    struct cli_queue_command queue;
    struct cli_dump dump;
    struct nats_client_stream_scan_options scan;
    uint64_t count;
    char dead[DEAD_NAME_MAX];
    char filter[2 * DEAD_NAME_MAX + sizeof("$DEAD.")];
    struct grid letters;
};

/* Parses the optional second argument, a message sequence number, into the range of messages to
 * read. */
static int parse_sequence_arg(struct stream_read_command_state *self)
{
    const struct flag_words *args = &self->queue.work.words;
    if (args->count < 2) {
        return CLIENT_OK;
    }
    if (text_read_count(bytes_of_str(args->at[1]), &self->scan.from) != ERR_OK ||
        self->scan.from == 0 || self->scan.from > INT64_MAX / 2) {
        return cli_usage(self->queue.work.call, "the sequence must be a number, starting at 1");
    }
    self->scan.to =
        queue_cli_get_options(&self->queue.work)->limit > 0 ? self->scan.to : self->scan.from;
    return CLIENT_OK;
}

static bool begin_stream_read_command(const struct cli_call *call, size_t max_args,
                                      struct stream_read_command_state *self, int *ret_code)
{
    *self = (struct stream_read_command_state){.count = 0};
    if (!cli_queue_begin(call, 1, max_args, true, &self->queue, ret_code)) {
        return false;
    }
    const struct queue_cli_options *options = queue_cli_get_options(&self->queue.work);
    self->scan = (struct nats_client_stream_scan_options){
        .stream = self->queue.stream,
        .filter = options->subject,
        .to = UINT64_MAX,
        .limit = options->limit > 0 ? options->limit : SHOWN_DEFAULT,
        .context = self};
    *ret_code = parse_sequence_arg(self);
    if (*ret_code != CLIENT_OK) {
        (void)cli_queue_end(&self->queue, ERR_OK, *ret_code);
        return false;
    }
    cli_dump_init(&self->dump, call, options->common.json);
    return true;
}

static int end_stream_read_command(struct stream_read_command_state *self, enum err err, int code)
{
    return cli_queue_end(&self->queue, err, cli_dump_done(&self->dump, code));
}

/* ---- printing a message ---------------------------------------------------------------------- */

/* Prints `text` with control characters escaped as \xNN. `line` is the prefix for each continuation
 * line; if it is NULL, newlines are escaped too. */
static void print_escaped_text(struct cli_dump *dump, struct bytes text, const char *line)
{
    while (text.len > 0) {
        size_t run = 0;
        for (size_t len = 1; run < text.len && len > 0; run += len) {
            len = text_shown_len(bytes_from(text, run));
        }
        cli_dump_text(dump, "%.*s", BYTES_PRINT(bytes_of(text.data, run)));
        if (run < text.len && (line == NULL || text.data[run] != '\n')) {
            cli_dump_text(dump, "\\x%02x", text.data[run]);
        } else if (run + 1 < text.len) {
            cli_dump_text(dump, "\n%s", line);
        }
        text = bytes_from(text, run < text.len ? run + 1 : run);
    }
}

static void print_message(struct cli_dump *dump, const struct nats_client_stream_msg *message,
                          size_t most)
{
    struct natsmsg_header_pair field;
    char time[25];
    text_utc(message->time_ns / CLK_MS(1), time);
    cli_dump_text(dump, "%llu  %s  ", (unsigned long long)message->sequence, time);
    print_escaped_text(dump, message->subject, NULL);
    for (size_t at = 0; natsmsg_header_next_field(message->headers, &at, &field);) {
        cli_dump_text(dump, "\n  ");
        print_escaped_text(dump, field.name, NULL);
        cli_dump_text(dump, ": ");
        print_escaped_text(dump, field.value, NULL);
    }
    size_t shown = message->data.len < most ? message->data.len : most;
    cli_dump_text(dump, "%s", shown > 0 ? "\n  | " : "");
    print_escaped_text(dump, bytes_of(message->data.data, shown), "  | ");
    if (shown < message->data.len) {
        cli_dump_text(dump,
                      "\n"
                      "  and %zu more bytes",
                      message->data.len - shown);
    }
    cli_dump_text(dump, "\n");
}

static void print_message_json(struct cli_dump *dump, const struct nats_client_stream_msg *message)
{
    struct json_out *out = &dump->out;
    struct natsmsg_header_pair field;
    char time[25];
    text_utc(message->time_ns / CLK_MS(1), time);
    cli_dump_object(dump, "message");
    json_out_field_u64(out, "seq", message->sequence);
    json_out_field_str(out, "time", time);
    json_out_field_bytes(out, "subject", message->subject);
    json_out_field_array(out, "headers");
    for (size_t at = 0; natsmsg_header_next_field(message->headers, &at, &field);) {
        json_out_array(out);
        json_out_bytes(out, field.name);
        json_out_bytes(out, field.value);
        json_out_array_end(out);
    }
    json_out_array_end(out);
    json_out_field_base64(out, "data", message->data);
    cli_dump_object_end(dump);
}

/* ---- peek ------------------------------------------------------------------------------------ */

static enum err print_peeked_message(void *context, const struct nats_client_stream_msg *message,
                                     struct err_note *note)
{
    struct stream_read_command_state *self = context;
    self->count++;
    if (self->dump.json) {
        print_message_json(&self->dump, message);
    } else if (!queue_cli_get_options(&self->queue.work)->raw) {
        print_message(&self->dump, message,
                      self->scan.from == self->scan.to ? SIZE_MAX : DATA_SHOWN);
    } else if (isatty(STDOUT_FILENO) == 1) {
        print_escaped_text(&self->dump, message->data, "");
        cli_dump_text(&self->dump, "\n");
    } else if (message->data.len > 0) {
        self->dump.failed = fwrite(message->data.data, message->data.len, 1, stdout) != 1;
    }
    return self->dump.failed ? err_note_set(note, ERR_CANCELED, "cannot write the output") : ERR_OK;
}

static enum err start_peek_at_last_message(struct stream_read_command_state *self)
{
    const struct nats_client_api_subject call = {"STREAM.MSG.GET", self->scan.stream, NULL};
    const char *filter = self->scan.filter != NULL ? self->scan.filter : ">";
    json_t *response = NULL;
    enum err err = nats_client_call_api(self->queue.nats_client, call,
                                        json_pack("{ss}", "last_by_subj", filter), &response,
                                        &self->queue.note);
    self->scan.from = client_number(json_object_get(response, "message"), "seq");
    self->scan.to = self->scan.from;
    json_decref(response);
    return err;
}

int cli_queue_peek(const struct cli_call *call)
{
    struct stream_read_command_state self;
    int code = CLIENT_OK;
    if (!begin_stream_read_command(call, 2, &self, &code)) {
        return code;
    }
    const struct queue_cli_options *options = queue_cli_get_options(&self.queue.work);
    if ((options->last && (self.scan.from > 0 || options->limit > 0)) ||
        (options->raw && (options->common.json || options->limit > 0))) {
        return end_stream_read_command(
            &self, ERR_OK,
            cli_usage(call, "--last cannot be used with SEQUENCE or --limit, and --raw "
                            "cannot be used with --json or --limit"));
    }
    self.scan.visit = print_peeked_message;
    self.scan.limit = options->raw ? 1 : self.scan.limit;
    enum err err = options->last ? start_peek_at_last_message(&self) : ERR_OK;
    if (err == ERR_OK) {
        err = nats_client_scan_stream(self.queue.nats_client, &self.scan, &self.queue.note);
    }
    if (err == ERR_OK && self.count == 0) {
        bool wants_one = self.scan.from == self.scan.to || options->raw;
        code = client_fail(&self.queue.work.client, wants_one ? CLIENT_FAILED : CLIENT_OK,
                           "stream %s has no matching message", self.queue.stream);
    }
    return end_stream_read_command(&self, err, code);
}

/* ---- dead letters ---------------------------------------------------------------------------- */

static struct bytes dead_letter_header(const struct nats_client_stream_msg *letter,
                                       const char *name)
{
    struct bytes value = BYTES_LITERAL("-");
    (void)natsmsg_find_field(letter->headers, bytes_of_str(name), &value);
    return value;
}

/* Iterates over the dead letters that exist at the time of the call. Replayed messages that become
 * dead letters again during the iteration are not visited. */
static enum err scan_dead_letters(struct stream_read_command_state *self, uint64_t *ret_total)
{
    struct cli_queue_command *queue = &self->queue;
    const char *consumer = queue_cli_get_options(&queue->work)->consumer;
    json_t *info = NULL;
    (void)snprintf(self->dead, sizeof(self->dead), "%s-dead", queue->stream);
    (void)snprintf(self->filter, sizeof(self->filter), "$DEAD.%s.%s", queue->stream,
                   consumer != NULL ? consumer : ">");
    enum err err = nats_client_call_api(
        queue->nats_client, (struct nats_client_api_subject){"STREAM.INFO", self->dead, NULL}, NULL,
        &info, &queue->note);
    if (err == ERR_NOT_FOUND) {
        TRY(nats_client_call_api(
            queue->nats_client,
            (struct nats_client_api_subject){"STREAM.INFO", queue->stream, NULL}, NULL, NULL,
            &queue->note));
        return err_note_set(&queue->note, ERR_NOT_FOUND,
                            "no consumer of %.80s keeps dead letters; set \"dead_letter\": "
                            "\"true\" in the consumer's metadata",
                            queue->stream);
    }
    uint64_t last = client_number(json_object_get(info, "state"), "last_seq");
    *ret_total = client_number(json_object_get(info, "state"), "messages");
    json_decref(info);
    self->scan.stream = self->dead;
    self->scan.filter = self->filter;
    self->scan.to = last < self->scan.to ? last : self->scan.to;
    TRY(err);
    return nats_client_scan_stream(queue->nats_client, &self->scan, &queue->note);
}

static enum err add_dead_letter_row(void *context, const struct nats_client_stream_msg *letter,
                                    struct err_note *note)
{
    static const char *const FIELDS[] = {
        NATSMSG_LETTER_HEADER "Consumer", NATSMSG_LETTER_HEADER "Reason",
        NATSMSG_LETTER_HEADER "Deliveries", NATSMSG_LETTER_HEADER "Sequence",
        NATSMSG_LETTER_HEADER "Subject"};
    struct stream_read_command_state *self = context;
    if (self->dump.json) {
        return print_peeked_message(context, letter, note);
    }
    uint8_t data[DATA_IN_CELL];
    size_t len = letter->data.len < sizeof(data) ? letter->data.len : sizeof(data);
    char time[25];
    text_utc(letter->time_ns / CLK_MS(1), time);
    self->count++;
    grid_cell(&self->letters, "%llu", (unsigned long long)letter->sequence);
    grid_cell(&self->letters, "%.19sZ", time);
    for (size_t i = 0; i < COUNT_OF(FIELDS); i++) {
        struct bytes value = dead_letter_header(letter, FIELDS[i]);
        grid_cell(&self->letters, "%.*s", BYTES_PRINT(value));
    }
    for (size_t i = 0; i < len; i++) {
        data[i] = letter->data.data[i] != 0 ? letter->data.data[i] : '?';
    }
    grid_cell(&self->letters, "%.*s%s", BYTES_PRINT(bytes_of(data, len)),
              len < letter->data.len ? "..." : "");
    return ERR_OK;
}

int cli_queue_dead_letters(const struct cli_call *call)
{
    static const char *const HEADINGS[] = {"SEQ",        "FAILED AT",    "CONSUMER", "REASON",
                                           "DELIVERIES", "ORIGINAL SEQ", "SUBJECT",  "DATA"};
    struct stream_read_command_state self;
    uint64_t total = 0;
    int code = CLIENT_OK;
    if (!begin_stream_read_command(call, 1, &self, &code)) {
        return code;
    }
    grid_init(&self.letters, COUNT_OF(HEADINGS), HEADINGS);
    self.scan.visit = add_dead_letter_row;
    enum err err = scan_dead_letters(&self, &total);
    if (err != ERR_OK || self.dump.json) {
        grid_done(&self.letters);
        return end_stream_read_command(&self, err, code);
    }
    code = cli_print_grid(&self.queue.work, &self.letters);
    if (self.count == self.scan.limit && self.count < total) {
        cli_dump_text(&self.dump, "%s has %llu dead letters; use --limit to show more\n", self.dead,
                      (unsigned long long)total);
    }
    return end_stream_read_command(&self, ERR_OK, code);
}

/* ---- replay ---------------------------------------------------------------------------------- */

/* The state of `flotilla queue replay`. Dead letters are sent over a separate connection, so that
 * many can be in flight while more are read. */
struct replay_command {
    struct stream_read_command_state reading;
    struct nats_client *sender;
    struct buf scratch;
    uint64_t letters[REPLAY_AHEAD];
    size_t in_flight;
    size_t in_flight_bytes;
    uint64_t refused;
};

static void report_replay_failure(struct replay_command *self, uint64_t letter, const char *why)
{
    self->refused++;
    (void)client_fail(&self->reading.queue.work.client, CLIENT_FAILED,
                      "dead letter %llu was not replayed: %s", (unsigned long long)letter, why);
}

static enum err await_replay_responses(struct replay_command *self, struct err_note *note)
{
    uint64_t refused = self->refused;
    size_t count = self->in_flight;
    self->in_flight = 0;
    self->in_flight_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        struct natsmsg_op response;
        size_t number = 0;
        TRY(nats_client_next_response(self->sender, &response, &number, note));
        enum err err = nats_client_parse_response(self->sender, &response, NULL, note);
        self->reading.count += err == ERR_OK;
        /* print only the batch's first error; the others usually have the same cause */
        if (err != ERR_OK && self->refused == refused) {
            report_replay_failure(self, self->letters[number], note->text);
        } else if (err != ERR_OK) {
            self->refused++;
        }
    }
    return ERR_OK;
}

static enum err replay_dead_letter(void *context, const struct nats_client_stream_msg *letter,
                                   struct err_note *note)
{
    struct replay_command *self = CONTAINER_OF(context, struct replay_command, reading);
    const struct natsmsg_dead_letter dead = {bytes_of_str(self->reading.queue.stream),
                                             letter->sequence, letter->headers};
    struct natsmsg_op message = {.data = letter->data};
    if (!subject_is_filter(natsmsg_dead_letter_orig_subject(&dead))) {
        report_replay_failure(self, letter->sequence, NATSMSG_LETTER_FOREIGN);
        return ERR_OK;
    }
    /* the buffer can hold twice the largest response */
    CHECK_OK(natsmsg_build_replay(&dead, &self->scratch, &message.subject, &message.headers));
    if (self->sender == NULL) { /* connect to the same server that returned the dead letter */
        self->sender = nats_client_clone(self->reading.queue.nats_client);
    }
    enum err err = self->in_flight == 0 ? nats_client_ensure_connected(self->sender, note) : ERR_OK;
    if (err == ERR_OK) {
        err = nats_client_send_request(self->sender, &message, note);
    }
    if (err == ERR_TOO_LARGE) {
        report_replay_failure(self, letter->sequence, note->text);
        return ERR_OK;
    }
    TRY(err);
    self->letters[self->in_flight++] = letter->sequence;
    self->in_flight_bytes += letter->data.len;
    bool is_full = self->in_flight == REPLAY_AHEAD || self->in_flight_bytes > REPLAY_AHEAD_BYTES;
    return is_full ? await_replay_responses(self, note) : ERR_OK;
}

int cli_queue_replay(const struct cli_call *call)
{
    struct replay_command self = {.sender = NULL};
    struct stream_read_command_state *reading = &self.reading;
    struct cli_queue_command *queue = &reading->queue;
    uint64_t total = 0;
    int code = CLIENT_OK;
    if (!begin_stream_read_command(call, 2, reading, &code)) {
        return code;
    }
    buf_init(&self.scratch, 2 * (size_t)NATS_CLIENT_RESPONSE_MAX);
    reading->scan.visit = replay_dead_letter;
    reading->scan.limit = queue_cli_get_options(&queue->work)->limit > 0
                              ? queue_cli_get_options(&queue->work)->limit
                              : UINT64_MAX;
    enum err err = scan_dead_letters(reading, &total);
    if (err == ERR_OK) {
        err = await_replay_responses(&self, &queue->note);
    }
    nats_client_free(self.sender);
    buf_done(&self.scratch);
    if (err != ERR_OK && total > 0) {
        err = err_note_wrap(&queue->note, err,
                            "at least %llu were replayed; run the command again for the rest",
                            (unsigned long long)reading->count);
    } else if (err == ERR_OK && queue->work.words.count > 1 && reading->count + self.refused == 0) {
        err = err_note_set(&queue->note, ERR_NOT_FOUND, "%.100s has no such dead letter",
                           reading->dead);
    } else if (err == ERR_OK) {
        (void)printf(reading->dump.json ? "{\"replayed\":%llu,\"refused\":%llu}\n"
                                        : "replayed: %llu, rejected: %llu\n",
                     (unsigned long long)reading->count, (unsigned long long)self.refused);
    }
    return end_stream_read_command(reading, err, self.refused > 0 ? CLIENT_FAILED : CLIENT_OK);
}
