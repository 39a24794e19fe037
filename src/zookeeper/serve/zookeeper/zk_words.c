/* Four-letter words: what operators and monitoring ask a ZooKeeper server, in its own form.
 *
 * Source: the admin guide of ZooKeeper 3.8 and what its server prints. Words about connections and
 * watches go round all edges (zk_tour.c); the figures are those of zk_facts.c. Those that tell who
 * is connected, and which paths there are, must be allowed, and those that let figures begin
 * anew. */
#include "audit/audit.h"
#include "zookeeper/zk_priv.h"

#include <sys/utsname.h>

enum {
    DUMP_MAX = 16 * 1024 * 1024 /* bytes of each list; the rest is left out */
};

/* ---- figures --------------------------------------------------------------------------------- */

static enum err say_ruok(const struct zk_facts *facts, struct buf *to)
{
    (void)facts;
    return buf_printf(to, "imok");
}

static enum err say_isro(const struct zk_facts *facts, struct buf *to)
{
    return buf_printf(to, facts->txn != NULL && !facts->read_only ? "rw" : "ro");
}

static enum err say_numbers(const struct zk_facts *facts, struct buf *to)
{
    const struct zk_totals *totals = &facts->totals;
    return buf_printf(to,
                      "Latency min/avg/max: 0/%.4f/%llu\n"
                      "Received: %llu\nSent: %llu\nConnections: %llu\nOutstanding: %llu\n"
                      "Zxid: 0x%llx\nMode: %s\nNode count: %llu\n",
                      zk_mean_ms(totals), (unsigned long long)(totals->write_us_max / 1000),
                      (unsigned long long)totals->received, (unsigned long long)totals->sent,
                      (unsigned long long)totals->connections,
                      (unsigned long long)totals->outstanding, (unsigned long long)facts->zxid,
                      zk_mode(facts), (unsigned long long)facts->counts.nodes);
}

static enum err say_version(const struct zk_facts *facts, struct buf *to)
{
    return buf_printf(to, "Zookeeper version: " ZK_VERSION "\n%s",
                      facts->read_only ? "READ-ONLY mode; serving only read-only clients\n" : "");
}

static enum err say_srvr(const struct zk_facts *facts, struct buf *to)
{
    enum err err = say_version(facts, to);
    return err == ERR_OK ? say_numbers(facts, to) : err;
}

static enum err say_mntr(const struct zk_facts *facts, struct buf *to)
{
    struct zk_figure figures[ZK_FIGURES];
    size_t count = zk_figures(facts, figures);
    enum err err = ERR_OK;
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        const struct zk_figure *figure = &figures[i];
        if (figure->text != NULL) {
            err = buf_printf(to, "zk_%s\t%s\n", figure->name, figure->text);
        } else if (figure->mean) {
            err = buf_printf(to, "zk_%s\t%.4f\n", figure->name, zk_mean_ms(&facts->totals));
        } else {
            err = buf_printf(to, "zk_%s\t%llu\n", figure->name, (unsigned long long)figure->number);
        }
    }
    return err;
}

static enum err say_conf(const struct zk_facts *facts, struct buf *to)
{
    const struct zookeeper_cfg *cfg = zk_config(facts->edge->zookeeper);
    const struct node_cfg *node = node_config(node_edge_node(facts->edge->node));
    uint32_t tick = cfg->limits->tick_ms;
    char address[NET_IP_TEXT_MAX];
    return buf_printf(to,
                      "clientPort=%u\nclientPortAddress=%s\ndataDir=%s\ntickTime=%u\n"
                      "maxClientCnxns=%u\nminSessionTimeout=%u\nmaxSessionTimeout=%u\n"
                      "serverId=%u\n",
                      net_addr_port(&cfg->addr), net_ip_format(&cfg->addr, address), node->data_dir,
                      tick, cfg->limits->clients_per_address, tick * ZK_TICKS_MIN,
                      tick * ZK_TICKS_MAX, node->id);
}

static enum err say_envi(const struct zk_facts *facts, struct buf *to)
{
    struct utsname system = {0};
    (void)facts;
    (void)uname(&system);
    return buf_printf(to,
                      "Environment:\nzookeeper.version=" ZK_VERSION "\nhost.name=%s\nos.name=%s\n"
                      "os.arch=%s\nos.version=%s\n",
                      system.nodename, system.sysname, system.machine, system.release);
}

