/* Tests of what serve/web, and the long looks of serve/api, do with a node that is busy, late, lost
 * or stopping: a node made of variables stands in for the real one (its functions are defined here,
 * so that none of node's is linked). */
#include "api/api_look.h"
#include "app_machine/app_machine.h"
#include "loop_test.h"
#include "net/net.h"
#include "node/node_ext.h"
#include "registry/registry.h"
#include "text/text.h"
#include "web/web_read.h"
#include "web/web_stream.h"
#include "web/web_write.h"
#include "web_registry/web_registry.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* ---- the node -------------------------------------------------------------------------------- */

struct node_edge {
    struct loop *loop;
};

static struct {
    struct node_edge edge;
    uint64_t shown;    /* index of the state that a snapshot shows */
    uint64_t resource; /* index of the thing that is read */
    enum err read_err; /* of consistent reads */
    bool hold_reads;   /* consistent reads stay in held_read */
    struct node_reading *held_read;
    uint32_t reads;
    enum err watch_err;
    struct node_watch *watches[8];
    uint32_t watch_count;
    struct node_listener *listener;
    enum err propose_err; /* returned */
    struct node_proposal *proposal;
    bool refuses_data;
    enum err renew_err; /* returned */
    enum err renew_answers[8];
    uint32_t renew_count;
    struct node_lease_update *update;
    struct loop_call renewed;
    struct node_look *looks[8]; /* that were started */
    uint32_t look_count;
    bool cancelled;
    uint32_t holders;    /* of the snapshot */
    uint32_t index_asks; /* how often index_of was called */
    uint32_t long_parts; /* of index_of: so many are not enough */
} fake;

struct node *node_edge_node(struct node_edge *edge)
{
    (void)edge;
    return NULL;
}

struct loop *node_edge_loop(struct node_edge *edge)
{
    return edge->loop;
}

uint32_t node_edge_number(const struct node_edge *edge)
{
    (void)edge;
    return 0;
}

const struct node_cfg *node_config(const struct node *node)
{
    static const struct node_cfg cfg = {.machine = &APP_MACHINE,
                                        .http_names =
                                            "consul.example.com, https://other.example.com:8443/"};
    (void)node;
    return &cfg;
}

static void show(struct node_reading *reading)
{
    static struct table_txn txn; /* nobody reads by it */
    struct node_snapshot snapshot = {.txn = &txn, .index = fake.shown, .known_leader = true};
    fake.reads++;
    reading->done(reading, ERR_OK, &snapshot);
}

void node_deliver_changes(struct node_edge *edge, const struct node_snapshot *snapshot)
{
    (void)edge, (void)snapshot;
}

enum err node_read(struct node_edge *edge, const struct node_call *call,
                   enum node_consistency consistency, struct node_reading *reading)
{
    (void)edge, (void)call;
    if (consistency == NODE_CONSISTENT && fake.read_err != ERR_OK) {
        reading->done(reading, fake.read_err, NULL);
    } else if (consistency == NODE_CONSISTENT && fake.hold_reads) {
        fake.held_read = reading;
    } else {
        show(reading);
    }
    return ERR_OK;
}

enum err node_peek(struct node_edge *edge, raft_group_id group, node_peek_fn *fn, void *context)
{
    (void)edge, (void)group, (void)fn, (void)context;
    return ERR_STOPPING;
}

void node_read_cancel(struct node_edge *edge, struct node_reading *reading)
{
    (void)edge;
    if (reading == fake.held_read) {
        fake.held_read = NULL;
        fake.cancelled = true;
    }
}

struct node_held {
    struct node_snapshot snapshot;
};

static struct node_held the_held;

enum err node_hold(struct node_edge *edge, const struct node_snapshot *snapshot,
                   struct node_held **ret_held)
{
    (void)edge;
    the_held.snapshot = *snapshot;
    fake.holders++;
    *ret_held = &the_held;
    return ERR_OK;
}

const struct node_snapshot *node_held_snapshot(const struct node_held *held)
{
    return &held->snapshot;
}

void node_unhold(struct node_edge *edge, struct node_held *held)
{
    (void)edge;
    assert_ptr_equal(held, &the_held);
    assert_true(fake.holders > 0);
    fake.holders--;
}

void node_look_start(struct node_edge *edge, struct node_look *look)
{
    (void)edge;
    assert_in_range(fake.look_count, 0, 7);
    fake.looks[fake.look_count++] = look;
}

void node_look_stop(struct node_look *look)
{
    (void)look;
}

enum err node_watch_add(struct node_edge *edge, struct node_watch *watch, enum table_id table,
                        struct bytes key, bool prefix)
{
    (void)edge, (void)table, (void)key, (void)prefix;
    if (fake.watch_err != ERR_OK) {
        return fake.watch_err;
    }
    fake.watches[fake.watch_count++] = watch;
    return ERR_OK;
}

void node_watch_remove(struct node_edge *edge, struct node_watch *watch)
{
    (void)edge;
    for (uint32_t i = 0; i < fake.watch_count; i++) {
        if (fake.watches[i] == watch) {
            fake.watches[i] = fake.watches[--fake.watch_count];
            return;
        }
    }
    fail_msg("the watch is not registered");
}

void node_listen(struct node_edge *edge, struct node_listener *listener)
{
    (void)edge;
    fake.listener = listener;
}

