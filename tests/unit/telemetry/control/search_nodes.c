/* control/search on three whole nodes, with their lines in control/logstore_controller. */
#include "search/search_wire.h"

#include "jobs/jobs.h"
#include "logs_node.h"
#include "member/member.h"
#include "node_test.h"
#include "search_model.h"

#include <glob.h>
#include <semaphore.h>
#include <stdio.h>
#include <unistd.h>

enum {
    NODES = 3,
    TRIES = 600,
    DASHBOARD = 30,
    FLOOD = 2100,
    BULK_UNITS = 10,
    BULK_LINES = 12,
    BULK_LINE_BYTES = 100000,
    RETENTION_S = 3600
};

static struct test_cluster cluster;
static struct gossip *gossips[NODES]; /* the store has its members from there */
static struct logstore_controller *logs[NODES];
static struct search_service *searches[NODES];
static struct model model;
static sem_t hogs_may_end;

struct url_fetch_request {
    void (*fn)(void *self);
    void *self;
};

static void run_request(void *self)
{
    struct url_fetch_request *request = self;
    request->fn(request->self);
    signal_done(NULL);
}

static void on_controller_thread(uint32_t node, void (*fn)(void *self), void *self)
{
    struct url_fetch_request request = {fn, self};
    assert_int_equal(node_edge_post(node_duties(cluster.nodes[node]), run_request, &request),
                     ERR_OK);
    wait_done();
}

/* ---- lines ----------------------------------------------------------------------------------- */

struct put_operation {
    struct logstore_put_request put; /* first */
    uint32_t node;
    enum err err;
};

static void on_put(struct logstore_put_request *put, enum err err)
{
    ((struct put_operation *)put)->err = err;
    signal_done(NULL);
}

static void do_put(void *self)
{
    struct put_operation *putting = self;
    logstore_controller_put(logs[putting->node], &putting->put);
}

static void put(uint32_t node, const struct buf *record)
{
    struct put_operation putting = {.put = {.record = buf_bytes(record), .done = on_put},
                                    .node = node};
    on_controller_thread(node, do_put, &putting);
    wait_done();
    assert_int_equal(putting.err, ERR_OK);
}

static void put_bulk(uint32_t node, const char *app, int64_t time, size_t lines, size_t bytes)
{
    struct buf record;
    model_bulk(&record, app, time, lines, bytes);
    put(node, &record);
    buf_done(&record);
}

/* ---- searches -------------------------------------------------------------------------------- */

struct test_search {
    struct search search; /* first */
    struct search_request question;
    uint32_t node;
    enum err err;
    char why[ERR_NOTE_MAX];
    char *shown;
    size_t line_count;
    char warnings[2048];
    bool is_partial;
    const struct search_result *kept;
};

static void on_found(struct search *search, enum err err, const struct search_result *result,
                     const char *why)
{
    struct test_search *test_search = (struct test_search *)search;
    test_search->err = err;
    (void)snprintf(test_search->why, sizeof(test_search->why), "%s", why);
    if (err == ERR_OK) {
        test_search->kept = result;
        test_search->shown = model_shown(&model, result);
        test_search->line_count = result->line_count;
        test_search->is_partial = result->is_partial;
        for (size_t i = 0, len = 0; i < result->warning_count; i++) {
            len +=
                (size_t)snprintf(test_search->warnings + len, sizeof(test_search->warnings) - len,
                                 "%s\n", result->warnings[i]);
        }
    }
    signal_done(NULL);
}

static void do_start(void *self)
{
    struct test_search *test_search = self;
    const struct search_request *question = &test_search->question;
    struct search *search = &test_search->search;
    *search = (struct search){.kind = question->kind,
                              .texts = question->texts,
                              .text_count = question->text_count,
                              .grid = question->grid,
                              .limit = question->limit,
                              .backward = question->backward,
                              .time = search->time,
                              .keeps_result = search->keeps_result,
                              .is_urgent = search->is_urgent,
                              .done = on_found};
    mem_free(test_search->shown);
    test_search->shown = NULL;
    test_search->warnings[0] = '\0';
    test_search->err = search_start(searches[test_search->node],
                                    node_edge_at(cluster.nodes[test_search->node], 0), search);
}

static void do_cancel(void *self)
{
    search_cancel(self);
}