static enum err say_dirs(const struct zk_facts *facts, struct buf *to)
{
    return buf_printf(to, "datadir_size: %llu\nlogdir_size: %llu\n",
                      (unsigned long long)facts->counts.bytes,
                      (unsigned long long)facts->status.wal_bytes);
}

static enum err say_hash(const struct zk_facts *facts, struct buf *to)
{
    struct zk_digest digests[ZK_DIGESTS];
    size_t count = 0;
    enum err err = zk_digests(facts, digests, &count);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        err = buf_printf(to, "%llx: %lld\n", (unsigned long long)digests[i].zxid,
                         (long long)digests[i].digest);
    }
    return err;
}

/* Two lists, each with its length before it. */
struct dump {
    struct table_txn *txn;
    const struct session *session;
    uint64_t sessions;
    struct buf timeouts; /* a line for each session */
    uint64_t owners;     /* sessions with ephemeral nodes */
    bool begun;          /* the list of this owner */
    struct buf paths;    /* the owners, and below each its nodes */
};

static enum err dump_path(void *context, struct bytes path)
{
    struct dump *dump = context;
    enum err err = ERR_OK;
    if (!dump->begun) {
        dump->begun = true;
        dump->owners++;
        err = buf_printf(&dump->paths, "0x%llx:\n", (unsigned long long)dump->session->id);
    }
    return err == ERR_OK ? buf_printf(&dump->paths, "\t%.*s\n", BYTES_PRINT(path)) : err;
}

static enum err dump_session(void *context, const struct session *session)
{
    struct dump *dump = context;
    dump->session = session;
    dump->begun = false;
    enum err err = buf_printf(&dump->timeouts, "0x%llx\t%ums\n", (unsigned long long)session->id,
                              session->timeout_ms);
    if (err == ERR_OK) {
        dump->sessions++;
        err = tree_ephemerals(dump->txn, session->id, dump_path, dump);
    }
    return err;
}

/* As a follower prints it: when sessions end is known to the nodes that their clients are on. */
static enum err say_dump(const struct zk_facts *facts, struct buf *to)
{
    struct dump dump = {.txn = facts->txn};
    buf_init(&dump.timeouts, DUMP_MAX);
    buf_init(&dump.paths, DUMP_MAX);
    enum err err = session_each(facts->txn, dump_session, &dump);
    if (err == ERR_OK || err == ERR_FULL) {
        err =
            buf_printf(to,
                       "SessionTracker dump:\nGlobal Sessions(%llu):\n%.*s"
                       "ephemeral nodes dump:\nSessions with Ephemerals (%llu):\n%.*s%s",
                       (unsigned long long)dump.sessions, BYTES_PRINT(buf_bytes(&dump.timeouts)),
                       (unsigned long long)dump.owners, BYTES_PRINT(buf_bytes(&dump.paths)),
                       err == ERR_FULL ? "There are more. Each list is limited to 16 MiB.\n" : "");
    }
    buf_done(&dump.timeouts);
    buf_done(&dump.paths);
    return err;
}

static enum err say_srst(const struct zk_facts *facts, struct buf *to)
{
    zk_totals_reset(facts->edge->zookeeper);
    return buf_printf(to, "Server stats reset.\n");
}

/* ---- lists ----------------------------------------------------------------------------------- */

static enum err list_clients(const struct zk_tour *tour, bool sessions, struct buf *to)
{
    struct reader rows = reader_of(buf_bytes(&tour->text));
    struct zk_conn_row row;
    char peer[NET_ADDR_TEXT_MAX];
    enum err err = ERR_OK;
    while (err == ERR_OK && zk_conn_row_next(&rows, &row)) {
        err = buf_printf(to, " /%s[1](queued=%u,recved=%llu,sent=%llu",
                         net_addr_format(&row.peer, peer), row.outstanding,
                         (unsigned long long)row.received, (unsigned long long)row.sent);
        if (err == ERR_OK && sessions && row.session != 0) {
            err = buf_printf(to, ",sid=0x%llx,lzxid=0x%llx", (unsigned long long)row.session,
                             (unsigned long long)row.zxid);
        }
        err = err == ERR_OK ? buf_printf(to, ")\n") : err;
    }
    return err;
}