void node_unlisten(struct node_edge *edge, struct node_listener *listener)
{
    (void)edge, (void)listener;
    fake.listener = NULL;
}

enum err node_propose(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                      struct bytes body, struct node_proposal *proposal)
{
    (void)edge, (void)kind, (void)body;
    assert_true(bytes_eq_str(call->principal, "anonymous"));
    if (fake.propose_err == ERR_OK) {
        fake.proposal = proposal;
    }
    return fake.propose_err;
}

void node_propose_cancel(struct node_edge *edge, struct node_proposal *proposal)
{
    (void)edge;
    assert_ptr_equal(proposal, fake.proposal);
    fake.proposal = NULL;
    fake.cancelled = true;
}

struct token_cache *node_callers(const struct node_edge *edge)
{
    (void)edge;
    return NULL; /* nobody is asked who they are */
}

void node_callers_set(struct node_edge *edge, struct token_cache *callers)
{
    (void)edge, (void)callers;
}

bool node_is_young(const struct node *node __attribute__((unused)))
{
    return false;
}

const uint8_t *node_key(const struct node *node)
{
    static const uint8_t key[NODE_KEY_BYTES] = {1};
    (void)node;
    return key;
}

uint32_t node_level(const struct node *node __attribute__((unused)))
{
    return 0;
}

bool node_is_cut_off(const struct node *node __attribute__((unused)))
{
    return false;
}

enum node_lack node_refuses_data(const struct node *node)
{
    (void)node;
    return fake.refuses_data ? NODE_LACKS_DISK : NODE_LACKS_NOTHING;
}

const char *node_lack_text(enum node_lack lack)
{
    return lack == NODE_LACKS_DISK ? "the disks are nearly full" : "";
}

static void answer_renewal(struct loop_call *call)
{
    (void)call;
    struct node_lease_update *update = fake.update;
    fake.update = NULL;
    update->done(update, fake.renew_answers[fake.renew_count++]);
}

enum err node_lease_renew(struct node_edge *edge, const struct node_call *call,
                          const struct node_lease *lease, struct node_lease_update *update)
{
    assert_true(call->deadline > 0);
    assert_int_equal(lease->status, REGISTRY_PASSING);
    if (fake.renew_err == ERR_OK) {
        fake.update = update;
        loop_defer(edge->loop, &fake.renewed, answer_renewal);
    }
    return fake.renew_err;
}

void node_lease_cancel(struct node_edge *edge, struct node_lease_update *update)
{
    (void)edge;
    assert_ptr_equal(update, fake.update);
    loop_call_cancel(&fake.renewed);
    fake.update = NULL;
    fake.cancelled = true;
}

static void tell_change(uint64_t index)
{
    struct apply_change change = {.table = TABLE_KV, .index = index};
    for (uint32_t i = 0; i < fake.watch_count; i++) {
        fake.watches[i]->changed(fake.watches[i], &change);
    }
}

/* ---- a door ---------------------------------------------------------------------------------- */

static struct web web;
static struct web_frontend door;
static struct api api; /* only its looks */
static bool closed;
static uint16_t port;

/* Uses up the time that a turn has for long work. */
static void work_long(void)
{
    clk_ns until = loop_clock() + CLK_MS(1);
    while (loop_clock() < until) {
    }
}

static enum err index_of(struct web_read *read, struct table_txn *txn, uint64_t *ret_index)
{
    (void)read, (void)txn;
    fake.index_asks++;
    if (fake.long_parts > 0) {
        fake.long_parts--;
        work_long();
        return ERR_INCOMPLETE;
    }
    *ret_index = fake.resource;
    return ERR_OK;
}

static void answer_read(struct web_read *read, const struct node_snapshot *snapshot, uint64_t index)
{
    http_respond_text(read->op.request, 200, "index %u shown %u", (unsigned)index,
                      (unsigned)snapshot->index);
}

static void start_read(struct http_request *request)
{
    struct web_read *read = web_op_new(&door, request, sizeof(*read));
    read->consistency = NODE_CONSISTENT;
    read->falls_back = bytes_eq_str(request->query.text, "any");
    read->told_by_topics = bytes_eq_str(request->query.text, "wait=told");
    read->min_index = request->query.text.len > 0 && !read->falls_back ? 10 : 0;
    read->wait_ms = 60000;
    read->topics[0] = (struct web_topic){.table = TABLE_KV, .prefix = true};
    read->topics[1] = (struct web_topic){.table = TABLE_SERVICES, .prefix = true};
    read->topic_count = 2;
    read->index = index_of;
    read->answer = answer_read;
    web_read_start(read);
}

/* An answer of so many numbers as the query says, a part for each. */
struct numbers {
    struct web_op op; /* first */
    struct web_ask ask;
    struct node_reading reading;
    struct web_stream stream;
    uint64_t wanted;
    uint64_t written;
};

static enum err write_number(struct web_stream *stream, const struct node_snapshot *snapshot)
{
    struct numbers *numbers = CONTAINER_OF(stream, struct numbers, stream);
    assert_int_equal(snapshot->index, 10);
    if (numbers->written == 0) {
        json_out_array(&stream->out);
    }
    json_out_u64(&stream->out, numbers->written++);
    if (numbers->written < numbers->wanted) {
        work_long();
        return ERR_INCOMPLETE;
    }
    json_out_array_end(&stream->out);
    return ERR_OK;
}