static void run_search(struct test_search *search)
{
    test_on_edge(cluster.nodes[search->node], do_start, search);
    wait_done();
}

static struct test_search make_test_search(uint32_t node, const char *text, uint32_t limit)
{
    return (struct test_search){.node = node,
                                .question = {.limit = limit,
                                             .grid = {0, model.zero + 100 * SECOND, 0},
                                             .texts = {bytes_of_str(text)},
                                             .text_count = 1}};
}

/* The warning about an unreachable node whose reported data was all read from replicas. */
static const char IF_RUNNING[] = "if it is still running";

/* Queries until there are so many warnings and this is in them: on a machine that is busy enough
 * any node may be silent. */
static void search_until_warnings(struct test_search *search, size_t count, const char *warning)
{
    for (int i = 0; i < TRIES; i++) {
        run_search(search);
        assert_int_equal(search->err, ERR_OK);
        size_t warnings = 0;
        for (const char *at = search->warnings; *at != '\0'; at++) {
            warnings += *at == '\n' ? 1 : 0;
        }
        if (warnings == count && strstr(search->warnings, warning) != NULL) {
            assert_int_equal(search->is_partial, count > 0 && strcmp(warning, IF_RUNNING) != 0);
            return;
        }
        (void)usleep(50000);
    }
    fail_msg("not %zu warnings with \"%s\" but: %s", count, warning, search->warnings);
}

static void shows_the_model(uint32_t node, enum model_query query, size_t count,
                            const char *warning)
{
    struct test_search search = {.node = node, .question = model_search_request(&model, query)};
    search_until_warnings(&search, count, warning);
    char *expected = model_expected(&model, query, &search.question);
    assert_string_equal(search.shown, expected);
    mem_free(expected);
    mem_free(search.shown);
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static void start_searches(uint32_t node)
{
    assert_int_equal(searches_start(cluster.nodes[node], logs[node], &searches[node]), ERR_OK);
}

static void stop_searches(uint32_t node)
{
    if (searches[node] != NULL) {
        searches_stop(searches[node], signal_done, NULL);
        wait_done();
        searches[node] = NULL;
        metrics_init(node_metrics(cluster.nodes[node])); /* entries have gone with them */
    }
}

static void start_lines(uint32_t node)
{
    const struct logstore_controller_cfg cfg = {.retention_ms = (uint64_t)RETENTION_S * 1000};
    struct err_note note = {{0}};
    assert_int_equal(logstore_controller_start(cluster.nodes[node], &cfg, &logs[node], &note),
                     ERR_OK);
    start_searches(node);
}

static void stop_lines(uint32_t node)
{
    stop_searches(node);
    logstore_controller_stop(logs[node], signal_done, NULL);
    wait_done();
}

static void close_node(uint32_t node)
{
    if (cluster.nodes[node] != NULL) {
        stop_lines(node);
        gossip_stop(gossips[node], signal_done, NULL);
        wait_done();
        test_cluster_stop(&cluster, node);
    }
}

static void name_member(uint32_t node, const char *name)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    test_status(cluster.nodes[node], status);
    const struct member member = {.node = node + 1,
                                  .storage_id = status->storage_id,
                                  .boot_count = 1,
                                  .state = MEMBER_ALIVE,
                                  .name = bytes_of_str(name),
                                  .peer_address = BYTES_LITERAL("127.0.0.1:1")};
    struct buf command;
    buf_init(&command, 1024);
    assert_int_equal(member_put_encode(&member, &command), ERR_OK);
    enum err err = ERR_UNKNOWN;
    for (int i = 0; i < TRIES && err != ERR_OK; i++) {
        (void)test_cluster_leader(&cluster);
        err = test_propose(cluster.nodes[0], MEMBER_CMD_PUT, buf_bytes(&command));
    }
    assert_int_equal(err, ERR_OK);
    buf_done(&command);
    mem_free(status);
}