static enum err list_cons(const struct zk_tour *tour, struct buf *to)
{
    return list_clients(tour, true, to);
}

/* The figures are those of the moment at which the clients are known. */
struct stat_asked {
    struct zk_facts facts;
    const struct zk_tour *tour;
    struct buf *to;
    enum err err;
};

static void tell_stat(struct zk_facts *facts)
{
    struct stat_asked *asked = CONTAINER_OF(facts, struct stat_asked, facts);
    struct buf *to = asked->to;
    if (facts->txn == NULL) {
        asked->err = buf_printf(to, ZK_NOT_SERVING "\n"); /* only just */
        return;
    }
    enum err err = say_version(facts, to);
    err = err == ERR_OK ? buf_printf(to, "Clients:\n") : err;
    err = err == ERR_OK ? list_clients(asked->tour, false, to) : err;
    err = err == ERR_OK ? buf_printf(to, "\n") : err;
    asked->err = err == ERR_OK ? say_numbers(facts, to) : err;
}

static enum err list_stat(const struct zk_tour *tour, struct buf *to)
{
    struct stat_asked asked = {.facts = {.tell = tell_stat}, .tour = tour, .to = to};
    zk_facts_read(tour->home, &asked.facts);
    return asked.err;
}

static enum err list_wchs(const struct zk_tour *tour, struct buf *to)
{
    return buf_printf(to, "%llu connections watching %llu paths\nTotal watches:%llu\n",
                      (unsigned long long)tour->watching, (unsigned long long)tour->paths,
                      (unsigned long long)tour->watches);
}

static enum err list_wchc(const struct zk_tour *tour, struct buf *to)
{
    size_t count = 0;
    struct zk_watch_row *rows = zk_watch_rows_read(tour, false, &count);
    enum err err = ERR_OK;
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        if (i == 0 || rows[i].session != rows[i - 1].session) {
            err = buf_printf(to, "0x%llx\n", (unsigned long long)rows[i].session);
        }
        err = err == ERR_OK ? buf_printf(to, "\t%.*s\n", BYTES_PRINT(rows[i].path)) : err;
    }
    mem_free(rows);
    return err;
}

static enum err list_wchp(const struct zk_tour *tour, struct buf *to)
{
    size_t count = 0;
    struct zk_watch_row *rows = zk_watch_rows_read(tour, true, &count);
    enum err err = ERR_OK;
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        if (i == 0 || !bytes_eq(rows[i].path, rows[i - 1].path)) {
            err = buf_printf(to, "%.*s\n", BYTES_PRINT(rows[i].path));
        }
        err =
            err == ERR_OK ? buf_printf(to, "\t0x%llx\n", (unsigned long long)rows[i].session) : err;
    }
    mem_free(rows);
    return err;
}

static enum err list_crst(const struct zk_tour *tour, struct buf *to)
{
    (void)tour;
    return buf_printf(to, "Connection stats reset.\n");
}

/* ---- finding them ---------------------------------------------------------------------------- */

/* clang-format off */
static const struct word {
    char name[5];
    bool open;                          /* for everybody, when no list says which are */
    bool always;                        /* also when this node does not serve */
    enum err (*say)(const struct zk_facts *facts, struct buf *to); /* NULL: the others */
    enum zk_rows rows;
    enum err (*list)(const struct zk_tour *tour, struct buf *to);
} WORDS[] = {
    {"ruok", true,  true,  say_ruok, 0, NULL},
    {"isro", true,  true,  say_isro, 0, NULL},
    {"srvr", true,  false, say_srvr, 0, NULL},
    {"stat", true,  false, NULL, ZK_ROWS_CONNS, list_stat},
    {"mntr", true,  false, say_mntr, 0, NULL},
    {"conf", true,  false, say_conf, 0, NULL},
    {"envi", true,  true,  say_envi, 0, NULL},
    {"dirs", true,  false, say_dirs, 0, NULL},
    {"hash", true,  false, say_hash, 0, NULL},
    {"srst", false, false, say_srst, 0, NULL},
    {"crst", false, false, NULL, ZK_ROWS_RESET, list_crst},
    {"cons", false, false, NULL, ZK_ROWS_CONNS, list_cons},
    {"dump", false, false, say_dump, 0, NULL},
    {"wchs", true,  false, NULL, ZK_ROWS_NONE, list_wchs},
    {"wchc", false, false, NULL, ZK_ROWS_WATCHES, list_wchc},
    {"wchp", false, false, NULL, ZK_ROWS_WATCHES, list_wchp},
};