/* It looks for long, and there is nothing. */
static enum err find_nothing(struct web_stream *stream, const struct node_snapshot *snapshot)
{
    struct numbers *numbers = CONTAINER_OF(stream, struct numbers, stream);
    (void)snapshot;
    stream->empty = true;
    work_long();
    return ++numbers->written < numbers->wanted ? ERR_INCOMPLETE : ERR_NOT_FOUND;
}

static void answer_nothing(struct web_stream *stream)
{
    struct numbers *numbers = CONTAINER_OF(stream, struct numbers, stream);
    http_respond_text(numbers->ask.http, 404, "there are no numbers");
}

static void on_numbers(struct node_reading *reading, enum err err,
                       const struct node_snapshot *snapshot)
{
    assert_int_equal(err, ERR_OK);
    struct numbers *numbers = CONTAINER_OF(reading, struct numbers, reading);
    const struct http_field field = {BYTES_LITERAL("X-Kind"), BYTES_LITERAL("numbers")};
    bool is_nothing = bytes_eq_str(numbers->ask.http->path, "/nothing");
    numbers->stream.write = is_nothing ? find_nothing : write_number;
    numbers->stream.missing = answer_nothing;
    assert_int_equal(web_stream_start(&numbers->stream, &numbers->ask, snapshot, &field, 1),
                     ERR_OK);
}

static void start_stream(struct http_request *request)
{
    struct numbers *numbers = web_op_new(&door, request, sizeof(*numbers));
    numbers->ask = (struct web_ask){.frontend = &door, .http = request};
    numbers->reading.done = on_numbers;
    assert_int_equal(text_parse_u64(request->query.text, &numbers->wanted), ERR_OK);
    show(&numbers->reading);
}

static void answer_write(struct web_write *write, const struct node_result *result)
{
    http_respond_text(write->op.request, 200, "value %u", (unsigned)result->verdict.value);
}

static void start_write(struct http_request *request)
{
    const struct web_ask ask = {.frontend = &door, .http = request};
    if (web_refuse_data(&ask)) {
        return;
    }
    struct web_write *write = web_op_new(&door, request, sizeof(*write));
    write->done = answer_write;
    web_write_start(write, ERR_OK, 1, request->body);
}

static void answer_renew(struct web_renew *renew, enum err err)
{
    http_respond_text(renew->op.request, err == ERR_OK ? 200 : 404, "%s", err_name(err));
}

static void start_renew(struct http_request *request)
{
    struct web_renew *renew = web_op_new(&door, request, sizeof(*renew));
    renew->lease = (struct node_lease){.status = REGISTRY_PASSING};
    renew->done = answer_renew;
    web_renew_start(renew);
}

static enum err work(struct api_look *look, struct table_txn *txn)
{
    (void)look, (void)txn;
    return ERR_OK;
}

static void answer_look(struct api_look *look)
{
    http_respond_text(look->op.request, 200, "looked");
}

static void start_look(struct web_frontend *self, struct http_request *request)
{
    struct api_look *look = web_op_new(self, request, sizeof(*look));
    look->consistency = NODE_CONSISTENT;
    look->work = work;
    look->answer = answer_look;
    look->lasts = bytes_eq_str(request->query.text, "lasts");
    api_look_start(look);
}

static void on_request(struct web_frontend *self, struct http_request *request)
{
    assert_ptr_equal(self, &door);
    if (bytes_eq_str(request->path, "/read")) {
        start_read(request);
    } else if (bytes_eq_str(request->path, "/write")) {
        start_write(request);
    } else if (bytes_eq_str(request->path, "/stream") || bytes_eq_str(request->path, "/nothing")) {
        start_stream(request);
    } else {
        start_renew(request);
    }
}

static void on_web_closed(struct web *self)
{
    (void)self;
    closed = true;
}

static int set_up(void **state)
{
    (void)state;
    struct net_addr addr;
    struct err_note note = {0};
    struct web_config config = WEB_CONFIG_DEFAULT;
    config.waiting_max = 2;
    memset(&fake, 0, sizeof(fake));
    closed = false;
    fake.shown = 10;
    fake.resource = 10;
    fake.edge.loop = test_loop();
    door = (struct web_frontend){.errors = WEB_ERRORS_PLAIN, .on_request = on_request};
    web_open(&web, &fake.edge, &config);
    web_mount(&web, BYTES_LITERAL("/"), &door);
    api = (struct api){.frontend = {.errors = WEB_ERRORS_JSON, .on_request = start_look}};
    list_init(&api.looks_waiting);
    web_mount(&web, BYTES_LITERAL("/look"), &api.frontend);
    assert_int_equal(net_addr_make(BYTES_LITERAL("127.0.0.1"), 0, &addr), ERR_OK);
    assert_int_equal(http_server_listen(&web.server, &addr, NULL, false, &note), ERR_OK);
    addr = http_server_addr(&web.server, 0);
    port = net_addr_port(&addr);
    return 0;
}

static void close_web(void)
{
    web_close(&web, on_web_closed);
    LOOP_UNTIL(fake.edge.loop, closed);
}

