/* flotilla queue: finding the port, how a command begins and ends, and the table of commands. */
#include "cli/cli_queue.h"

#include "stream/stream.h"
#include "subject/subject.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>

/* The node says where it listens; an address that means "here" is that by which it was asked. */
static int queue_ask_node(const struct cli_work *work, struct courier_cfg *cfg)
{
    const struct client *client = &work->client;
    struct courier_server *server = &cfg->servers[0];
    json_t *status = NULL;
    int code = client_json(client, BYTES_LITERAL("/v1/flotilla/status"), &status);
    if (code != CLIENT_OK) {
        return code;
    }
    struct bytes addr = bytes_of_str(client_text(json_object_get(status, "node"), "nats"));
    if (text_parse_host_port(addr, server->host, sizeof(server->host), &server->port) != ERR_OK) {
        code = client_fail(client, CLIENT_FAILED,
                           "the node at %s has no port for NATS: start it with --nats HOST:PORT, "
                           "or ask another one",
                           client->addr_text);
    } else if (client->secure || text_is_this_machine(bytes_of_str(server->host))) {
        (void)snprintf(server->host, sizeof(server->host), "%s", client->server_name);
    }
    json_decref(status);
    cfg->count = 1;
    cfg->secure = client->secure;
    return code;
}

int cli_queue_courier(const struct cli_work *work, struct courier **ret_courier)
{
    struct courier_cfg cfg = {.patience = CLK_S(work->options.timeout_s), .token = client_token()};
    struct err_note note = {{0}};
    const char *url = work->options.nats;
    url = url == NULL && work->options.addr == NULL ? getenv("FLOTILLA_NATS") : url;
    if (client_read_trust(&cfg.trust, &note) != ERR_OK) {
        return cli_usage(work->call, "%s", note.text);
    }
    if (url == NULL || url[0] == '\0') {
        int code = queue_ask_node(work, &cfg);
        if (code != CLIENT_OK) {
            return code;
        }
    } else if (courier_read_url(url, &cfg, &note) != ERR_OK) {
        return cli_usage(work->call, "%s: %s",
                         work->options.nats != NULL ? "--nats" : "FLOTILLA_NATS", note.text);
    }
    *ret_courier = courier_new(&cfg);
    return CLIENT_OK;
}

static int queue_judge_words(struct cli_queue *queue, bool of_stream)
{
    const struct cli_work *work = &queue->work;
    const char *filter = work->options.subject;
    const char *consumer = work->options.consumer;
    queue->stream = of_stream ? work->words.at[0] : NULL;
    if ((of_stream && !stream_name_is_valid(bytes_of_str(queue->stream))) ||
        (consumer != NULL && !stream_name_is_valid(bytes_of_str(consumer)))) {
        return cli_usage(work->call, "names of streams and consumers have no blank and none of "
                                     ". * > / \\; flotilla queue ls shows them");
    }
    if (filter != NULL && !subject_is_filter(bytes_of_str(filter))) {
        return cli_usage(work->call, "--subject: one like orders.eu, orders.* or orders.>");
    }
    if (work->options.has_limit && work->options.limit == 0) {
        return cli_usage(work->call, "--limit: at least 1");
    }
    return CLIENT_OK;
}

bool cli_queue_begin(const struct cli_call *call, size_t min, size_t max, bool of_stream,
                     struct cli_queue *queue, int *ret_code)
{
    *queue = (struct cli_queue){.courier = NULL};
    *ret_code = cli_begin(call, min, max, &queue->work);
    if (!queue->work.ended) {
        *ret_code = queue_judge_words(queue, of_stream);
    }
    if (!queue->work.ended && *ret_code == CLIENT_OK) {
        *ret_code = cli_queue_courier(&queue->work, &queue->courier);
    }
    return queue->courier != NULL;
}

int cli_queue_end(struct cli_queue *queue, enum err err, int code)
{
    bool is_node = courier_meets_node(queue->courier);
    courier_free(queue->courier);
    if (err == ERR_OK) {
        return code;
    }
    bool silent = err == ERR_REFUSED || err == ERR_TIMEOUT || err == ERR_CLOSED || err == ERR_IO;
    const char *advice = "";
    if (err == ERR_DENIED && strstr(queue->note.text, "Violation") != NULL) {
        advice = !is_node ? "; the login of a nats-server is in its URL: USER:PASSWORD@HOST"
                 : client_token()[0] == '\0'
                     ? "; show a token: FLOTILLA_TOKEN, or --token-file FILE"
                     : "";
    }
    return client_fail(&queue->work.client, silent ? CLIENT_UNREACHABLE : CLIENT_FAILED, "%s%s",
                       queue->note.text[0] != '\0' ? queue->note.text : err_text(err), advice);
}

/* clang-format off */
#define AT(field) offsetof(struct cli_options, field)
#define FLAGS_QUEUE                                                                                \
    {"nats", FLAG_TEXT, "URL", "[tls://][USER:PASSWORD@]HOST[:PORT] (default FLOTILLA_NATS, then"  \
     " the port of the node at --addr)", AT(nats)},                                                \
    CLI_FLAGS_COMMON
#define FLAG_SUBJECT {"subject", FLAG_TEXT, "FILTER", "only messages of such subjects", AT(subject)}
#define FLAG_LIMIT {"limit", FLAG_NUMBER, "N", "so many messages (default 10)", AT(limit)}
#define FLAG_CONSUMER                                                                              \
    {"consumer", FLAG_TEXT, "NAME", "only what this consumer has given up", AT(consumer)}

