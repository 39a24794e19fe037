/* Fuzz target: what JetStream's clients write, and what the state machine makes of it.
 *
 * Input: lines, each an entry of the log a second after the one before. The first byte says what
 * the rest is:
 *
 *   S  the configuration of the stream "S"     C  that of its consumer "c"
 *   M  the subject of a message                P  the body of a pull
 *   A  the subject of an acknowledgement, a space, and its body
 *
 * Whatever the bytes:
 *   - a configuration is taken, or refused with one answer;
 *   - one that was stored is written as JSON that is accepted again and gives the same JSON;
 *   - nothing that the door lets through is malformed to the state machine, or stops it. */
#include "app_machine/app_machine.h"
#include "jetstream_api/js_consumer.h"
#include "jetstream_delivery/deliver.h"
#include "jetstream_runtime/js_edge.h"
#include "level/level.h"
#include "machine/machine.h"
#include "member/member.h"
#include "subject/subject.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    LINES_MAX = 32,
    FIRST_MS = 1000 * 1000
};

#define STREAM_NAME   BYTES_LITERAL("S")
#define CONSUMER_NAME BYTES_LITERAL("c")

/* One table is group 1 and the data group. */
static struct {
    struct table_mem *mem;
    struct table_txn txn;
    struct machine machine;
    struct buf body;
    struct buf command;
    struct buf entry; /* of the directory; `stream` borrows from it */
    struct stream_op_batch batch;
    uint64_t index;
    struct js_cached_stream stream; /* its id is 0 until it is made */
    struct js_thread_state edge;
} world;

/* The edge has no node, so the linker redirects these two functions. */
/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
uint32_t __wrap_node_level(const struct node *node);
const struct node_cfg *__wrap_node_config(const struct node *node);

uint32_t __wrap_node_level(const struct node *node)
{
    (void)node;
    return LEVEL_FOURTH;
}