static int tear_down(void **state)
{
    (void)state;
    if (!closed) {
        close_web();
    }
    assert_int_equal(fake.watch_count, 0);
    assert_int_equal(fake.holders, 0);
    assert_int_equal(loop_active_count(fake.edge.loop), 0);
    loop_free(fake.edge.loop);
    return 0;
}

/* ---- clients --------------------------------------------------------------------------------- */

struct client {
    int fd;
    bool ended;
    size_t len;
    char text[2048];
};

static struct client ask_with(const char *path, const char *fields)
{
    struct net_addr addr;
    char head[512];
    struct client client = {.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
    assert_int_equal(net_addr_make(BYTES_LITERAL("127.0.0.1"), port, &addr), ERR_OK);
    assert_int_equal(connect(client.fd, &addr.sa.any, addr.len), 0);
    int len = snprintf(head, sizeof(head), "GET %s HTTP/1.1\r\n%sConnection: close\r\n\r\n", path,
                       fields);
    assert_int_equal(send(client.fd, head, (size_t)len, MSG_NOSIGNAL), len);
    return client;
}

static struct client ask(const char *path)
{
    return ask_with(path, "Host: x\r\n");
}

static bool has_ended(struct client *client)
{
    while (!client->ended) {
        ssize_t n = recv(client->fd, client->text + client->len,
                         sizeof(client->text) - 1 - client->len, MSG_DONTWAIT);
        if (n < 0 && errno == EAGAIN) {
            return false;
        }
        client->ended = n <= 0;
        client->len += n > 0 ? (size_t)n : 0;
    }
    return true;
}

static void hang_up(struct client *client)
{
    assert_int_equal(close(client->fd), 0);
}

/* Waits for the end of the answer; it must have this part ("": no answer at all). */
static void expect(struct client *client, const char *part)
{
    LOOP_UNTIL(fake.edge.loop, has_ended(client));
    if (strstr(client->text, part) == NULL || (part[0] == '\0' && client->len > 0)) {
        fail_msg("wanted %s, got %s", part, client->text);
    }
    hang_up(client);
}

static void until_waiting(int64_t count)
{
    LOOP_UNTIL(fake.edge.loop, metric_gauge_get(&web.waiting) == count);
}

/* ---- browsers -------------------------------------------------------------------------------- */

static void pages_from_elsewhere_are_refused(void **state)
{
    (void)state;
#define MOZILLA "User-Agent: Mozilla/5.0 (X11)\r\nAccept-Language: en\r\n"

    static const struct {
        const char *fields;
        const char *answer; /* a part of it */
    } cases[] = {
        /* programs, whatever they ask for */
        {"Host: evil.example\r\n", " 200 "},
        {"Host: evil.example:8500\r\nUser-Agent: curl/7.88.1\r\nAccept-Language: *\r\n", " 200 "},
        {"Host: db.example\r\nUser-Agent: Mozilla/5.0 (Windows NT) PowerShell/7.4\r\n", " 200 "},
        /* a name that somebody lets lead here */
        {"Host: evil.example:8500\r\nOrigin: http://evil.example:8500\r\n", "foreign_host"},
        {"Host: evil.example:8500\r\n" MOZILLA, "foreign_host"},
        {"Host: evil.example\r\nSec-Fetch-Site: same-origin\r\n", "foreign_host"},
        /* a page from elsewhere */
        {"Host: 127.0.0.1:8500\r\nOrigin: https://evil.example\r\n", "foreign_origin"},
        {"Host: localhost:8500\r\nOrigin: http://localhost:3000\r\n", "foreign_origin"},
        {"Host: localhost:8500\r\nOrigin: null\r\n", "foreign_origin"},
        {"Host: [::1]:8500\r\nSec-Fetch-Site: cross-site\r\n", "foreign_origin"},
        {"Host: 10.0.0.1\r\nSec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: navigate\r\n"
         "Sec-Fetch-Dest: iframe\r\n",
         "foreign_origin"},
        /* pages of our own, links, and who types the address */
        {"Host: 127.0.0.1:8500\r\nOrigin: http://127.0.0.1:8500\r\n", " 200 "},
        {"Host: [::1]:8500\r\nOrigin: http://[::1]:8500\r\n", " 200 "},
        {"Host: server1:8500\r\n" MOZILLA, " 200 "},
        {"Host: server1.lab.internal\r\nOrigin: http://server1.lab.internal\r\n", " 200 "},
        {"Host: localhost:8500\r\nSec-Fetch-Site: none\r\n" MOZILLA, " 200 "},
        {"Host: localhost\r\nSec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: navigate\r\n"
         "Sec-Fetch-Dest: document\r\n",
         " 200 "},
        /* a name that the operator has given, also in front of a proxy */
        {"Host: Consul.example.com\r\nOrigin: https://consul.example.com\r\n", " 200 "},
        {"Host: 127.0.0.1:8500\r\nOrigin: https://other.example.com:8443\r\n", " 200 "},
        {"Host: example.com\r\n" MOZILLA, "foreign_host"},
    };

#undef MOZILLA
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct client client = ask_with("/read", cases[i].fields);
        expect(&client, cases[i].answer);
    }
}

/* ---- reads ----------------------------------------------------------------------------------- */