/* Of the model node 3 takes nothing that node 1 has not taken, too: the test can play it. */
static int start(void **state)
{
    (void)state;
    (void)sem_init(&hogs_may_end, 0, 0);
    test_cluster_init(&cluster, NODES);
    test_cluster_start_all(&cluster);
    rnd_init(&model.rnd, model_seed());
    model_init(&model, ((int64_t)loop_wall_clock() / 1000 - 200) * SECOND, 18);
    for (int i = 0; i < BULK_UNITS; i++) { /* each start begins a unit */
        start_lines(2);
        put_bulk(2, "bulk", model.zero + i, BULK_LINES, BULK_LINE_BYTES);
        stop_lines(2);
    }
    for (uint32_t node = 0; node < NODES; node++) {
        assert_int_equal(gossip_start(cluster.nodes[node], &gossips[node]), ERR_OK);
        start_lines(node);
    }
    name_member(2, "carol");
    for (uint32_t i = 0; i < model.count; i++) {
        put(i % 2, &model.batches[i].record);
        if (i % 4 == 0) {
            put(2, &model.batches[i].record);
        }
    }
    return 0;
}

static int stop(void **state)
{
    (void)state;
    for (uint32_t node = 0; node < NODES; node++) {
        close_node(node);
    }
    test_cluster_done(&cluster);
    model_done(&model);
    return 0;
}

/* ---- node 3, played by the test -------------------------------------------------------------- */

enum fake_peer {
    PLAY_SILENCE, /* after its list, as all of them */
    PLAY_NONSENSE,
    PLAY_DAMAGE
};

static struct {
    struct lanes_handler handler;
    _Atomic enum fake_peer play;
    _Atomic int reads;
    _Atomic int cancels;
} player;

static struct lanes *fake_peer_lanes(void)
{
    return node_lanes(node_duties(cluster.nodes[2]));
}

static void fake_peer_respond(raft_node_id node, uint64_t tag, struct bytes answer, size_t size)
{
    struct buf piece;
    buf_init(&piece, 1024);
    struct writer to = writer_of(&piece);
    write_u8(&to, WIRE_PIECE);
    write_u64(&to, tag);
    write_u32(&to, (uint32_t)size);
    write_raw(&to, answer);
    (void)search_send_message(fake_peer_lanes(), node, buf_bytes(&piece));
    buf_done(&piece);
}

/* It says that it is the origin of one unit. */
static void fake_peer_receive(struct lanes_handler *handler, struct lanes_node_thread_address from,
                              struct bytes body)
{
    (void)handler;
    uint64_t tag = get_u64(body.data + 1);
    struct buf answer;
    buf_init(&answer, 512);
    struct writer to = writer_of(&answer);
    if (body.data[0] == WIRE_LIST) {
        search_encode_log_file_list(
            7, true, &(struct logstore_file_info){7, 1, 0, INT64_MAX, true, 0}, 1, &to);
        fake_peer_respond(from.node, tag, buf_bytes(&answer), answer.len);
    } else if (body.data[0] == WIRE_READ && player.play >= PLAY_NONSENSE) {
        search_write_open_error(ERR_IO, &answer);
        fake_peer_respond(from.node, tag, buf_bytes(&answer),
                          answer.len - (player.play == PLAY_NONSENSE ? 1 : 0));
    }
    player.reads += body.data[0] == WIRE_READ ? 1 : 0;
    player.cancels += body.data[0] == WIRE_CANCEL ? 1 : 0;
    buf_done(&answer);
}

static void install_fake_peer(void *self)
{
    player.handler.message = fake_peer_receive;
    lanes_set_handler(fake_peer_lanes(), LANES_SEARCH, self);
}

static int fake_peer_begin(void **state)
{
    (void)state;
    stop_searches(2);
    on_controller_thread(2, install_fake_peer, &player.handler);
    player.reads = player.cancels = 0;
    player.play = PLAY_SILENCE;
    return 0;
}

static int fake_peer_end(void **state)
{
    (void)state;
    on_controller_thread(2, install_fake_peer, NULL);
    start_searches(2);
    return 0;
}

/* ---- claims ---------------------------------------------------------------------------------- */

static void every_node_shows_the_lines_of_all_once(void **state)
{
    (void)state;
    for (uint32_t node = 0; node < NODES; node++) {
        for (enum model_query query = 0; query < MODEL_QUERIES; query++) {
            shows_the_model(node, query, 0, "");
        }
    }
}

static void lines_older_than_the_retention_are_not_shown(void **state)
{
    (void)state;
    put_bulk(0, "old", model.zero - RETENTION_S * SECOND, 1, 8);
    put_bulk(0, "old", model.zero, 2, 8);
    struct test_search search = make_test_search(1, "{app=\"old\"}", 10);
    search_until_warnings(&search, 0, "");
    assert_int_equal(search.line_count, 2);
    mem_free(search.shown);
}

