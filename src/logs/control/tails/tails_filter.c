/* Implements the worker thread's job for live tails: from each batch of new log lines, selects the
 * streams that other nodes subscribe to, and the lines that match the local queries. */
#include "lines/packed.h"
#include "map/map_hashed.h"
#include "request_pack/request_pack.h"
#include "tails/tails_priv.h"

#include <time.h>

/* CPU time that a query may use in one job: SHARE_LEAST, plus SHARE_NS_PER_BYTE for each byte of
 * the job's input. */
#define SHARE_LEAST       CLK_MS(200)
#define SHARE_NS_PER_BYTE 200
#define CHARGE_EVERY      CLK_MS(1)

enum {
    /* size at which an outgoing message is full; may be exceeded by one line and its labels */
    PIECE_FULL_BYTES = 512 * 1024,
    FEED_CHUNK = 4096
};

/* Records the source (node and serial number) from which a batch first arrived. Messages of that
 * batch from any other source are duplicates. */
struct tails_recent {
    struct map_node by_batch;
    raft_node_id from;
    uint64_t serial;
};

/* ---- selecting lines for other nodes --------------------------------------------------------- */

void tails_selector_write(const struct ql_matcher *matchers, struct buf *to)
{
    for (; matchers != NULL; matchers = matchers->next) {
        size_t before = to->len;
        struct writer w = writer_of(to);
        write_blob(&w, matchers->name);
        write_u8(&w, (uint8_t)matchers->op);
        write_blob(&w, matchers->value);
        to->len = w.err == ERR_OK ? to->len : before;
    }
}

/* Compiles a selector received from a peer. Returns NULL if the selector cannot be used on this
 * node; the peer then receives all streams. */
static struct logql_pipeline *selector_read(struct bytes selector, struct arena *arena)
{
    struct ql_selection log = {.dialect = QL_DIALECT_LOGQL};
    struct reader from = reader_of(selector);
    struct ql_matcher *matcher = NULL;
    while (reader_left(&from) > 0 && (matcher = arena_alloc(arena, sizeof(*matcher))) != NULL) {
        *matcher = (struct ql_matcher){.next = log.matchers};
        matcher->name = read_blob(&from, TAILS_SELECTOR_MAX);
        matcher->op = (enum ql_compare_op)(read_u8(&from) % (QL_NRE + 1));
        matcher->value = read_blob(&from, TAILS_SELECTOR_MAX);
        log.matchers = reader_ok(&from) ? matcher : matcher->next;
    }
    struct logql_pipeline *pipeline = NULL;
    return logql_pipeline_new(&log, LOGQL_PIPELINE_LINES, NULL, &pipeline, NULL) == ERR_OK
               ? pipeline
               : NULL;
}

static void feed_prepare(struct tails_feed *feed)
{
    struct reader from = reader_of(buf_bytes(&feed->wishes));
    uint32_t count = read_u32(&from);
    arena_init(&feed->arena, FEED_CHUNK, 4 * TAILS_WIRE_MAX);
    feed->count = count < TAILS_MAX ? count : TAILS_MAX;
    feed->selectors = mem_alloc_array(feed->count, sizeof(struct logql_pipeline *));
    for (size_t i = 0; i < feed->count; i++) {
        feed->selectors[i] = selector_read(read_blob(&from, TAILS_SELECTOR_MAX), &feed->arena);
    }
}

void tails_feed_done(struct tails_feed *feed)
{
    for (size_t i = 0; i < feed->count; i++) {
        logql_pipeline_free(feed->selectors[i]);
    }
    mem_free(feed->selectors);
    feed->selectors = NULL;
    feed->count = 0;
    arena_done(&feed->arena);
    buf_done(&feed->wishes);
}

static bool feed_wants(struct tails_feed *feed, struct bytes labels)
{
    if (feed->selectors == NULL) {
        feed_prepare(feed);
    }
    for (size_t i = 0; i < feed->count; i++) {
        if (feed->selectors[i] == NULL || logql_pipeline_selects(feed->selectors[i], labels)) {
            return true;
        }
    }
    return false;
}

/* Queues the collected streams for a peer, or records their loss. A peer's backlog may be as large
 * as the memory that is still free, so a stalled peer leaves memory for the other peers. */
