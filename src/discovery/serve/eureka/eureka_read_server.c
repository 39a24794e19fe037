/* Serves all Eureka read requests from the view (the in-memory copy of the catalog), in rounds.
 *
 *   waiting requests -------+
 *                           +--> a round, on one snapshot: update the view --> respond
 *   changed instance keys --+
 *
 * Each request is served by a round that starts after the request arrived, so it sees every earlier
 * change and never has to wait for a cache to expire. Only rounds modify the view, and only before
 * they respond, so a response reflects a single state however many event loop iterations it takes
 * (web_slice.h). Without requests, a round still runs within seconds of a change, to record the
 * change for later delta requests. */
#include "eureka/eureka_priv.h"

#include "catalog_watch/catalog_watch.h"
#include "eureka/eureka_body.h"
#include "rnd/rnd.h"
#include "web/web_access.h"
#include "web/web_slice.h"

#define FOLLOW_TIME CLK_S(5)
#define TIDY_TIME   CLK_S(60)
#define UNUSED_TIME CLK_S(300) /* a format's cached pieces are freed after this long without use */
/* a client is not disconnected until its response has been in transit this long */
#define SLOW_TIME CLK_S(1)

enum {
    STEPS_AT_ONCE = 256,
    FRONT_MAX = 65535,
    /* Limit on the memory that only responses in transit still hold. Above the limit the slowest
     * clients are disconnected; above twice the limit no new response is started. */
    LENT_MAX = 64 * 1024 * 1024
};

/* A read request that is waiting or being served, allocated in the request's arena. */
struct list_reader {
    struct web_op op;
    struct web_ask ask;
    struct list link;
    enum eureka_wish wish;
    struct bytes app;
    struct bytes name;
    bool may_all;
    /* The remaining fields are used while the response is being built. */
    struct eureka_body *body;
    struct eureka_choice choice;
    struct eureka_counts counts;
    size_t place;      /* index of the current app in the view */
    struct list *page; /* next page of the current app; NULL if the app has not been started */
    bool has_apps;
    bool app_is_open;
};

/* The state that serves read requests, owned by the frontend's edge thread. At most one round runs
 * at a time: it expires old changes, updates the view, and then responds to `readers`. */
struct eureka_lists {
    struct eureka_frontend *frontend;
    struct web *web;
    struct eureka_view view;
    struct eureka_room room;
    struct buf front;
    struct loop_timer timer;
    clk_ns timer_at;
    /* when each format and encoding was last used; 0 if it has no cached pieces */
    clk_ns used_at[EUREKA_FORMS][2];

    /* Work for the next round. */
    struct list waiting; /* list of struct list_reader */
    struct catalog_watch catalog_watch;

    /* State of the current round. */
    struct node_reading reading;
    struct web_slice slice;
    bool in_round;
    bool ages;       /* true while the round is expiring old changes in the view */
    bool gathers;    /* true while the round is collecting the names of all services */
    bool looking;    /* true while the first item of `due` is being scanned */
    struct list due; /* list of struct catalog_watch_due */
    struct list readers;
    struct table_mark mark;
    struct eureka_look look;

    struct list lent; /* responses in transit (struct eureka_body), oldest first */
    size_t lent_bytes;
};

static void begin_round(struct eureka_lists *lists);

/* ---- tracking changes ------------------------------------------------------------------------ */

static void on_round_timer(struct loop_timer *timer)
{
    begin_round(CONTAINER_OF(timer, struct eureka_lists, timer));
}

static void round_within(struct eureka_lists *lists, clk_ns time)
{
    clk_ns at = loop_now(lists->web->loop) + time;
    if (!loop_timer_is_set(&lists->timer) || at < lists->timer_at) {
        lists->timer_at = at;
        loop_timer_set(lists->web->loop, &lists->timer, at, on_round_timer);
    }
}

static void on_instance_keys_stale(struct catalog_watch *catalog_watch)
{
    round_within(CONTAINER_OF(catalog_watch, struct eureka_lists, catalog_watch), FOLLOW_TIME);
}

static void take_stale(struct eureka_lists *lists)
{
    lists->gathers = catalog_watch_take(&lists->catalog_watch, &lists->due);
    if (lists->gathers) {
        table_mark_begin(&lists->mark, TABLE_SERVICES);
        for (size_t i = 0; i < lists->view.app_count; i++) {
            catalog_watch_add_service(lists->view.apps[i]->key, &lists->due);
        }
    }
}