/* clang-format on */

/* What clients that only read, and scripts that start servers, cannot do without. */
static bool is_needed(const struct word *word)
{
    return word->say == say_isro || word->say == say_srvr;
}

static bool is_allowed(const char *list, const struct word *word)
{
    if (list == NULL || is_needed(word)) {
        return word->open;
    }
    for (const char *at = list; *at != '\0'; at += strcspn(at, ", ")) {
        at += strspn(at, ", ");
        size_t len = strcspn(at, ", ");
        if ((len == 1 && *at == '*') || (len == 4 && memcmp(at, word->name, len) == 0)) {
            return true;
        }
    }
    return false;
}

/* ---- answers --------------------------------------------------------------------------------- */

struct asked {
    struct zk_facts facts;
    struct zk_conn *conn;
    const struct word *word;
};

static void tell_list(struct zk_tour *tour)
{
    struct zk_conn *conn = tour->asker;
    const struct word *word = tour->subject;
    conn->tour = NULL;
    enum err err = word->list(tour, zk_conn_out(conn));
    if (err == ERR_OK && tour->is_incomplete) {
        err = buf_printf(zk_conn_out(conn), "Error: " ZK_TOUR_INCOMPLETE ".\n");
    }
    if (err != ERR_OK) {
        zk_conn_fail(conn);
    }
}

/* What everybody may ask tells of no client, unless the operator has listed the word. */
static enum zk_rows rows_of(const struct word *word, const struct zk_conn *conn)
{
    bool listed = zk_config(conn->edge->zookeeper)->words != NULL;
    return word->open && !listed ? ZK_ROWS_NONE : word->rows;
}

static void tell(struct zk_facts *facts)
{
    const struct asked *asked = CONTAINER_OF(facts, struct asked, facts);
    const struct word *word = asked->word;
    struct zk_conn *conn = asked->conn;
    struct buf *to = zk_conn_out(conn);
    enum err err = ERR_OK;
    if (facts->txn == NULL && !word->always) {
        err = buf_printf(to, ZK_NOT_SERVING "\n");
    } else if (word->say != NULL) {
        err = word->say(facts, to);
    } else {
        conn->tour = zk_tour_start(conn->edge, rows_of(word, conn), 0, tell_list, conn);
        conn->tour->subject = word;
    }
    if (err != ERR_OK) {
        zk_conn_fail(conn);
    }
}

static void answer(struct zk_conn *conn, const struct word *word)
{
    struct asked asked = {.facts = {.tell = tell}, .conn = conn, .word = word};
    if (is_allowed(zk_config(conn->edge->zookeeper)->words, word)) {
        struct net_addr peer;
        if ((word->say == say_srst || word->rows == ZK_ROWS_RESET) &&
            conn_peer_addr(&conn->net, &peer) == ERR_OK) {
            const struct audit_caller caller = audit_caller_of(NULL, peer);
            audit_record(&caller, BYTES_LITERAL("ZooKeeper"), bytes_of_str(word->name));
        }
        zk_facts_read(conn->edge, &asked.facts);
    } else if (buf_printf(zk_conn_out(conn), ZK_NOT_ALLOWED "\n", word->name) != ERR_OK) {
        zk_conn_fail(conn);
    }
}

static const struct word *find(const void *name)
{
    for (size_t i = 0; i < sizeof(WORDS) / sizeof(WORDS[0]); i++) {
        if (memcmp(WORDS[i].name, name, 4) == 0) {
            return &WORDS[i];
        }
    }
    return NULL;
}

bool zk_word_allowed(const struct zookeeper *zookeeper, const char *name)
{
    const struct word *word = find(name);
    CHECK(word != NULL);
    return is_allowed(zk_config(zookeeper)->words, word);
}

bool zk_word(struct zk_conn *conn, const uint8_t *text)
{
    const struct word *word = find(text);
    if (word != NULL) {
        zk_conn_end(conn);
        answer(conn, word);
    }
    return word != NULL;
}