static const struct flag FLAGS_LOOK[] = {FLAGS_QUEUE};
static const struct flag FLAGS_PEEK[] = {
    FLAG_SUBJECT, FLAG_LIMIT,
    {"last", FLAG_SWITCH, NULL, "the newest message alone", AT(last)},
    {"raw", FLAG_SWITCH, NULL, "the data of one message as they are, and nothing else", AT(raw)},
    FLAGS_QUEUE};
static const struct flag FLAGS_PUBLISH[] = {
    {"header", FLAG_TEXTS, "NAME:VALUE", "may be given several times", AT(headers)},
    {"id", FLAG_TEXT, "ID", "Nats-Msg-Id: the stream stores it once, if it is sent again", AT(id)},
    {"core", FLAG_SWITCH, NULL, "to whoever listens now; no stream has to store it", AT(core)},
    FLAGS_QUEUE};
static const struct flag FLAGS_DEAD[] = {FLAG_CONSUMER, FLAG_LIMIT, FLAGS_QUEUE};
static const struct flag FLAGS_REPLAY[] = {
    FLAG_CONSUMER, {"limit", FLAG_NUMBER, "N", "only the oldest N (default: all)", AT(limit)},
    FLAGS_QUEUE};
static const struct flag FLAGS_PURGE[] = {
    FLAG_SUBJECT,
    {"keep", FLAG_NUMBER, "N", "all but the newest N", AT(newest)},
    {"below", FLAG_TEXT, "SEQUENCE", "only those before this one", AT(below)},
    FLAGS_QUEUE};
static const struct flag FLAGS_IMPORT_NATS[] = {
    {"follow", FLAG_SWITCH, NULL, "go on until Ctrl-C: what comes and goes there does so here",
     AT(follow)},
    {"stream", FLAG_TEXTS, "NAME", "only this one (KV_NAME, OBJ_NAME); may be given several times",
     AT(streams)},
    FLAGS_QUEUE};

const struct cli_command CLI_QUEUE[CLI_QUEUE_COMMANDS] = {
    {"queue ls", "", "streams: how much waits in each, and for how long",
     "Key-value buckets and object stores are the streams KV_NAME and OBJ_NAME. See docs/queue.md.\n",
     "  flotilla queue ls\n"
     "  flotilla queue ls --nats nats://old1:4222 --json\n",
     FLAGS_OF(FLAGS_LOOK), cli_queue_ls},
    {"queue info", "STREAM", "a stream's rules, and where each of its consumers is",
     "WAITING: not delivered yet. OUT: delivered, and not acknowledged; AGAIN of those more than once.\n"
     "DONE: all up to this sequence is acknowledged. PULLS: requests that wait for messages.\n",
     "  flotilla queue info ORDERS\n",
     FLAGS_OF(FLAGS_LOOK), cli_queue_info},
    {"queue peek", "STREAM [SEQUENCE]", "show messages, and leave them where they are",
     "The oldest; with SEQUENCE that one, or --limit from there on. With --json a line for each; data\n"
     "is base64.\n",
     "  flotilla queue peek ORDERS --subject 'orders.eu.>'\n"
     "  flotilla queue peek ORDERS 17 --raw > order.json\n"
     "  flotilla queue peek KV_config --subject '$KV.config.pool' --last\n",
     FLAGS_OF(FLAGS_PEEK), cli_queue_peek},
    {"queue publish", "SUBJECT DATA", "put a message into a stream; done means on the disks of a majority",
     "DATA: a word, - for standard input, @FILE for a file.\n",
     "  flotilla queue publish orders.new @order.json --id order-17\n"
     "  flotilla queue publish cache.drop '' --core\n",
     FLAGS_OF(FLAGS_PUBLISH), cli_queue_publish},
    {"queue dead", "STREAM", "messages that its consumers have given up, and why",
     "They are in the stream STREAM-dead, which peek and purge take like any other.\n",
     "  flotilla queue dead ORDERS\n"
     "  flotilla queue dead ORDERS --consumer billing --limit 100 --json\n",
     FLAGS_OF(FLAGS_DEAD), cli_queue_dead},
    {"queue replay", "STREAM [LETTER]", "put dead letters back into their stream",
     "Each becomes a new message of its subject, for all consumers of that, and leaves STREAM-dead in\n"
     "the same step: after an interruption run it again, and nothing is lost or doubled.\n",
     "  flotilla queue replay ORDERS\n"
     "  flotilla queue replay ORDERS 3\n",
     FLAGS_OF(FLAGS_REPLAY), cli_queue_replay},
    {"queue purge", "STREAM", "delete a stream's messages, for good; its consumers stay", "",
     "  flotilla queue purge ORDERS-dead\n"
     "  flotilla queue purge EVENTS --subject 'events.debug.>' --keep 1000\n",
     FLAGS_OF(FLAGS_PURGE), cli_queue_purge},
    {"queue", "", "the same as queue ls", "",
     "  flotilla queue\n",
     FLAGS_OF(FLAGS_LOOK), cli_queue_ls},
    {"import nats", "URL", "copy streams, consumers and buckets of a running NATS here",
     "Messages keep their sequences and times, consumers their places. Run it again, and it goes on\n"
     "where it was. The login there is in the URL or FLOTILLA_NATS_AUTH, as USER:PASSWORD or a token.\n"
     "Nothing is written there. See docs/queue.md, \"Moving in\".\n",
     "  flotilla import nats nats://old1:4222\n"
     "  flotilla import nats tls://old1,tls://old2 --stream ORDERS --follow\n",
     FLAGS_OF(FLAGS_IMPORT_NATS), cli_import_nats},
};

/* clang-format on */