static void read_answers_at_once_without_an_index(void **state)
{
    (void)state;
    struct client client = ask("/read");
    expect(&client, "index 10 shown 10");
}

static void index_of_another_life_is_not_waited_for_long(void **state)
{
    (void)state;
    fake.shown = 7;
    fake.resource = 5;
    clk_ns began = loop_clock();
    struct client client = ask("/read?wait"); /* for more than 10, a minute */
    expect(&client, "index 5 shown 7");
    assert_in_range(loop_clock() - began, CLK_S(4), CLK_S(40));
}

static void wait_ends_when_the_index_has_grown(void **state)
{
    (void)state;
    struct client client = ask("/read?wait");
    until_waiting(1);
    assert_int_equal(fake.watch_count, 2);
    /* A change that leaves the index where it is does not end it. */
    fake.shown = 11;
    tell_change(11);
    LOOP_UNTIL(fake.edge.loop, metric_get(&web.woken) == 1);
    assert_int_equal(metric_gauge_get(&web.waiting), 1);
    fake.shown = 12;
    fake.resource = 12;
    tell_change(12);
    expect(&client, "index 12 shown 12");
    assert_int_equal(metric_gauge_get(&web.waiting), 0);
}

static void waiting_reads_share_one_look_per_turn(void **state)
{
    (void)state;
    struct client first = ask("/read?wait");
    struct client second = ask("/read?wait");
    until_waiting(2);
    uint32_t before = fake.reads;
    web.config.turn_time = CLK_S(60); /* however slow this machine is */
    fake.shown = 11;
    fake.resource = 11;
    tell_change(11);
    tell_change(11);
    expect(&first, "index 11");
    expect(&second, "index 11");
    assert_int_equal(fake.reads, before + 1);
}

static void change_that_no_snapshot_shows_yet_is_looked_at_again(void **state)
{
    (void)state;
    struct client client = ask("/read?wait");
    until_waiting(1);
    tell_change(11); /* shown is still 10 */
    LOOP_UNTIL(fake.edge.loop, metric_get(&web.woken) >= 3);
    fake.shown = 11;
    fake.resource = 11; /* nobody tells again */
    expect(&client, "index 11 shown 11");
}

static void change_during_the_first_read_is_not_lost(void **state)
{
    (void)state;
    fake.hold_reads = true;
    struct client client = ask("/read?wait");
    LOOP_UNTIL(fake.edge.loop, fake.held_read != NULL);
    tell_change(11);
    show(fake.held_read); /* an old snapshot */
    assert_int_equal(metric_gauge_get(&web.waiting), 1);
    fake.shown = 11;
    fake.resource = 11;
    expect(&client, "index 11");
}

static void lost_changes_make_every_wait_look_again(void **state)
{
    (void)state;
    struct client client = ask("/read?wait");
    until_waiting(1);
    fake.shown = 11;
    fake.resource = 11;
    fake.listener->event(fake.listener, NODE_EVENT_LEADER);
    assert_int_equal(metric_get(&web.woken), 0);
    fake.listener->event(fake.listener, NODE_EVENT_LAGGED);
    expect(&client, "index 11");
}

static void wait_that_is_told_all_does_not_look_again(void **state)
{
    (void)state;
    struct client client = ask("/read?wait=told");
    until_waiting(1);
    assert_int_equal(fake.index_asks, 1);
    tell_change(11); /* no snapshot shows it yet */
    LOOP_UNTIL(fake.edge.loop, metric_get(&web.woken) >= 2);
    fake.shown = 12;
    expect(&client, "index 11 shown 12");
    assert_int_equal(fake.index_asks, 1);
}

static void wait_ends_though_changes_never_pause(void **state)
{
    (void)state;
    struct client client = ask("/read?wait=told");
    until_waiting(1);
    fake.shown = 11;
    tell_change(11);
    tell_change(12); /* which is not shown yet */
    expect(&client, "index 11 shown 11");
}

static void wait_that_was_told_all_looks_again_when_changes_were_lost(void **state)
{
    (void)state;
    struct client client = ask("/read?wait=told");
    until_waiting(1);
    fake.shown = 11;
    fake.resource = 11;
    fake.listener->event(fake.listener, NODE_EVENT_LAGGED);
    expect(&client, "index 11");
}

static void others_are_served_while_an_index_is_looked_for(void **state)
{
    (void)state;
    fake.long_parts = 20;
    struct client client = ask("/read?wait=told");
    LOOP_UNTIL(fake.edge.loop, fake.holders == 1);
    struct client other = ask("/write");
    LOOP_UNTIL(fake.edge.loop, fake.proposal != NULL);
    assert_true(fake.long_parts > 0);
    tell_change(11);
    until_waiting(1); /* by the state that it holds */
    fake.shown = 11;
    expect(&client, "index 11 shown 11");
    hang_up(&other);
}

static void long_answer_is_made_in_slices(void **state)
{
    (void)state;
    struct client client = ask("/stream?20");
    LOOP_UNTIL(fake.edge.loop, fake.holders == 1);
    struct client other = ask("/write");
    LOOP_UNTIL(fake.edge.loop, fake.proposal != NULL);
    assert_int_equal(fake.holders, 1);
    expect(&client, "\r\nX-Kind: numbers\r\nTransfer-Encoding: chunked\r\n");
    assert_non_null(strstr(client.text, "[0,1,2"));
    assert_non_null(strstr(client.text, ",19]\r\n0\r\n\r\n"));
    hang_up(&other);
}