static void do_start_dashboard(void *self)
{
    for (size_t i = 0; i < DASHBOARD; i++) {
        do_start((struct test_search *)self + i);
    }
}

static bool dashboard_was_whole(void)
{
    struct test_search *all = mem_alloc_array(DASHBOARD, sizeof(*all));
    for (size_t i = 0; i < DASHBOARD; i++) {
        all[i] = make_test_search(0, "{app=\"bulk\"}", i < 7 ? BULK_UNITS * BULK_LINES : 3);
    }
    test_on_edge(cluster.nodes[0], do_start_dashboard, all);
    for (size_t i = 0; i < DASHBOARD; i++) {
        wait_done();
    }
    bool is_whole = true;
    for (size_t i = 0; i < DASHBOARD; i++) {
        is_whole &= all[i].err == ERR_OK && !all[i].is_partial;
        assert_true(!is_whole || all[i].line_count == all[i].question.limit);
        mem_free(all[i].shown);
    }
    mem_free(all);
    return is_whole;
}

/* The large ones together are more than the lane's window, the budget for responses, and what the
 * searches of a node may gather: they take turns. */
static void a_dashboard_with_large_answers_gets_them_all(void **state)
{
    (void)state;
    for (int i = 0; !dashboard_was_whole(); i++) {
        assert_true(i < 10);
    }
}

static void a_kept_result_stays_and_a_wrong_query_says_why(void **state)
{
    (void)state;
    struct test_search search = make_test_search(0, "vector(1)+vector(1)", 0);
    search.question.grid = (struct metric_eval_step_times){model.zero, model.zero, SECOND};
    search.search.keeps_result = true;
    run_search(&search);
    struct test_search wrong = make_test_search(0, "{app=", 1);
    run_search(&wrong);
    assert_true(wrong.err == ERR_BAD_INPUT && wrong.why[0] != '\0');
    static const uint8_t too_long[SEARCH_REQUEST_BYTES_MAX];
    wrong.question.texts[0] = bytes_of(too_long, sizeof(too_long));
    run_search(&wrong);
    assert_int_equal(wrong.err, ERR_TOO_LARGE);
    assert_int_equal((int)search.kept->series.series[0].points[0].value, 2);
    test_on_edge(cluster.nodes[0], do_cancel, &search);
    mem_free(search.shown);
}

static struct job hogs[REPLIES_AT_ONCE];

static void hog_work(struct job *job)
{
    (void)job;
    while (sem_wait(&hogs_may_end) != 0) {
    }
}

static void hog_done(struct job *job)
{
    (void)job;
    signal_done(NULL);
}

static void do_hog(void *self)
{
    for (size_t i = 0; i < REPLIES_AT_ONCE; i++) {
        hogs[i] = (struct job){.work = hog_work, .done = hog_done, .rank = JOB_SEARCH};
        CHECK(jobs_run(node_jobs(self), &hogs[i]) == ERR_OK);
    }
}

static void end_hogs(void)
{
    for (size_t i = 0; i < REPLIES_AT_ONCE; i++) {
        (void)sem_post(&hogs_may_end);
    }
    for (size_t i = 0; i < REPLIES_AT_ONCE; i++) {
        wait_done();
    }
}

/* These searches cannot end, for the workers are taken; one that reads nothing can. */
static void search_behind_long_ones(size_t count, bool is_urgent, int64_t days)
{
    struct test_search *all = mem_alloc_array(count, sizeof(*all));
    on_controller_thread(0, do_hog, node_duties(cluster.nodes[0]));
    for (size_t i = 0; i < count; i++) {
        all[i].question = model_search_request(&model, MODEL_COUNTS);
        all[i].question.grid.start -= days * 86400 * SECOND;
        all[i].question.grid.step += days * 86400 * SECOND;
        test_on_edge(cluster.nodes[0], do_start, &all[i]);
    }
    struct test_search brief = make_test_search(0, "vector(1)", 0);
    brief.question.grid = (struct metric_eval_step_times){model.zero, model.zero, SECOND};
    brief.search.is_urgent = is_urgent;
    run_search(&brief);
    assert_true(brief.err == ERR_OK && brief.shown != NULL);
    mem_free(brief.shown);
    for (size_t i = 0; i < count; i++) {
        test_on_edge(cluster.nodes[0], do_cancel, &all[i]);
        assert_null(all[i].shown);
    }
    end_hogs();
    mem_free(all);
}