/* ---- following the catalog ------------------------------------------------------------------- */

static enum err gather_service(void *context, const struct registry_service *service)
{
    struct eureka_lists *lists = context;
    size_t at = eureka_view_place(&lists->view, service->key);
    if (at == lists->view.app_count || !bytes_eq(lists->view.apps[at]->key, service->key)) {
        catalog_watch_add_service(service->key, &lists->due);
    }
    return ERR_OK;
}

struct showing {
    struct eureka_lists *lists;
    struct table_txn *txn;
};

/* Adds an instance of another protocol to the view. Skips an instance without a known node or
 * address, because clients could not connect to it. */
static enum err show_derived(const struct showing *showing,
                             const struct registry_instance *instance, const struct eureka_now *now)
{
    struct member member;
    struct eureka_place place;
    struct bytes document;
    enum err err = catalog_member(showing->txn, instance->node, &member);
    if (err == ERR_OK) {
        place.node = member.name;
        err = catalog_address(showing->txn, instance, &place.address);
    }
    if (err != ERR_OK || place.address.len == 0) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (eureka_from_registry(instance, &place, &showing->lists->room, &document) == ERR_OK) {
        (void)eureka_look_show(&showing->lists->look, instance, document, now);
    }
    return ERR_OK;
}

static enum err show_instance(void *context, const struct registry_instance *instance,
                              enum registry_status status)
{
    const struct showing *showing = context;
    struct catalog_state state;
    (void)status;
    TRY(catalog_state_of(showing->txn, instance, &state));
    const struct eureka_now now = {.status = state.state,
                                   .override = state.override,
                                   .origin = instance->origin,
                                   .kept = state.kept,
                                   .dirty_ms = instance->dirty_ms};
    bool shown = instance->origin == REGISTRY_ORIGIN_EUREKA &&
                 eureka_look_show(&showing->lists->look, instance, instance->document, &now);
    return shown ? ERR_OK : show_derived(showing, instance, &now);
}

static enum err look_some(struct eureka_lists *lists, const struct node_snapshot *snapshot)
{
    struct catalog_watch_due *due = CONTAINER_OF(lists->due.next, struct catalog_watch_due, link);
    struct catalog_instance_key *instance_key = &due->instance_key;
    if (!lists->looking) {
        lists->looking = true;
        lists->look = (struct eureka_look){.view = &lists->view,
                                           .at = *instance_key,
                                           .index = snapshot->index,
                                           .now = loop_now(lists->web->loop),
                                           .wall_ms = loop_wall_ms(lists->web->loop)};
        table_mark_begin(&lists->mark, TABLE_INSTANCES);
        eureka_look_begin(&lists->look);
    }
    struct showing showing = {lists, snapshot->txn};
    const struct catalog_ask ask = {instance_key->service, REGISTRY_ORIGIN_EUREKA, show_instance,
                                    &showing};
    enum err err = instance_key->id.len > 0
                       ? catalog_instance_key_shown(snapshot->txn, instance_key, &ask)
                       : catalog_instances(snapshot->txn, &ask);
    if (err != ERR_OK && (err != ERR_NOT_FOUND || instance_key->id.len == 0)) {
        return err;
    }
    bool needs_all =
        instance_key->id.len > 0 && eureka_view_has_namesakes(&lists->view, instance_key->service);
    lists->looking = false;
    if (needs_all) {
        instance_key->id.len = 0;
    } else {
        eureka_look_end(&lists->look);
        list_remove(&due->link);
        mem_free(due);
    }
    return ERR_INCOMPLETE;
}

static enum err follow_some(struct eureka_lists *lists, const struct node_snapshot *snapshot)
{
    snapshot->txn->mark = &lists->mark;
    enum err err = lists->gathers ? registry_services(snapshot->txn, gather_service, lists)
                                  : look_some(lists, snapshot);
    snapshot->txn->mark = NULL; /* other readers share this transaction */
    lists->gathers = lists->gathers && err != ERR_OK;
    return err == ERR_OK ? ERR_INCOMPLETE : err;
}

/* ---- responses in transit -------------------------------------------------------------------- */

static void on_body_returned(struct http_loan *loan)
{
    struct eureka_body *body = CONTAINER_OF(loan, struct eureka_body, loan);
    struct eureka_lists *lists = CONTAINER_OF(body->view, struct eureka_lists, view);
    lists->lent_bytes -= body->own_bytes;
    list_remove(&body->link);
    eureka_body_free(body);
}