static void short_answer_has_its_length(void **state)
{
    (void)state;
    struct client client = ask("/stream?1");
    expect(&client, "\r\nContent-Length: 3\r\n");
    assert_non_null(strstr(client.text, "\r\n\r\n[0]"));
}

static void long_look_that_finds_nothing_says_so(void **state)
{
    (void)state;
    struct client client = ask("/nothing?20");
    LOOP_UNTIL(fake.edge.loop, fake.holders == 1);
    expect(&client, "there are no numbers");
    assert_non_null(strstr(client.text, "HTTP/1.1 404 "));
    assert_int_equal(fake.holders, 0);
}

static void client_that_leaves_ends_its_long_answer(void **state)
{
    (void)state;
    struct client client = ask("/stream?1000000");
    LOOP_UNTIL(fake.edge.loop, fake.holders == 1);
    hang_up(&client);
    LOOP_UNTIL(fake.edge.loop, fake.holders == 0);
    struct client next = ask("/stream?20"); /* the turn after that has nothing to do */
    expect(&next, ",19]");
}

struct resting {
    struct node_reading reading;
    struct web_slice slice;
    bool ended;
};

static enum err rest(struct web_slice *slice, const struct node_snapshot *snapshot)
{
    (void)snapshot;
    web_slice_rest(slice);
    return ERR_INCOMPLETE;
}

static void on_rested(struct web_slice *slice, enum err err, const struct node_snapshot *snapshot)
{
    assert_int_equal(err, ERR_TIMEOUT);
    assert_int_equal(snapshot->index, 10);
    CONTAINER_OF(slice, struct resting, slice)->ended = true;
}

static void start_resting(struct node_reading *reading, enum err err,
                          const struct node_snapshot *snapshot)
{
    struct resting *resting = CONTAINER_OF(reading, struct resting, reading);
    assert_int_equal(err, ERR_OK);
    assert_int_equal(web_slice_start(&web, &resting->slice, snapshot), ERR_INCOMPLETE);
}

/* Its client reads a little now and then, and the store could reuse no page for as long. */
static void no_answer_keeps_its_snapshot_for_ever(void **state)
{
    (void)state;
    struct resting resting = {.reading = {.done = start_resting},
                              .slice = {.part = rest, .done = on_rested}};
    web.config.held_max = CLK_MS(10);
    show(&resting.reading);
    assert_int_equal(fake.holders, 1);
    LOOP_UNTIL(fake.edge.loop, resting.ended);
    assert_int_equal(fake.holders, 0);
}

/* As the rounds of Eureka's door, which no request has asked for. */
static void closing_ends_a_slice_that_is_no_requests(void **state)
{
    (void)state;
    struct resting resting = {.reading = {.done = start_resting},
                              .slice = {.part = rest, .done = on_rested}};
    show(&resting.reading);
    web_slice_resume(&resting.slice);
    close_web();
    assert_false(resting.ended);
    assert_int_equal(web_slice_start(&web, &resting.slice, NULL), ERR_STOPPING);
}

static void stopping_node_answers_what_waits(void **state)
{
    (void)state;
    struct client client = ask("/read?wait");
    until_waiting(1);
    fake.listener->event(fake.listener, NODE_EVENT_STOPPING);
    expect(&client, "index 10");
}

static void too_many_waits_are_refused_as_busy(void **state)
{
    (void)state;
    struct client first = ask("/read?wait");
    struct client second = ask("/read?wait");
    until_waiting(2);
    struct client third = ask("/read?wait");
    expect(&third, "HTTP/1.1 429 ");
    hang_up(&first);
    hang_up(&second);
    until_waiting(0);
}

static void busy_says_when_to_come_back(void **state)
{
    (void)state;
    fake.watch_err = ERR_FULL;
    struct client client = ask("/read?wait");
    LOOP_UNTIL(fake.edge.loop, has_ended(&client));
    assert_non_null(strstr(client.text, "HTTP/1.1 429 "));
    assert_non_null(strstr(client.text, "Retry-After: 1\r\n"));
    expect(&client, "X-Flotilla-Reason: full\r\n");
}

static void read_without_a_leader_is_an_error(void **state)
{
    (void)state;
    fake.read_err = ERR_NO_LEADER;
    struct client client = ask("/read?wait");
    LOOP_UNTIL(fake.edge.loop, has_ended(&client));
    assert_non_null(strstr(client.text, "HTTP/1.1 500 "));
    expect(&client, "\r\n\r\nNo cluster leader");
}

static void read_falls_back_without_a_leader_but_not_behind_one(void **state)
{
    (void)state;
    fake.read_err = ERR_TIMEOUT;
    struct client behind = ask("/read?any");
    expect(&behind, "X-Flotilla-Reason: timeout\r\n");
    fake.read_err = ERR_NO_LEADER;
    struct client alone = ask("/read?any");
    expect(&alone, "HTTP/1.1 200 ");
}

static void client_that_left_takes_its_watches_along(void **state)
{
    (void)state;
    struct client client = ask("/read?wait");
    until_waiting(1);
    hang_up(&client);
    until_waiting(0);
    assert_int_equal(fake.watch_count, 0);
}