static void feed_flush(struct tails *tails, struct tails_peer *peer, const struct tails_piece *of,
                       struct buf *streams)
{
    if (streams->len > 0 && peer->outgoing_bytes + tails->outgoing_bytes >= TAILS_OUTGOING_BYTES) {
        peer->feed.has_lost = true;
    } else if (streams->len > 0) {
        struct tails_piece *piece =
            tails_piece_new(0, bytes_of(of->bytes, TAILS_PIECE_HEAD), buf_bytes(streams));
        peer->outgoing_bytes += piece->size + TAILS_ITEM_COST;
        tails->outgoing_bytes += piece->size + TAILS_ITEM_COST;
        list_push_back(&peer->feed.made, &piece->link);
    }
    buf_clear(streams);
}

static struct bytes batch_of_piece(const struct tails_piece *piece)
{
    return bytes_of(piece->bytes + TAILS_PIECE_HEAD, piece->size - TAILS_PIECE_HEAD);
}

static void feed_peer(struct tails *tails, struct tails_peer *peer, const struct tails_piece *piece)
{
    struct buf streams;
    buf_init(&streams, TAILS_WIRE_MAX);
    struct writer to = writer_of(&streams);
    struct bytes labels;
    struct bytes lines;
    for (struct bytes rest = batch_of_piece(piece); batch_next_stream(&rest, &labels, &lines);) {
        lines.len = feed_wants(&peer->feed, labels_without_pack_mark(labels)) ? lines.len : 0;
        while (lines.len > 0) {
            struct bytes some = lines;
            struct log_entry line;
            do {
                bool is_one = batch_next_line(&lines, &line);
                CHECK(is_one); /* Cannot fail, because this node wrote the batch. */
            } while (lines.len > 0 && streams.len + some.len - lines.len < PIECE_FULL_BYTES);
            some.len -= lines.len;
            write_blob(&to, labels);
            write_u32(&to, (uint32_t)some.len);
            write_raw(&to, some);
            CHECK(to.err == ERR_OK);
            if (streams.len >= PIECE_FULL_BYTES) {
                feed_flush(tails, peer, piece, &streams);
            }
        }
    }
    feed_flush(tails, peer, piece, &streams);
    buf_done(&streams);
}

/* ---- filtering lines for local readers ------------------------------------------------------- */

/* Returns whether the message belongs to a batch that has already arrived from another source, and
 * remembers new batches. 64 bits of the batch id are enough to distinguish so few batches. */
static bool piece_is_repeated(struct tails_sift *sift, const struct tails_piece *piece)
{
    uint64_t batch = get_u64(piece->bytes + 1);
    uint64_t serial = get_u64(piece->bytes + 1 + BATCH_ID_BYTES);
    const struct map_node *found = map_find_hashed(&sift->recent_by_batch, batch);
    if (found != NULL) {
        const struct tails_recent *first = CONTAINER_OF_CONST(found, struct tails_recent, by_batch);
        return first->from != piece->from || first->serial != serial;
    }
    if (sift->recent == NULL) {
        sift->recent = mem_alloc_sparse(TAILS_RECENT_MAX * sizeof(*sift->recent));
    }
    struct tails_recent *recent = &sift->recent[sift->recent_count % TAILS_RECENT_MAX];
    if (sift->recent_count++ >= TAILS_RECENT_MAX) {
        map_remove(&sift->recent_by_batch, &recent->by_batch);
    }
    *recent = (struct tails_recent){.from = piece->from, .serial = serial};
    map_insert(&sift->recent_by_batch, &recent->by_batch, batch);
    return false;
}

/* Returns the thread's CPU time since the last charge. CPU time is used so that a query is not
 * penalized for a busy machine. Reading it is a system call, so it is sampled only every
 * CHARGE_EVERY (returning 0 in between), and the query running at that moment is charged for the
 * whole interval. */
static clk_ns sift_charge(struct tails_sift *sift)
{
    clk_ns now = loop_clock();
    if (now < sift->charge_at) {
        return 0;
    }
    struct timespec used;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used) == 0);
    clk_ns before = sift->charged;
    sift->charged = CLK_S(used.tv_sec) + (clk_ns)used.tv_nsec;
    sift->charge_at = now + CHARGE_EVERY;
    return sift->charged - before;
}

/* Returns whether the query may continue; checked before each stream and line. Returns false if the
 * job was cancelled, or if the query has used up its CPU time, which is then explained in
 * `note`. */
