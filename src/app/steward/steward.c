/* The steward's thread: rounds of greetings, and reloads. */
#include "steward/steward.h"

#include "log/log.h"
#include "process/process.h"
#include "steward/steward_priv.h"
#include "web/web_token.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#define GREETING_TIMEOUT CLK_S(2)
#define PAUSE_SHORT      CLK_MS(250)
#define PAUSE_GROWN      CLK_S(2)
#define PAUSE_LONG       CLK_S(10)
#define RELOAD_LOOK      CLK_MS(20)

enum {
    JOIN_ADDRS_MAX = 16, /* of one name */
    JOIN_TEXT_MAX = 300
};

/* ---- greetings ------------------------------------------------------------------------------- */

/* Names are looked up each time: they are how servers with new addresses are found. */
static void steward_look_up(struct steward *steward, struct err_note *note)
{
    (void)pthread_mutex_lock(&steward->lock);
    json_t *joins = json_deep_copy(steward->joins);
    (void)pthread_mutex_unlock(&steward->lock);
    for (size_t i = 0; i < json_array_size(joins); i++) {
        struct net_addr addrs[JOIN_ADDRS_MAX];
        size_t count = 0;
        enum err err = persona_resolve(json_string_value(json_array_get(joins, i)),
                                       net_addr_port(&steward->cfg.plan->own), addrs,
                                       JOIN_ADDRS_MAX, &count, note);
        for (size_t k = 0; err == ERR_OK && k < count; k++) {
            roster_add(steward->cfg.roster, &addrs[k], loop_clock());
        }
    }
    json_decref(joins);
}

static void steward_hear(struct steward *steward, const struct net_addr *door,
                         const struct http_result *result, struct err_note *note)
{
    char text[NET_ADDR_TEXT_MAX];
    struct bytes body = result->err == ERR_OK ? buf_bytes(&result->reply.body) : BYTES_LITERAL("");
    bool answered = result->err == ERR_OK && result->reply.status == 200;
    enum err err = roster_hear(steward->cfg.roster, door, answered ? body : BYTES_LITERAL(""),
                               loop_clock(), note);
    (void)net_addr_format(door, text);
    if (result->err == ERR_DENIED || result->err == ERR_MISMATCH || result->err == ERR_BAD_INPUT) {
        (void)err_note_set(note, result->err,
                           "%s has another -encrypt key or cluster secret, or is no server of "
                           "flotilla consul agent",
                           text);
    } else if (result->err != ERR_OK && note->text[0] == '\0') {
        *note = result->note;
    } else if (result->err == ERR_OK && !answered) {
        (void)err_note_set(note, ERR_DENIED, "%s says: %.*s", text, BYTES_PRINT(body));
    } else if (err != ERR_OK) {
        (void)err_note_wrap(note, err, "%s", text);
    }
}

/* note: why somebody does not answer. */
static void steward_greet(struct steward *steward, struct err_note *note)
{
    struct net_addr doors[ROSTER_SERVERS_MAX];
    const struct tls_keys *keys = &steward->cfg.plan->keys;
    struct buf greeting;
    steward_look_up(steward, note);
    size_t count = roster_doors(steward->cfg.roster, false, doors);
    if (count == 0) {
        return;
    }
    buf_init(&greeting, ROSTER_MESSAGE_MAX);
    enum err err = roster_greet(steward->cfg.roster, loop_clock(), &greeting);
    CHECK(err == ERR_OK);
    struct http_call *calls = mem_alloc_array(count, sizeof(*calls));
    struct http_result *results = mem_alloc_array(count, sizeof(*results));
    size_t called = 0;
    for (size_t i = 0; i < count; i++) {
        const struct http_result refused = {
            .err = ERR_REFUSED,
            .note = {"a server on another machine is not asked without a key: give -encrypt"}};
        if (keys->count == 0 && !net_addr_is_loopback(&doors[i])) {
            steward_hear(steward, &doors[i], &refused, note);
            continue;
        }
        calls[called++] = (struct http_call){.addr = doors[i],
                                             .method = HTTP1_METHOD_GET,
                                             .target = BYTES_LITERAL(ROSTER_PATH),
                                             .body = buf_bytes(&greeting),
                                             .keys = keys->count > 0 ? keys : NULL,
                                             .timeout = GREETING_TIMEOUT,
                                             .body_max = ROSTER_MESSAGE_MAX};
    }
    http_call_all(calls, called, results);
    for (size_t i = 0; i < called; i++) {
        steward_hear(steward, &calls[i].addr, &results[i], note);
        http_reply_done(&results[i].reply);
    }
    mem_free(results);
    mem_free(calls);
    buf_done(&greeting);
}