static void long_searches_let_a_short_one_pass(void **state)
{
    (void)state;
    search_behind_long_ones(8, false, 0);
    search_behind_long_ones(40, true, 0);
    search_behind_long_ones(40, false, 30);
}

/* Node 2's workers are taken until a later search, which does not need them, has given up on the
 * silent one. */
static bool slow_member_was_waited_for(void)
{
    struct test_search slow = {.question = model_search_request(&model, MODEL_COUNTS)};
    struct test_search later = make_test_search(0, "{app=\"a\"}", 1);
    later.question.grid.start = model.zero + 99 * SECOND;
    on_controller_thread(1, do_hog, node_duties(cluster.nodes[1]));
    test_on_edge(cluster.nodes[0], do_start, &slow);
    run_search(&later);
    end_hogs();
    wait_done();
    assert_int_equal(slow.err, ERR_OK);
    char *expected = model_expected(&model, MODEL_COUNTS, &slow.question);
    const bool names_only_the_silent_one =
        bytes_has_prefix(bytes_of_str(slow.warnings), BYTES_LITERAL("node carol")) &&
        strchr(slow.warnings, '\n')[1] == '\0';
    bool is_so = names_only_the_silent_one && !slow.is_partial && strcmp(slow.shown, expected) == 0;
    mem_free(expected);
    mem_free(slow.shown);
    mem_free(later.shown);
    return is_so;
}

static void a_silent_member_is_given_up_and_a_slow_one_is_waited_for(void **state)
{
    (void)state;
    for (int i = 0; !slow_member_was_waited_for(); i++) {
        assert_true(i < 10);
    }
}

/* On a busy machine the member may count as silent instead, and its copies are read. */
static void count_fails_with(enum err err, clk_ns time)
{
    struct test_search search = {.search = {.time = time},
                                 .question = model_search_request(&model, MODEL_COUNTS)};
    for (int i = 0; i < TRIES && search.err != err; i++) {
        run_search(&search);
    }
    assert_int_equal(search.err, err);
    mem_free(search.shown);
}

static void a_member_that_fails_midway_is_named(void **state)
{
    (void)state;
    player.play = PLAY_NONSENSE;
    shows_the_model(0, MODEL_LINES, 1, "node carol sent an invalid response");
    count_fails_with(ERR_MISMATCH, 0);
    player.play = PLAY_DAMAGE;
    shows_the_model(0, MODEL_LINES, 1, "node carol has a corrupt or unreadable log file");
    count_fails_with(ERR_CORRUPT, 0);
}

static void a_search_that_reaches_its_time_says_so(void **state)
{
    (void)state;
    struct test_search search = make_test_search(0, "{app=\"a\"}", 1000);
    search.search.time = CLK_MS(200);
    for (int i = 0; i < TRIES && (search.line_count == 0 || search.err != ERR_OK); i++) {
        run_search(&search);
    }
    assert_true(search.line_count > 0 && search.is_partial);
    assert_non_null(strstr(search.warnings, "reached its time limit"));
    count_fails_with(ERR_TIMEOUT, CLK_MS(200));
    mem_free(search.shown);
}

static void do_flood_and_cancel(void *self)
{
    struct test_search *all = self;
    size_t count = 0;
    do {
        all[count] = make_test_search(0, "{app=\"a\"}", 1);
        do_start(&all[count]);
    } while (all[count].err == ERR_OK && ++count < FLOOD);
    all[0].line_count = count;
    for (size_t i = 0; i < count; i++) {
        search_cancel(&all[i].search);
    }
}