/* Limits the memory held by responses in transit. Above LENT_MAX, disconnects the older half of the
 * slow clients: responses share pieces, so the memory that one disconnect would free is unknown.
 * Returns false if no new response may be started now. */
static bool make_room(struct eureka_lists *lists)
{
    size_t held = lists->lent_bytes + lists->view.orphan_bytes;
    size_t slow = 0;
    if (held <= LENT_MAX) {
        return true;
    }
    LIST_FOREACH (link, &lists->lent) {
        clk_ns since = CONTAINER_OF(link, struct eureka_body, link)->since;
        slow += loop_now(lists->web->loop) - since >= SLOW_TIME ? 1 : 0;
    }
    for (size_t i = 0; i < (slow + 1) / 2; i++) {
        struct list *link = list_pop_front(&lists->lent);
        metric_add(&lists->frontend->stats.cut_off, 1);
        http_loan_recall(&CONTAINER_OF(link, struct eureka_body, link)->loan);
    }
    return held <= 2 * (size_t)LENT_MAX;
}

/* ---- building responses ---------------------------------------------------------------------- */

static void cancel_reader(struct web_op *op)
{
    struct list_reader *reader = CONTAINER_OF(op, struct list_reader, op);
    list_remove(&reader->link);
    eureka_body_free(reader->body);
    reader->body = NULL;
}

/* Releases the reader and returns its request. The caller must still respond to the request. */
static struct web_ask end_reader(struct list_reader *reader)
{
    cancel_reader(&reader->op);
    web_op_end(&reader->op);
    return reader->ask;
}

static bool may_see(void *self, struct bytes app)
{
    const struct list_reader *reader = self;
    return (reader->app.len == 0 || bytes_eq(reader->app, app)) &&
           (reader->may_all || web_may(&reader->ask, ACCESS_SERVICE, ACCESS_READ, app));
}

/* The 404 response. As in Eureka it has no body, because the Java client parses any body as an
 * instance. */
static const struct eureka_answer NOT_THERE = {.status = 404, .reason = "not_found"};

static void answer_instance(struct eureka_lists *lists, struct list_reader *reader,
                            const struct node_snapshot *snapshot)
{
    const struct eureka_entry *entry =
        eureka_view_find(&lists->view, reader->name, may_see, reader);
    struct bytes service = entry != NULL ? entry->page->app->key : reader->app;
    struct web_ask ask = end_reader(reader);
    struct eureka_answer answer = NOT_THERE;
    char consistency[DISCOVERY_CONSISTENCY_MAX];
    enum err err = ERR_OK;
    if (entry != NULL) {
        struct eureka_instance instance;
        eureka_entry_instance(entry, &instance);
        answer = (struct eureka_answer){.status = 200};
        err = eureka_answer_instance(&ask, &instance, &answer);
    }
    answer.consistency = discovery_consistency(lists->web->edge, snapshot, service, consistency);
    if (err == ERR_OK) {
        eureka_respond(&ask, &answer);
    } else {
        eureka_refuse(&ask, err, NULL);
    }
}

static void begin_body(struct eureka_lists *lists, struct list_reader *reader)
{
    const struct http_request *request = reader->ask.http;
    bool by_vip = reader->wish == EUREKA_VIPS || reader->wish == EUREKA_SECURE_VIPS;
    reader->choice = (struct eureka_choice){
        .form = reader->wish == EUREKA_PAGE ? EUREKA_HTML : eureka_form_of(request),
        .deflated = http1_takes_gzip(request->head, request->head_data),
        .vip = by_vip ? reader->name : bytes_of(NULL, 0),
        .secure = reader->wish == EUREKA_SECURE_VIPS};
    lists->used_at[reader->choice.form][reader->choice.deflated] = loop_now(lists->web->loop);
    reader->body = eureka_body_new(&lists->view, reader->choice.deflated);
    reader->place = eureka_view_place(&lists->view, reader->app);
}