/* ---- the thread ------------------------------------------------------------------------------ */

static enum err steward_read_again(struct steward *steward, struct err_note *note)
{
    struct persona *persona = mem_alloc(sizeof(*persona));
    enum log_level level = LOG_LEVEL_INFO;
    persona_init(persona);
    enum err err = persona_read(persona, steward->cfg.argc, steward->cfg.argv, note);
    if (err == ERR_OK &&
        log_level_parse(bytes_of_str(persona->config.log_level), &level) != ERR_OK) {
        err = err_note_set(note, ERR_BAD_INPUT, "log_level is debug, info, warn or error");
    }
    if (err == ERR_OK) {
        log_init(STDERR_FILENO, level);
        steward_definitions_take(steward, persona);
        log_event(LOG_FILES_READ, "definitions=%zu passed_over=%.*s",
                  json_object_size(persona->defined), (int)persona->passed.len,
                  persona->passed.len > 0 ? (char *)persona->passed.data : "");
    } else {
        log_event(LOG_FILES_REFUSED, "detail=%s", note->text);
    }
    persona_done(persona);
    mem_free(persona);
    return err;
}

/* How long until the next one. */
static clk_ns steward_round(struct steward *steward, bool reloads, bool serves)
{
    struct err_note note = {{0}};
    struct err_note trouble = {{0}};
    bool read = !reloads || steward_read_again(steward, &note) == ERR_OK;
    bool settled = !serves || steward_definitions_settle(steward, read ? &note : &trouble);
    if (reloads) {
        (void)pthread_mutex_lock(&steward->lock);
        steward->reloads_ended++;
        steward->reload_note = note;
        (void)pthread_mutex_unlock(&steward->lock);
    }
    trouble.text[0] = '\0';
    steward_greet(steward, &trouble);
    bool soon = steward->cfg.on_round(steward->cfg.self);
    if (soon && trouble.text[0] != '\0' && strcmp(trouble.text, steward->trouble.text) != 0) {
        log_event(LOG_SERVER_UNHEARD, "detail=%s", trouble.text);
    }
    steward->trouble = soon ? trouble : (struct err_note){{0}};
    if (!soon && (settled || note.text[0] != '\0')) {
        steward->pause = 0;
        return PAUSE_LONG;
    }
    /* Hundreds of agents miss their servers at the same moment. */
    bool grows = !steward->cfg.persona->server && steward->pause > 0;
    steward->pause = !grows                         ? PAUSE_SHORT
                     : steward->pause < PAUSE_GROWN ? 2 * steward->pause
                                                    : PAUSE_GROWN;
    return steward->pause + loop_clock() % (steward->pause / 2);
}