static bool sift_goes_on(const struct tail_maker *maker, struct err_note *note)
{
    const struct tails_sift *sift = maker->tails->sift;
    if (maker->query->spent > sift->share) {
        (void)err_note_set(note, ERR_TOO_LARGE,
                           "the query exceeds its share of the processing time for tails: select "
                           "fewer streams, or put a line filter first");
        return false;
    }
    return !progress_is_canceled(&sift->job.progress);
}

static void sift_one(struct tail_maker *maker, struct bytes labels, const struct log_entry *line,
                     struct err_note *note)
{
    struct logql_pipeline_result out;
    if (logql_pipeline_run(maker->query->pipeline, labels, line, &out,
                           note->text[0] == '\0' ? note : NULL) == ERR_OK &&
        out.passes) {
        tail_maker_add(maker, &(struct search_line){.time = line->time,
                                                    .text = out.text,
                                                    .stream = out.stream,
                                                    .metadata = out.metadata,
                                                    .parsed = out.parsed});
    }
    maker->query->spent += sift_charge(maker->tails->sift);
}

static void sift_pack(struct tail_maker *maker, struct bytes labels, struct log_entry line,
                      struct err_note *note)
{
    uint8_t room[REQUEST_LINE_BYTES_MAX];
    struct request_pack pack;
    struct request_cursor cursor;
    if (!request_pack_next(&line.text, &pack)) {
        return;
    }
    request_cursor_init(&cursor, &pack);
    while (request_cursor_next(&cursor) && sift_goes_on(maker, note)) {
        line.text = request_line_render(&cursor.entry, room);
        sift_one(maker, labels, &line, note);
    }
}

/* Runs the query's pipeline on the lines of one stream, and passes the matches to `encoder`. If
 * lines are skipped, `note` gives the reason. */
static void sift_lines(struct tail_maker *maker, struct bytes labels, struct bytes lines,
                       struct err_note *note)
{
    const bool is_packed = labels_are_packed(labels);
    for (struct log_entry line; batch_next_line(&lines, &line) && sift_goes_on(maker, note);) {
        if (is_packed) {
            sift_pack(maker, labels_without_pack_mark(labels), line, note);
        } else {
            sift_one(maker, labels, &line, note);
        }
    }
}

static void sift_for_query(struct tail_maker *maker, const struct tails_piece *piece)
{
    struct err_note note;
    note.text[0] = '\0';
    struct bytes labels;
    struct bytes lines;
    logql_pipeline_watch_cancel(maker->query->pipeline, &maker->tails->sift->job.progress);
    for (struct bytes rest = batch_of_piece(piece);
         batch_next_stream(&rest, &labels, &lines) && sift_goes_on(maker, &note);) {
        if (logql_pipeline_selects(maker->query->pipeline, labels_without_pack_mark(labels)) &&
            !piece_is_repeated(maker->tails->sift, piece)) {
            sift_lines(maker, labels, lines, &note);
        }
        maker->query->spent += sift_charge(maker->tails->sift);
    }
    tail_maker_flush(maker);
    /* Delivery time is not charged, so that having many readers does not make a query expensive. */
    (void)sift_charge(maker->tails->sift);
    if (note.text[0] != '\0') {
        (void)err_note_wrap(&note, ERR_TOO_LARGE, "log entries were skipped");
        tail_query_warn(maker->tails, maker->query, note.text);
    }
}

static void sift_deal_shares(struct tails_sift *sift)
{
    sift->share = SHARE_LEAST;
    LIST_FOREACH (link, &sift->pieces) {
        sift->share += SHARE_NS_PER_BYTE * CONTAINER_OF(link, struct tails_piece, link)->size;
    }
    for (size_t i = 0; i < sift->query_count; i++) {
        sift->queries[i]->spent = 0;
    }
}

void tails_sift_pieces(struct tails *tails)
{
    struct tails_sift *sift = tails->sift;
    struct tail_maker maker;
    tail_maker_init(&maker, tails);
    sift_deal_shares(sift);
    LIST_FOREACH_ENTRY (const struct tails_piece, piece, &sift->pieces, link) {
        for (size_t i = 0; piece->from == 0 && i < sift->peer_count; i++) {
            feed_peer(tails, sift->peers[i], piece);
        }
        /* The time spent on forwarding to peers is not charged to any query. */
        (void)sift_charge(sift);
        maker.batch = get_u64(piece->bytes + 1);
        for (size_t i = 0; i < sift->query_count; i++) {
            maker.query = sift->queries[i];
            sift_for_query(&maker, piece);
        }
    }
    tail_maker_done(&maker);
    tails_pieces_free(&sift->pieces);
}