static void client_that_left_during_the_first_read_does_not_wait(void **state)
{
    (void)state;
    fake.hold_reads = true;
    struct client client = ask("/read?wait");
    LOOP_UNTIL(fake.edge.loop, fake.held_read != NULL);
    hang_up(&client);
    LOOP_UNTIL(fake.edge.loop, metric_get(&web.server.stats.gone) == 1);
    show(fake.held_read);
    assert_int_equal(metric_gauge_get(&web.waiting), 0);
    assert_int_equal(fake.watch_count, 0);
}

/* ---- writes ---------------------------------------------------------------------------------- */

static void expect_write(enum err err, const struct node_result *result, const char *part)
{
    fake.proposal = NULL;
    struct client client = ask("/write");
    LOOP_UNTIL(fake.edge.loop, fake.proposal != NULL);
    fake.proposal->done(fake.proposal, err, result);
    expect(&client, part);
}

static void write_is_answered_by_its_verdict(void **state)
{
    (void)state;
    struct node_result good = {.index = 5, .verdict = {.value = 7}};
    struct node_result bad = {.index = 5, .verdict = {.err = ERR_CONFLICT, .reason = "not so"}};
    struct node_result old = {.index = 5, .duplicate = true};
    expect_write(ERR_OK, &good, "value 7");
    expect_write(ERR_OK, &bad, "X-Flotilla-Reason: conflict\r\n");
    expect_write(ERR_OK, &bad, "\r\n\r\nnot so");
    expect_write(ERR_OK, &old, "the outcome is unknown");
    expect_write(ERR_UNKNOWN, NULL, "the outcome is unknown");
    expect_write(ERR_NO_LEADER, NULL, "No cluster leader");
    expect_write(ERR_FULL, NULL, "HTTP/1.1 429 ");
}

static void unknown_outcome_does_not_invite_to_try_again(void **state)
{
    (void)state;
    struct client client = ask("/write");
    LOOP_UNTIL(fake.edge.loop, fake.proposal != NULL);
    fake.proposal->done(fake.proposal, ERR_UNKNOWN, NULL);
    LOOP_UNTIL(fake.edge.loop, has_ended(&client));
    assert_null(strstr(client.text, "Retry-After"));
    expect(&client, "HTTP/1.1 500 ");
}

static void write_that_is_not_taken_is_refused(void **state)
{
    (void)state;
    fake.propose_err = ERR_FULL;
    struct client client = ask("/write");
    expect(&client, "HTTP/1.1 429 ");
}

static void data_is_refused_while_disks_are_nearly_full(void **state)
{
    (void)state;
    fake.refuses_data = true;
    struct client client = ask("/write");
    expect(&client, "HTTP/1.1 507 ");
    assert_null(fake.proposal);
}

static void write_goes_on_when_its_client_has_left(void **state)
{
    (void)state;
    struct node_result good = {.index = 5};
    struct client client = ask("/write");
    LOOP_UNTIL(fake.edge.loop, fake.proposal != NULL);
    hang_up(&client);
    LOOP_UNTIL(fake.edge.loop, metric_get(&web.server.stats.gone) == 1);
    assert_false(fake.cancelled);
    fake.proposal->done(fake.proposal, ERR_OK, &good);
}

/* ---- renewals -------------------------------------------------------------------------------- */

static void renewal_is_tried_again_while_that_helps(void **state)
{
    (void)state;
    fake.renew_answers[0] = ERR_FULL;
    fake.renew_answers[1] = ERR_TIMEOUT;
    fake.renew_answers[2] = ERR_NOT_FOUND;
    fake.renew_answers[3] = ERR_OK;
    struct client client = ask("/renew");
    expect(&client, "\r\n\r\nok");
    assert_int_equal(fake.renew_count, 4);
    assert_int_equal(fake.reads, 1); /* it caught up with the leader before it asked again */
}

static void missing_check_is_certain_after_catching_up(void **state)
{
    (void)state;
    fake.renew_answers[0] = ERR_NOT_FOUND;
    fake.renew_answers[1] = ERR_NOT_FOUND;
    struct client client = ask("/renew");
    expect(&client, "\r\n\r\nnot_found");
    assert_int_equal(fake.renew_count, 2);
}

static void missing_check_is_not_certain_without_a_leader(void **state)
{
    (void)state;
    fake.renew_answers[0] = ERR_NOT_FOUND;
    fake.read_err = ERR_NO_LEADER;
    struct client client = ask("/renew");
    expect(&client, "\r\n\r\nno_leader");
}

static void renewal_that_is_not_taken_is_told(void **state)
{
    (void)state;
    fake.renew_err = ERR_STOPPING;
    struct client client = ask("/renew");
    expect(&client, "\r\n\r\nstopping");
}

/* ---- long looks ------------------------------------------------------------------------------ */

enum {
    LOOKS = 4 /* that run at once */
};

/* As many as may run, each with its client. */
static void fill_looks(struct client clients[LOOKS])
{
    for (uint32_t i = 0; i < LOOKS; i++) {
        clients[i] = ask("/look");
        LOOP_UNTIL(fake.edge.loop, fake.look_count == i + 1);
    }
}