static void begin_app(struct list_reader *reader, struct eureka_app *app)
{
    bool is_delta = reader->wish == EUREKA_DELTA;
    if (!may_see(reader, app->key)) {
        reader->place++;
        return;
    }
    for (size_t i = 0; i < EUREKA_STATES && reader->choice.vip.len == 0; i++) {
        reader->counts.of[i] += app->counts.of[i];
    }
    reader->counts.kept += app->counts.kept;
    if (is_delta && app->in_part[EUREKA_GONE] + app->in_part[EUREKA_CHANGED] == 0) {
        reader->place++;
        return;
    }
    /* A delta lists deleted instances first, because some clients identify an instance by host and
     * port only. */
    reader->choice.part = is_delta ? EUREKA_GONE : EUREKA_ALL;
    reader->page = app->pages.next;
}

static void end_pages(struct list_reader *reader, struct eureka_app *app)
{
    if (reader->choice.part == EUREKA_GONE) {
        reader->choice.part = EUREKA_CHANGED;
        reader->page = app->pages.next;
        return;
    }
    if (reader->app_is_open) {
        eureka_render_app_end(&reader->body->text, reader->choice.form);
    }
    reader->app_is_open = false;
    reader->page = NULL;
    reader->place++;
}

static enum err add_page(struct eureka_lists *lists, struct list_reader *reader,
                         struct eureka_page *page)
{
    const struct eureka_choice *choice = &reader->choice;
    uint64_t chosen = choice->vip.len > 0 ? eureka_page_choose(page, choice) : 0;
    struct eureka_piece *piece = NULL;
    if (choice->vip.len > 0 ? chosen == 0 : page->in_part[choice->part] == 0) {
        return ERR_OK;
    }
    for (; chosen != 0; chosen &= chosen - 1) {
        eureka_counts_add(&reader->counts, &page->entries[__builtin_ctzll(chosen)]->now, 1);
    }
    if (choice->form == EUREKA_JSON && reader->has_apps) {
        write_u8(&reader->body->text, ',');
    }
    if (!reader->app_is_open) {
        eureka_render_app(&reader->body->text, choice->form, page->app->key, &page->app->counts);
    }
    reader->has_apps = reader->app_is_open = true;
    TRY(eureka_page_piece(&lists->view, page, choice, &piece));
    eureka_body_piece(reader->body, piece);
    return ERR_OK;
}

/* Adds pages to the response, and yields after STEPS_AT_ONCE steps or after rendering one page.
 * Returns ERR_INCOMPLETE if more pages remain. */
static enum err add_some(struct eureka_lists *lists, struct list_reader *reader)
{
    const struct eureka_view *view = &lists->view;
    uint64_t rendered = view->rendered;
    enum err err = ERR_OK;
    for (size_t steps = 0; err == ERR_OK && reader->place < view->app_count; steps++) {
        struct eureka_app *app = view->apps[reader->place];
        struct list *link = reader->page;
        if (reader->app.len > 0 && !bytes_eq(app->key, reader->app)) {
            break;
        }
        if (steps == STEPS_AT_ONCE || view->rendered != rendered) {
            err = ERR_INCOMPLETE;
        } else if (link == NULL) {
            begin_app(reader, app);
        } else if (link == &app->pages) {
            end_pages(reader, app);
        } else {
            reader->page = link->next;
            err = add_page(lists, reader, CONTAINER_OF(link, struct eureka_page, link));
        }
    }
    metric_add(&lists->frontend->stats.rendered, view->rendered - rendered);
    return err;
}

static enum err finish_body(struct eureka_lists *lists, struct list_reader *reader,
                            struct bytes consistency)
{
    enum eureka_form form = reader->choice.form;
    struct writer front = writer_of(&lists->front);
    buf_clear(&lists->front);
    if (reader->wish == EUREKA_ONE_APP) {
        bool json = form == EUREKA_JSON;
        write_raw(&front, json ? BYTES_LITERAL("{\"application\":") : BYTES_LITERAL(""));
        write_raw(&reader->body->text, json ? BYTES_LITERAL("}") : BYTES_LITERAL(""));
    } else {
        const struct eureka_head head = {.counts = reader->counts,
                                         .version = lists->view.version,
                                         .node = bytes_of_str(node_config(lists->web->node)->name),
                                         .consistency = consistency,
                                         .peers = bytes_of_str(lists->frontend->peer_names)};
        eureka_render_list(&front, form, &head);
        eureka_render_list_end(&reader->body->text, form);
    }
    TRY(front.err);
    return eureka_body_finish(reader->body, buf_bytes(&lists->front));
}