static void *steward_run(void *self)
{
    struct steward *steward = self;
    (void)pthread_mutex_lock(&steward->lock);
    while (!steward->stopping) {
        bool reloads = steward->reload_due;
        bool serves = steward->serves;
        steward->reloads_begun += reloads ? 1 : 0;
        steward->reload_due = false;
        steward->due = false;
        (void)pthread_mutex_unlock(&steward->lock);
        clk_ns pause = steward_round(steward, reloads, serves);
        clk_ns until = loop_clock() + pause;
        const struct timespec at = {(time_t)(until / CLK_S(1)), (long)(until % CLK_S(1))};
        (void)pthread_mutex_lock(&steward->lock);
        while (!steward->due &&
               pthread_cond_clockwait(&steward->woken, &steward->lock, CLOCK_MONOTONIC, &at) == 0) {
        }
    }
    (void)pthread_mutex_unlock(&steward->lock);
    return NULL;
}

struct steward *steward_start(const struct steward_cfg *cfg)
{
    struct steward *steward = mem_alloc(sizeof(*steward));
    *steward = (struct steward){.cfg = *cfg,
                                .lock = PTHREAD_MUTEX_INITIALIZER,
                                .woken = PTHREAD_COND_INITIALIZER,
                                .joins = json_array()};
    for (size_t i = 0; i < cfg->persona->joins.count; i++) {
        (void)json_array_append_new(steward->joins, json_string(cfg->persona->joins.at[i]));
    }
    steward_definitions_open(steward);
    int rc = pthread_create(&steward->thread, NULL, steward_run, steward);
    CHECK(rc == 0);
    return steward;
}

/* Sets a flag that the lock guards, and begins a round. */
static void steward_tell(struct steward *steward, bool *flag)
{
    (void)pthread_mutex_lock(&steward->lock);
    *flag = true;
    steward->due = true;
    (void)pthread_cond_signal(&steward->woken);
    (void)pthread_mutex_unlock(&steward->lock);
}

void steward_stop(struct steward *steward)
{
    steward_tell(steward, &steward->stopping);
    (void)pthread_join(steward->thread, NULL);
    json_decref(steward->joins);
    json_decref(steward->wanted);
    json_decref(steward->pending);
    json_decref(steward->registered);
    mem_free(steward);
}

bool steward_may_ask(struct steward *steward)
{
    (void)pthread_mutex_lock(&steward->lock);
    bool may = steward->serves && !steward->stopping;
    (void)pthread_mutex_unlock(&steward->lock);
    return may;
}

void steward_wake(struct steward *steward)
{
    steward_tell(steward, &steward->due);
}

void steward_serve(struct steward *steward, const char *vouched)
{
    (void)pthread_mutex_lock(&steward->lock);
    (void)snprintf(steward->vouched, sizeof(steward->vouched), "%s", vouched);
    (void)pthread_mutex_unlock(&steward->lock);
    steward_tell(steward, &steward->anew);
    steward_tell(steward, &steward->serves);
}

void steward_rest(struct steward *steward)
{
    (void)pthread_mutex_lock(&steward->lock);
    steward->serves = false;
    (void)pthread_mutex_unlock(&steward->lock);
}

void steward_reload(struct steward *steward)
{
    steward_tell(steward, &steward->reload_due);
}

enum err steward_join(struct steward *steward, struct bytes address)
{
    json_t *text = address.len == 0 || address.len > JOIN_TEXT_MAX
                       ? NULL
                       : json_stringn((const char *)address.data, address.len);
    bool known = false;
    (void)pthread_mutex_lock(&steward->lock);
    for (size_t i = 0; i < json_array_size(steward->joins); i++) {
        known = known || json_equal(json_array_get(steward->joins, i), text);
    }
    enum err err = known                                                   ? ERR_OK
                   : json_array_size(steward->joins) == ROSTER_SERVERS_MAX ? ERR_FULL
                   : json_array_append(steward->joins, text) == 0          ? ERR_OK
                                                                           : ERR_BAD_INPUT;
    json_decref(text);
    (void)pthread_mutex_unlock(&steward->lock);
    steward_wake(steward);
    return err;
}

/* ---- consul reload --------------------------------------------------------------------------- */

/* In its request's arena. It looks by a timer, so that the steward needs no way to a loop that may
 * be gone. */