static size_t looks_that_wait(void)
{
    size_t count = 0;
    LIST_FOREACH (link, &api.looks_waiting) {
        count++;
    }
    return count;
}

static void look_whose_client_left_before_its_turn_is_dropped(void **state)
{
    (void)state;
    struct client running[LOOKS];
    fill_looks(running);
    struct client reading = ask("/look");
    struct client changing = ask("/look?lasts");
    LOOP_UNTIL(fake.edge.loop, looks_that_wait() == 2);
    hang_up(&reading);
    hang_up(&changing);
    LOOP_UNTIL(fake.edge.loop, metric_get(&web.server.stats.gone) == 2);
    assert_int_equal(looks_that_wait(), 1);
    /* So is one whose client left while the edge caught up. */
    fake.hold_reads = true;
    struct client early = ask("/look");
    LOOP_UNTIL(fake.edge.loop, fake.held_read != NULL);
    hang_up(&early);
    LOOP_UNTIL(fake.edge.loop, metric_get(&web.server.stats.gone) == 3);
    show(fake.held_read);
    assert_int_equal(looks_that_wait(), 1);
    for (uint32_t i = 0; i < LOOKS; i++) {
        fake.looks[i]->done(fake.looks[i], ERR_OK);
        expect(&running[i], "looked");
    }
    assert_int_equal(fake.look_count, LOOKS + 1);
    fake.looks[LOOKS]->done(fake.looks[LOOKS], ERR_OK);
    LOOP_UNTIL(fake.edge.loop, api.looks == 0);
}

static void closing_starts_no_look_that_waits(void **state)
{
    (void)state;
    struct client running[LOOKS];
    fill_looks(running);
    struct client waiting = ask("/look");
    LOOP_UNTIL(fake.edge.loop, looks_that_wait() == 1);
    close_web();
    assert_int_equal(fake.look_count, LOOKS);
    expect(&waiting, "");
    for (uint32_t i = 0; i < LOOKS; i++) {
        expect(&running[i], "");
    }
}

/* ---- the end --------------------------------------------------------------------------------- */

static void closing_gives_up_what_is_under_way(void **state)
{
    (void)state;
    struct client waiting = ask("/read?wait");
    until_waiting(1);
    struct client writing = ask("/write");
    LOOP_UNTIL(fake.edge.loop, fake.proposal != NULL);
    fake.hold_reads = true;
    struct client reading = ask("/read");
    LOOP_UNTIL(fake.edge.loop, fake.held_read != NULL);
    close_web();
    assert_true(fake.cancelled);
    assert_null(fake.proposal);
    assert_null(fake.held_read);
    assert_null(fake.listener);
    expect(&waiting, "");
    expect(&writing, "");
    expect(&reading, "");
}

#define OPS_TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        OPS_TEST(pages_from_elsewhere_are_refused),
        OPS_TEST(read_answers_at_once_without_an_index),
        OPS_TEST(index_of_another_life_is_not_waited_for_long),
        OPS_TEST(wait_ends_when_the_index_has_grown),
        OPS_TEST(waiting_reads_share_one_look_per_turn),
        OPS_TEST(change_that_no_snapshot_shows_yet_is_looked_at_again),
        OPS_TEST(change_during_the_first_read_is_not_lost),
        OPS_TEST(lost_changes_make_every_wait_look_again),
        OPS_TEST(wait_that_is_told_all_does_not_look_again),
        OPS_TEST(wait_ends_though_changes_never_pause),
        OPS_TEST(wait_that_was_told_all_looks_again_when_changes_were_lost),
        OPS_TEST(others_are_served_while_an_index_is_looked_for),
        OPS_TEST(long_answer_is_made_in_slices),
        OPS_TEST(no_answer_keeps_its_snapshot_for_ever),
        OPS_TEST(closing_ends_a_slice_that_is_no_requests),
        OPS_TEST(short_answer_has_its_length),
        OPS_TEST(long_look_that_finds_nothing_says_so),
        OPS_TEST(client_that_leaves_ends_its_long_answer),
        OPS_TEST(stopping_node_answers_what_waits),
        OPS_TEST(too_many_waits_are_refused_as_busy),
        OPS_TEST(busy_says_when_to_come_back),
        OPS_TEST(read_without_a_leader_is_an_error),
        OPS_TEST(read_falls_back_without_a_leader_but_not_behind_one),
        OPS_TEST(client_that_left_takes_its_watches_along),
        OPS_TEST(client_that_left_during_the_first_read_does_not_wait),
        OPS_TEST(write_is_answered_by_its_verdict),
        OPS_TEST(unknown_outcome_does_not_invite_to_try_again),
        OPS_TEST(write_that_is_not_taken_is_refused),
        OPS_TEST(data_is_refused_while_disks_are_nearly_full),
        OPS_TEST(write_goes_on_when_its_client_has_left),
        OPS_TEST(renewal_is_tried_again_while_that_helps),
        OPS_TEST(missing_check_is_certain_after_catching_up),
        OPS_TEST(missing_check_is_not_certain_without_a_leader),
        OPS_TEST(renewal_that_is_not_taken_is_told),
        OPS_TEST(look_whose_client_left_before_its_turn_is_dropped),
        OPS_TEST(closing_starts_no_look_that_waits),
        OPS_TEST(closing_gives_up_what_is_under_way),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