static void send_body(struct eureka_lists *lists, struct list_reader *reader,
                      struct bytes consistency)
{
    struct eureka_body *body = reader->body;
    struct http_field fields[4] = {
        {DISCOVERY_CONSISTENCY_FIELD, consistency},
        {BYTES_LITERAL("Vary"), BYTES_LITERAL("Accept, Accept-Encoding")}};
    struct http_answer answer = {.status = 200,
                                 .content_type = bytes_of_str(EUREKA_TYPES[reader->choice.form]),
                                 .fields = fields,
                                 .field_count = 2};
    if (reader->choice.deflated) {
        fields[answer.field_count++] =
            (struct http_field){BYTES_LITERAL("Content-Encoding"), BYTES_LITERAL("gzip")};
    }
    if (reader->wish == EUREKA_PAGE) {
        fields[answer.field_count++] =
            (struct http_field){BYTES_LITERAL("Content-Security-Policy"),
                                BYTES_LITERAL("default-src 'none'; style-src 'unsafe-inline'")};
    }
    struct eureka_stats *stats = &lists->frontend->stats;
    metric_add(reader->wish == EUREKA_DELTA ? &stats->deltas : &stats->lists, 1);
    reader->body = NULL;
    body->since = loop_now(lists->web->loop);
    body->loan.returned = on_body_returned;
    lists->lent_bytes += body->own_bytes;
    list_push_back(&lists->lent, &body->link);
    http_respond_lent(end_reader(reader).http, &answer, &body->loan);
}

