/* Runs this node's sessions as a member of searches for metric samples. See search_series.h. */
#include "node/node_ext.h"
#include "search/search_priv.h"

enum {
    /* Further sessions get no response, and their coordinator reports this node as silent. */
    SESSIONS_MAX = 8192
};

enum session_state {
    SESSION_IDLE,
    SESSION_HAS_REQUEST,
    SESSION_RUNS,
    SESSION_DROPPED, /* but the job is still running */
    SESSION_HAS_RESPONSE
};

struct member_session {
    struct list link;
    struct search_service *searches;
    raft_node_id coordinator;
    uint64_t tag;
    enum session_state state;
    struct metric_files *files;
    /* While the job is running, the worker thread owns the following fields. */
    struct job job;
    struct series_session *session;
    struct buf request;
    struct buf response;
    const struct metric_file *corrupt;
};

static void session_free(struct member_session *self)
{
    self->searches->series.session_count--;
    list_remove(&self->link);
    series_session_free(self->session);
    metric_files_release(self->searches->logs, self->files);
    buf_done(&self->request);
    buf_done(&self->response);
    mem_free(self);
}

static void session_drop(struct member_session *self)
{
    if (self->state == SESSION_RUNS || self->state == SESSION_DROPPED) {
        self->state = SESSION_DROPPED;
        progress_cancel(&self->job.progress);
    } else {
        session_free(self);
    }
}

static void respond_on_worker(struct job *job)
{
    struct member_session *self = CONTAINER_OF(job, struct member_session, job);
    self->corrupt = series_session_respond(self->session, buf_bytes(&self->request), &job->progress,
                                           &self->response);
}

static void session_advance(struct member_session *self);

static void on_response_made(struct job *job)
{
    struct member_session *self = CONTAINER_OF(job, struct member_session, job);
    struct search_service *searches = self->searches;
    metric_add(&searches->replies.bytes_read, atomic_load(&job->progress.bytes));
    if (self->corrupt != NULL) {
        metric_file_report_corrupt(searches->logs, self->corrupt);
    }
    if (self->state == SESSION_DROPPED || progress_is_canceled(&job->progress)) {
        session_free(self);
        searches_finish_close_if_idle(searches);
        return;
    }
    buf_recycle(&self->request, 0);
    self->state = SESSION_HAS_RESPONSE;
    session_advance(self);
}

/* After a failure, the next tick tries again. */
static void session_advance(struct member_session *self)
{
    struct search_service *searches = self->searches;
    if (self->state == SESSION_HAS_REQUEST &&
        jobs_run(node_jobs(searches->controller.edge), &self->job) == ERR_OK) {
        self->state = SESSION_RUNS;
    } else if (self->state == SESSION_HAS_RESPONSE &&
               search_send_with_body(searches->calls.lanes, self->coordinator,
                                     WIRE_SESSION_RESPONSE, self->tag,
                                     buf_bytes(&self->response)) == ERR_OK) {
        self->state = SESSION_IDLE;
        buf_clear(&self->response);
    }
}

static void session_open(struct search_service *searches, const struct search_peer_message *message)
{
    int64_t from = 0;
    int64_t to = 0;
    if (searches->series.session_count == SESSIONS_MAX ||
        !series_session_read_range(message->rest, &from, &to)) {
        return;
    }
    struct member_session *self = mem_alloc(sizeof(*self));
    *self = (struct member_session){.searches = searches,
                                    .coordinator = message->from,
                                    .tag = message->tag,
                                    .state = SESSION_HAS_RESPONSE,
                                    .files = metric_files_acquire(searches->logs, from, to),
                                    .job = {.work = respond_on_worker, .done = on_response_made}};
    buf_init(&self->request, SERIES_QUERY_MESSAGE_BYTES_MAX);
    buf_init(&self->response, SERIES_QUERY_MESSAGE_BYTES_MAX);
    self->session = series_session_new(self->files, &searches->series.node, &self->response);
    list_push_back(&searches->series.sessions, &self->link);
    searches->series.session_count++;
    session_advance(self);
}

static struct member_session *find_session(struct search_service *searches,
                                           const struct search_peer_message *message)
{
    LIST_FOREACH_ENTRY (struct member_session, self, &searches->series.sessions, link) {
        if (self->coordinator == message->from && self->tag == message->tag) {
            return self;
        }
    }
    return NULL;
}

void sessions_on_message(struct search_service *searches, const struct search_peer_message *message)
{
    struct member_session *self = find_session(searches, message);
    const bool is_long = message->kind == WIRE_SESSION_LONG_REQUEST;
    if (self == NULL && message->kind == WIRE_SESSION_OPEN) {
        session_open(searches, message);
    } else if (self != NULL && message->kind == WIRE_SESSION_CLOSE) {
        session_drop(self);
    } else if (self != NULL && (is_long || message->kind == WIRE_SESSION_REQUEST) &&
               self->state == SESSION_IDLE && buf_append(&self->request, message->rest) == ERR_OK) {
        self->state = SESSION_HAS_REQUEST;
        self->job.rank = is_long ? JOB_SERIES_LONG : JOB_SERIES;
        session_advance(self);
    }
}

void sessions_resume(struct search_service *searches)
{
    LIST_FOREACH_ENTRY (struct member_session, self, &searches->series.sessions, link) {
        session_advance(self);
    }
}

void sessions_send_heartbeats(struct search_service *searches)
{
    LIST_FOREACH_ENTRY (const struct member_session, self, &searches->series.sessions, link) {
        if (self->state != SESSION_DROPPED) {
            (void)search_send_bodyless_message(searches->calls.lanes, self->coordinator,
                                               WIRE_SESSION_HEARTBEAT, self->tag);
        }
    }
}

void sessions_drop_for_node(struct search_service *searches, raft_node_id node)
{
    LIST_FOREACH_ENTRY_SAFE (struct member_session, self, &searches->series.sessions, link) {
        if (node == 0 || self->coordinator == node) {
            session_drop(self);
        }
    }
}