struct reload_wait {
    struct loop_timer timer;
    struct steward *steward;
    struct http_request *request;
    uint64_t number; /* of the reload that it waits for */
};

static void reload_on_gone(struct http_request *request)
{
    struct reload_wait *wait = request->user;
    loop_timer_cancel(request->server->loop, &wait->timer);
    http_request_cancel(request);
}

static void reload_look(struct loop_timer *timer)
{
    struct reload_wait *wait = CONTAINER_OF(timer, struct reload_wait, timer);
    struct loop *loop = wait->request->server->loop;
    (void)pthread_mutex_lock(&wait->steward->lock);
    bool ended = wait->steward->reloads_ended >= wait->number;
    struct err_note note = wait->steward->reload_note;
    (void)pthread_mutex_unlock(&wait->steward->lock);
    if (!ended) {
        loop_timer_set(loop, timer, loop_now(loop) + RELOAD_LOOK, reload_look);
    } else if (note.text[0] == '\0') {
        http_respond(wait->request, &(struct http_answer){.status = 200});
    } else {
        steward_refuse(wait->request, 500, "reload_failed", note.text);
    }
}

void steward_reload_for(struct steward *steward, struct http_request *request)
{
    struct reload_wait *wait = arena_alloc(request->arena, sizeof(*wait));
    if (wait == NULL) {
        steward_refuse(request, 429, err_name(ERR_FULL), err_text(ERR_FULL));
        return;
    }
    (void)pthread_mutex_lock(&steward->lock);
    *wait = (struct reload_wait){
        .steward = steward, .request = request, .number = steward->reloads_begun + 1};
    (void)pthread_mutex_unlock(&steward->lock);
    request->user = wait;
    request->on_gone = reload_on_gone;
    process_tell_reload();
    reload_look(&wait->timer);
}

/* By their hashes, so that the time tells nothing. */
static bool steward_is_secret(struct bytes shown, const char *secret)
{
    uint8_t hashes[2][ACCESS_HASH_BYTES];
    if (shown.len == 0 || secret == NULL) {
        return false;
    }
    callers_hash(shown, hashes[0]);
    callers_hash(bytes_of_str(secret), hashes[1]);
    return memcmp(hashes[0], hashes[1], sizeof(hashes[0])) == 0;
}

bool steward_admits(const struct persona *persona, const struct http_request *request)
{
    struct bytes shown = web_token_shown(request, true);
    return persona->acl != PERSONA_YES || steward_is_secret(shown, persona->recovery_token) ||
           steward_is_secret(shown, persona->first_token);
}

void steward_refuse(struct http_request *request, uint16_t status, const char *reason,
                    const char *text)
{
    request->also = (struct http_field){BYTES_LITERAL("X-Flotilla-Reason"), bytes_of_str(reason)};
    http_respond_text(request, status, "%s", text);
}

/* ---- files ----------------------------------------------------------------------------------- */

static bool steward_sync_and_close(int fd)
{
    bool synced = fd >= 0 && fsync(fd) == 0;
    int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    errno = cause;
    return synced;
}

enum err steward_write_file(const char *path, struct bytes text, struct err_note *note)
{
    char fresh[PATH_MAX];
    (void)snprintf(fresh, sizeof(fresh), "%s.new", path);
    int fd = open(fresh, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    errno = fd >= 0 ? ENOSPC : errno; /* of a short write */
    bool written = fd >= 0 && write(fd, text.data, text.len) == (ssize_t)text.len;
    if (steward_sync_and_close(fd) && written && rename(fresh, path) == 0 &&
        steward_sync_and_close(open(dirname(fresh), O_RDONLY | O_DIRECTORY | O_CLOEXEC))) {
        return ERR_OK;
    }
    int cause = errno;
    return err_note_set(note, err_from_errno(cause), "%s: %s", path, strerrordesc_np(cause));
}