static void answer_some(struct eureka_lists *lists, struct list_reader *reader,
                        const struct node_snapshot *snapshot)
{
    if (reader->body == NULL && make_room(lists)) {
        begin_body(lists, reader);
    }
    enum err err = reader->body == NULL ? ERR_FULL : add_some(lists, reader);
    if (err == ERR_INCOMPLETE) {
        return;
    }
    char text[DISCOVERY_CONSISTENCY_MAX];
    struct eureka_answer none = NOT_THERE;
    none.consistency = discovery_consistency(lists->web->edge, snapshot, reader->app, text);
    bool missing = reader->wish == EUREKA_ONE_APP && !reader->has_apps;
    if (err == ERR_OK && !missing) {
        err = finish_body(lists, reader, none.consistency);
    }
    if (err == ERR_OK && !missing) {
        send_body(lists, reader, none.consistency);
        return;
    }
    struct web_ask ask = end_reader(reader);
    if (err == ERR_OK) {
        eureka_respond(&ask, &none);
    } else {
        eureka_refuse(&ask, err, NULL);
    }
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static enum err round_part(struct web_slice *slice, const struct node_snapshot *snapshot)
{
    struct eureka_lists *lists = CONTAINER_OF(slice, struct eureka_lists, slice);
    if (lists->ages) {
        lists->ages = eureka_view_age(&lists->view, loop_now(lists->web->loop));
        if (lists->ages) {
            return ERR_INCOMPLETE;
        }
    }
    if (lists->gathers || !list_empty(&lists->due)) {
        return follow_some(lists, snapshot);
    }
    if (!list_empty(&lists->readers)) {
        struct list_reader *reader = CONTAINER_OF(lists->readers.next, struct list_reader, link);
        if (reader->wish == EUREKA_ONE_INSTANCE) {
            answer_instance(lists, reader, snapshot);
        } else {
            answer_some(lists, reader, snapshot);
        }
    }
    return list_empty(&lists->readers) ? ERR_OK : ERR_INCOMPLETE;
}

static void forget_unused(struct eureka_lists *lists)
{
    for (enum eureka_form form = 0; form < EUREKA_FORMS; form++) {
        for (size_t deflated = 0; deflated < 2; deflated++) {
            clk_ns *used_at = &lists->used_at[form][deflated];
            if (*used_at != 0 && loop_now(lists->web->loop) - *used_at > UNUSED_TIME) {
                eureka_view_forget(&lists->view, form, deflated);
                *used_at = 0;
            }
        }
    }
}

static void end_round(struct eureka_lists *lists, enum err err)
{
    while (!list_empty(&lists->readers)) {
        struct web_ask ask =
            end_reader(CONTAINER_OF(lists->readers.next, struct list_reader, link));
        /* ERR_NOT_FOUND means that the catalog does not exist yet */
        eureka_refuse(&ask, err == ERR_NOT_FOUND ? ERR_FULL : err, NULL);
    }
    lists->catalog_watch.all_due =
        lists->catalog_watch.all_due || lists->gathers || !list_empty(&lists->due);
    catalog_watch_drop(&lists->due);
    lists->in_round = lists->gathers = lists->looking = false;
    forget_unused(lists);
    if (!list_empty(&lists->waiting)) {
        round_within(lists, 0);
    } else if (catalog_watch_has_changes(&lists->catalog_watch)) {
        round_within(lists, FOLLOW_TIME);
    } else if (lists->view.app_count > 0) {
        round_within(lists, TIDY_TIME);
    }
}

static void on_round_done(struct web_slice *slice, enum err err,
                          const struct node_snapshot *snapshot)
{
    (void)snapshot;
    end_round(CONTAINER_OF(slice, struct eureka_lists, slice), err);
}

static void on_round_read(struct node_reading *reading, enum err err,
                          const struct node_snapshot *snapshot)
{
    struct eureka_lists *lists = CONTAINER_OF(reading, struct eureka_lists, reading);
    if (err == ERR_OK) {
        take_stale(lists);
        err = web_slice_start(lists->web, &lists->slice, snapshot);
    }
    if (err != ERR_INCOMPLETE) {
        end_round(lists, err);
    }
}

static void begin_round(struct eureka_lists *lists)
{
    if (lists->in_round) {
        return;
    }
    lists->in_round = lists->ages = true;
    for (struct list *link; (link = list_pop_front(&lists->waiting)) != NULL;) {
        list_push_back(&lists->readers, link);
    }
    const struct node_call call = {.principal = BYTES_LITERAL("system:eureka"),
                                   .group = CATALOG_GROUP};
    lists->reading.done = on_round_read;
    enum err err = node_read(lists->web->edge, &call, NODE_STALE, &lists->reading);
    if (err != ERR_OK) {
        end_round(lists, err);
    }
}

void eureka_list(const struct web_ask *ask, enum eureka_wish wish, struct bytes app,
                 struct bytes name)
{
    struct eureka_lists *lists = eureka_frontend_of(ask)->lists;
    bool may_all = web_may_all(ask, ACCESS_SERVICE, ACCESS_READ, bytes_of(NULL, 0));
    /* Request a password rather than send a filtered list: a client that authenticates only after a
     * challenge would take the partial list for the complete list. */
    if (app.len > 0 ? web_refuse_access(ask, ACCESS_SERVICE, ACCESS_READ, app)
                    : !may_all && web_challenge_password(ask)) {
        return;
    }
    struct list_reader *reader = web_op_new(ask->frontend, ask->http, sizeof(*reader));
    if (reader == NULL) {
        return;
    }
    reader->ask = *ask;
    reader->wish = wish;
    reader->app = app;
    reader->name = name;
    reader->may_all = may_all;
    reader->op.cancel = cancel_reader;
    web_op_begin(&reader->op);
    list_push_back(&lists->waiting, &reader->link);
    begin_round(lists);
}

/* ---- creation and destruction ---------------------------------------------------------------- */

struct eureka_lists *eureka_lists_new(struct eureka_frontend *frontend)
{
    struct eureka_lists *lists = mem_alloc(sizeof(*lists));
    struct web *web = frontend->frontend.web;
    lists->frontend = frontend;
    lists->web = web;
    struct rnd *rnd = loop_rnd(web->loop);
    eureka_view_init(&lists->view, (struct hash_seed){rnd_u64(rnd), rnd_u64(rnd)});
    eureka_room_init(&lists->room);
    buf_init(&lists->front, FRONT_MAX);
    list_init(&lists->waiting);
    list_init(&lists->due);
    list_init(&lists->readers);
    list_init(&lists->lent);
    lists->slice = (struct web_slice){.part = round_part, .done = on_round_done};
    lists->catalog_watch.due = on_instance_keys_stale;
    /* cannot fail, because no client has added a watch yet */
    CHECK_OK(catalog_watch_open(&lists->catalog_watch, web->edge));
    round_within(lists, FOLLOW_TIME);
    return lists;
}

void eureka_lists_free(struct eureka_lists *lists)
{
    web_slice_cancel(&lists->slice);
    loop_timer_cancel(lists->web->loop, &lists->timer);
    catalog_watch_close(&lists->catalog_watch);
    catalog_watch_drop(&lists->due);
    eureka_view_done(&lists->view);
    eureka_room_done(&lists->room);
    buf_done(&lists->front);
    mem_free(lists);
}