/* Tests the limit SEARCHES_MAX. */
static void a_cancel_reaches_the_members_and_too_many_searches_are_refused(void **state)
{
    (void)state;
    struct test_search search = make_test_search(0, "{app=\"a\"}", 1000);
    test_on_edge(cluster.nodes[0], do_start, &search);
    for (int i = 0; i < TRIES * 5 && player.reads == 0 && !is_done(); i++) {
        (void)usleep(10000);
    }
    test_on_edge(cluster.nodes[0], do_cancel, &search);
    /* Unless it has ended by silence first. */
    for (int i = 0; i < TRIES * 5 && player.cancels == 0 && search.shown == NULL; i++) {
        (void)usleep(10000);
    }
    assert_true(player.cancels > 0 || search.shown != NULL);
    (void)is_done();
    mem_free(search.shown);
    struct test_search *all = mem_alloc_array(FLOOD, sizeof(*all));
    test_on_edge(cluster.nodes[0], do_flood_and_cancel, all);
    assert_in_range(all[0].line_count, 2000, 2048);
    mem_free(all);
    stop_searches(0); /* waits for all of them */
    start_searches(0);
}

static void send_malformed_requests(void *self)
{
    struct rnd *rnd = self;
    for (int i = 0; i < 300; i++) {
        uint8_t message[128];
        for (size_t j = 0; j < sizeof(message); j++) {
            message[j] = (uint8_t)rnd_below(rnd, j == 0 ? 14 : j < WIRE_HEAD_BYTES + 50 ? 2 : 256);
        }
        (void)search_send_message(fake_peer_lanes(), 1,
                                  bytes_of(message, rnd_below(rnd, sizeof(message))));
    }
}

static void requests_that_make_no_sense_do_no_harm(void **state)
{
    (void)state;
    player.play = PLAY_DAMAGE;
    on_controller_thread(2, send_malformed_requests, &model.rnd);
    shows_the_model(0, MODEL_LINES, 1, "carol");
}

static void wait_for_copies(uint32_t node)
{
    for (int i = 0; i < TRIES * 5 && logs_status(logs[node]).alone_bytes > 0; i++) {
        (void)usleep(10000);
    }
}

/* Last but one. */
static void members_that_are_gone_make_a_result_partial_only_if_data_is_missing(void **state)
{
    (void)state;
    wait_for_copies(1);
    close_node(1);
    for (enum model_query query = 0; query < MODEL_QUERIES; query++) {
        shows_the_model(0, query, 1, IF_RUNNING);
    }
    close_node(2);
    struct test_search search = make_test_search(0, "{app=\"old\"}", 10);
    search_until_warnings(&search, 3, "cannot reach a quorum (1 of 3 voters respond)");
    assert_int_equal(search.line_count, 2);
    mem_free(search.shown);
}

/* Last: there is nobody who could mend it. */
static void a_file_that_somebody_has_removed_is_damage(void **state)
{
    (void)state;
    char dir[192];
    char pattern[256];
    glob_t found;
    (void)snprintf(pattern, sizeof(pattern), "%s/logs/*-*",
                   test_cluster_dir(&cluster, 0, dir, sizeof(dir)));
    assert_int_equal(glob(pattern, 0, NULL, &found), 0);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        (void)unlink(found.gl_pathv[i]);
    }
    globfree(&found);
    struct test_search search = make_test_search(0, "{app=\"old\"}", 10);
    run_search(&search);
    assert_non_null(strstr(search.warnings, "node 1 has a corrupt or unreadable log file"));
    mem_free(search.shown);
}

#define PLAYED(name) cmocka_unit_test_setup_teardown(name, fake_peer_begin, fake_peer_end)

int search_nodes_run(void)
{
    const struct CMUnitTest nodes[] = {
        cmocka_unit_test(every_node_shows_the_lines_of_all_once),
        cmocka_unit_test(lines_older_than_the_retention_are_not_shown),
        cmocka_unit_test(a_kept_result_stays_and_a_wrong_query_says_why),
        cmocka_unit_test(long_searches_let_a_short_one_pass),
        PLAYED(a_silent_member_is_given_up_and_a_slow_one_is_waited_for),
        PLAYED(a_member_that_fails_midway_is_named),
        PLAYED(a_search_that_reaches_its_time_says_so),
        PLAYED(a_cancel_reaches_the_members_and_too_many_searches_are_refused),
        PLAYED(requests_that_make_no_sense_do_no_harm),
        cmocka_unit_test(a_dashboard_with_large_answers_gets_them_all),
        cmocka_unit_test(members_that_are_gone_make_a_result_partial_only_if_data_is_missing),
        cmocka_unit_test(a_file_that_somebody_has_removed_is_damage),
    };
    return cmocka_run_group_tests(nodes, start, stop);
}