const struct node_cfg *__wrap_node_config(const struct node *node)
{
    static const struct node_cfg cfg = {.datacenter = "dc1"};
    (void)node;
    return &cfg;
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* ---- the log --------------------------------------------------------------------------------- */

static struct machine_result apply(enum err encoded, uint16_t kind, struct buf *body)
{
    const struct machine_command command = {
        .kind = kind,
        .proposer = {.node = 1, .incarnation = 1, .sequence = ++world.index},
        .body = buf_bytes(body)};
    struct machine_result result = {.duplicate = false};
    buf_clear(&world.command);
    CHECK(encoded == ERR_OK);
    enum err err = machine_command_encode(&APP_MACHINE, &command, &world.command);
    CHECK(err == ERR_OK);
    const struct machine_entry entry = {.index = world.index,
                                        .time_ms = FIRST_MS + 1000 * world.index,
                                        .command = buf_bytes(&world.command)};
    err = machine_apply(&world.machine, &world.txn, &entry, NULL, &result);
    CHECK(err == ERR_OK && result.result.err == ERR_OK);
    buf_clear(&world.body);
    return result;
}

static struct stream_op_result first_result(struct machine_result result)
{
    struct reader reply = reader_of(result.reply);
    struct stream_op_result first;
    bool has = stream_result_next(&reply, &first);
    CHECK(has);
    return first;
}

/* Of the one operation that was written. */
static struct stream_op_result apply_batch(enum err written)
{
    if (written == ERR_OK) {
        written = stream_batch_add_maintenance(&world.batch);
    }
    struct stream_op_result result =
        first_result(apply(written, STREAM_CMD_BATCH, &world.batch.body));
    stream_batch_clear(&world.batch);
    CHECK(result.error != STREAM_E_BAD_REQUEST);
    return result;
}

static enum consumer_result_code apply_to_consumer(struct consumer_op op)
{
    struct consumer_op_result result = {.verdict = CONSUMER_NOT_FOUND};
    op.name = CONSUMER_NAME;
    struct stream_op_result outer =
        apply_batch(consumer_write_batch_op(&world.batch, world.stream.id, &op));
    enum err err = outer.error == 0 ? consumer_result_decode(outer.more, &result) : ERR_OK;
    CHECK(err == ERR_OK && result.verdict != CONSUMER_MALFORMED);
    return result.verdict;
}

static raft_group_id make_group(void)
{
    struct buf *body = &world.body;
    const struct member member = {.node = 1, .state = MEMBER_ALIVE, .name = BYTES_LITERAL("n1")};
    struct group_observed seen = {.config_index = 1,
                                  .term = 1,
                                  .leader = 1,
                                  .member_count = 1,
                                  .members = {{.node = 1, .role = RAFT_VOTER, .storage_id = 1}}};
    (void)apply(member_put_encode(&member, body), MEMBER_CMD_PUT, body);
    (void)apply(group_add_encode(1, body), GROUP_CMD_ADD, body);
    seen.group =
        (raft_group_id)apply(group_create_encode(1, &member.node, 1, body), GROUP_CMD_CREATE, body)
            .result.value;
    (void)apply(group_observed_encode(&seen, 1, body), GROUP_CMD_OBSERVED, body);
    return seen.group;
}

/* ---- configurations -------------------------------------------------------------------------- */

static struct js_request request_of(struct bytes body)
{
    static const struct js_api_route route = {.type = "stream_create_response"};
    world.edge.out = (struct json_out){.err = ERR_INCOMPLETE};
    return (struct js_request){.edge = &world.edge,
                               .route = &route,
                               .msg.data = body,
                               .stream_name = STREAM_NAME,
                               .stream = &world.stream};
}

/* Of the last request. */
static bool is_accepted(bool taken)
{
    CHECK(world.edge.out.err == (taken ? ERR_INCOMPLETE : ERR_OK));
    return taken;
}

/* The JSON object of one of them; the caller's, with buf_done. */
static struct buf config_to_json(const struct stream_config *stream,
                                 const struct consumer_config *consumer)
{
    struct buf text;
    struct json_out out;
    buf_init(&text, JS_RESPONSE_MAX);
    json_out_init(&out, &text, false);
    json_out_object(&out);
    if (stream != NULL) {
        js_out_stream_config(&out, stream);
    } else {
        js_out_consumer_config(&out, consumer, 0);
    }
    CHECK(out.err == ERR_OK);
    buf_consume(&text, strlen("{\"config\":"));
    return text;
}

static void expect_same(struct buf first, struct buf second)
{
    CHECK(bytes_eq(buf_bytes(&first), buf_bytes(&second)));
    buf_done(&first);
    buf_done(&second);
}

static void keep_stream(struct bytes row)
{
    struct stream_dir_entry entry;
    struct js_parsed_stream_config again;
    buf_clear(&world.entry);
    bool sound = buf_append(&world.entry, row) == ERR_OK &&
                 stream_dir_entry_decode(buf_bytes(&world.entry), &entry);
    CHECK(sound);
    world.stream.id = entry.id;
    world.stream.config = entry.config;
    world.stream.extra = js_extra_config_decode(&entry.config);
    struct stream_op_result result = apply_batch(stream_batch_add_configure(&world.batch, &entry));
    struct buf json = config_to_json(&entry.config, NULL);
    const struct js_request request = request_of(buf_bytes(&json));
    sound = js_stream_config_read(&request, &again);
    CHECK(sound && result.error == 0);
    expect_same(json, config_to_json(&again.config, NULL));
    js_stream_config_done(&again);
}

static void on_stream(struct bytes body)
{
    const struct js_request request = request_of(body);
    struct js_parsed_stream_config read;
    if (is_accepted(js_stream_config_read(&request, &read))) {
        bool is_new = world.stream.id == 0;
        enum err err = is_new ? stream_create_encode(&read.config, world.stream.group, &world.body)
                              : stream_update_encode(&read.config, &world.body);
        struct stream_op_result result =
            first_result(apply(err, is_new ? STREAM_CMD_CREATE : STREAM_CMD_UPDATE, &world.body));
        if (result.error == 0) {
            keep_stream(result.more);
        }
    }
    js_stream_config_done(&read);
}

/* Its names are the door's to judge, and to set. */
static bool read_consumer(struct bytes body, json_t **ret_root,
                          struct js_consumer_config *ret_draft)
{
    const struct js_request request = request_of(body);
    *ret_draft = (struct js_consumer_config){.durable_name = {NULL, 0}};
    *ret_root = js_request_parse_json(&request);
    bool taken =
        is_accepted(*ret_root != NULL && js_consumer_config_read(ret_draft, &request, *ret_root));
    ret_draft->config.name = CONSUMER_NAME;
    return taken;
}

static void on_consumer(struct bytes body)
{
    json_t *roots[2] = {NULL, NULL};
    struct js_consumer_config draft;
    struct js_consumer_config again;
    struct consumer stored;
    if (read_consumer(body, &roots[0], &draft) &&
        apply_to_consumer((struct consumer_op){.kind = CONSUMER_OP_PUT, .config = &draft.config}) <=
            CONSUMER_CREATED) {
        enum err err = consumer_get(&world.txn, world.stream.id, CONSUMER_NAME, &stored);
        CHECK(err == ERR_OK);
        struct buf json = config_to_json(NULL, &stored.config);
        bool taken = read_consumer(buf_bytes(&json), &roots[1], &again);
        CHECK(taken);
        expect_same(json, config_to_json(NULL, &again.config));
        js_consumer_config_done(&again);
    }
    js_consumer_config_done(&draft);
    json_decref(roots[0]);
    json_decref(roots[1]);
}

/* ---- messages -------------------------------------------------------------------------------- */

static void on_message(struct bytes subject)
{
    static uint8_t buffer[JS_MAPPING_MAX];
    const struct js_subject_mapping *mappings[] = {&world.stream.extra.transform,
                                                   &world.stream.extra.republish};
    if (!subject_is_literal(subject) || subject.len > STREAM_SUBJECT_MAX) {
        return;
    }
    for (size_t i = 0; i < 2; i++) {
        struct bytes made = mappings[i]->from.len > 0
                                ? js_mapping_apply(mappings[i], subject, buffer)
                                : bytes_of(NULL, 0);
        CHECK(made.len == 0 || subject_is_literal(made));
    }
    if (world.stream.config.is_mirror) {
        return; /* a mirror rejects a publish with the code of a malformed request */
    }
    const struct stream_publish publish = {.message = {.subject = subject, .data = subject},
                                           .msg_id = bytes_of(subject.data, subject.len % 2)};
    (void)apply_batch(stream_batch_add_publish(&world.batch, world.stream.id, &publish));
}

static void on_pull(struct bytes body)
{
    struct pull_remaining_limits pull;
    struct err_note note = {{0}};
    if (pull_request_parse(body, &pull, &note) == NULL) {
        CHECK(pull.count > 0 && pull.heartbeat_ns <= pull.expires_ns);
        (void)apply_to_consumer((struct consumer_op){
            .kind = CONSUMER_OP_DELIVER,
            .count = pull.count < CONSUMER_BATCH_MAX ? (uint32_t)pull.count : CONSUMER_BATCH_MAX,
            .bytes = pull.bytes});
    }
}

static void on_ack(struct bytes line)
{
    size_t space = bytes_find(line, ' ');
    const struct js_msg msg = {.subject = bytes_of(line.data, space),
                               .data = bytes_from(line, space < line.len ? space + 1 : space)};
    struct parsed_ack ack;
    if (!ack_parse(&msg, &ack) || ack.kind == 0) {
        return;
    }
    (void)apply_to_consumer((struct consumer_op){.kind = ack.kind,
                                                 .seq = ack.delivery.seq,
                                                 .consumer_seq = ack.delivery.consumer_seq,
                                                 .delay_ms = ack.delay_ms});
    if (ack.wants_next) {
        on_pull(ack.next);
    }
}

/* ---- a run ----------------------------------------------------------------------------------- */

static void on_line(uint8_t what, struct bytes rest)
{
    if (what == 'S') {
        on_stream(rest);
    } else if (world.stream.id == 0) {
        return;
    } else if (what == 'C') {
        on_consumer(rest);
    } else if (what == 'M') {
        on_message(rest);
    } else if (what == 'P') {
        on_pull(rest);
    } else if (what == 'A') {
        on_ack(rest);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf *const bufs[] = {&world.body, &world.command, &world.entry, &world.edge.response};
    for (size_t i = 0; i < sizeof(bufs) / sizeof(bufs[0]); i++) {
        buf_init(bufs[i], MACHINE_COMMAND_MAX);
    }
    world.mem = table_mem_new();
    world.index = 0;
    table_txn_init(&world.txn, table_mem_backend(), world.mem, 1, false);
    machine_init(&world.machine, &APP_MACHINE);
    stream_batch_init(&world.batch);
    world.stream = (struct js_cached_stream){.name = STREAM_NAME, .group = make_group()};
    struct bytes rest = bytes_of(data, size);
    for (int i = 0; i < LINES_MAX && rest.len > 0; i++) {
        size_t len = bytes_find(rest, '\n');
        if (len > 0) {
            on_line(rest.data[0], bytes_of(rest.data + 1, len - 1));
        }
        rest = bytes_from(rest, len < rest.len ? len + 1 : len);
    }
    stream_batch_done(&world.batch);
    machine_done(&world.machine);
    table_mem_free(world.mem);
    for (size_t i = 0; i < sizeof(bufs) / sizeof(bufs[0]); i++) {
        buf_done(bufs[i]);
    }
    return 0;
}
