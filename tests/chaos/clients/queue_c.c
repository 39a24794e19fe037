/* The clients of tests/chaos/queue_chaos.py: threads with Debian's libnats that publish to ORDERS
 * and consume it, and tell in lines what they were told. They judge nothing.
 *
 * usage: queue_c URL URL URL      works until its input ends, then until all is consumed
 *
 *   stored SEQ TEXT                    a publish was acknowledged; TEXT is PUBLISHER.NUMBER
 *   got SEQ TEXT CONSUMER_SEQ          a worker has it
 *   settled SEQ CONSUMER_SEQ           its ack was confirmed when no later delivery had been made
 *   read SEQ TEXT                      the ordered consumer has it
 *   end LAST_SEQ */
#include <nats/nats.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PATIENT = 2, /* publishers that wait for each answer; one more does not */
    WORKERS = 2,
    BATCH = 20,
    POISON_EVERY = 50, /* of the sequences: workers give such a message up */
    WAIT_MS = 1000,
    PAUSE_MS = 20
};

static char **urls;
static int url_count;
static atomic_bool publishing = true;
static atomic_uint_fast64_t last_read;

struct client {
    int number;
    natsConnection *connection;
    jsCtx *js;
    pthread_t thread;
};

static void require_ok(natsStatus status, const char *what)
{
    if (status != NATS_OK) {
        (void)fprintf(stderr, "%s: %s\n", what, nats_GetLastError(NULL));
        _Exit(1);
    }
}

static void on_stored(jsCtx *js, natsMsg *msg, jsPubAck *ack, jsPubAckErr *error, void *self)
{
    (void)js, (void)error, (void)self;
    if (ack != NULL) {
        printf("stored %" PRIu64 " %s\n", ack->Sequence, natsMsg_GetData(msg));
    }
    natsMsg_Destroy(msg);
}

static void on_async_error(natsConnection *connection, natsSubscription *sub, natsStatus s,
                           void *self)
{
    (void)connection, (void)sub, (void)s, (void)self;
}

/* Each begins at another node. */
static void connect_client(struct client *client, int number)
{
    const char *turned[8];
    natsOptions *options = NULL;
    jsOptions js;
    for (int i = 0; i < url_count; i++) {
        turned[i] = urls[(i + number) % url_count];
    }
    client->number = number;
    require_ok(natsOptions_Create(&options), "options");
    require_ok(natsOptions_SetServers(options, turned, url_count), "servers");
    require_ok(natsOptions_SetNoRandomize(options, true), "order");
    require_ok(natsOptions_SetMaxReconnect(options, -1), "reconnects");
    require_ok(natsOptions_SetReconnectWait(options, 100), "wait");
    require_ok(natsOptions_SetErrorHandler(options, on_async_error, NULL), "handler");
    require_ok(natsConnection_Connect(&client->connection, options), "connect");
    natsOptions_Destroy(options);
    require_ok(jsOptions_Init(&js), "options");
    js.Wait = WAIT_MS;
    js.PublishAsync.AckHandler = on_stored;
    require_ok(natsConnection_JetStream(&client->js, client->connection, &js), "JetStream");
}

/* Says each until it is acknowledged: its id lets it be stored once. */
static void *publish_sync(void *self)
{
    struct client *client = self;
    for (unsigned number = 1; publishing;) {
        char text[32];
        jsPubAck *ack = NULL;
        int len = snprintf(text, sizeof(text), "%d.%u", client->number, number);
        jsPubOptions options = {.MsgId = text};
        if (js_Publish(&ack, client->js, "orders.patient", text, len, &options, NULL) == NATS_OK) {
            printf("stored %" PRIu64 " %s\n", ack->Sequence, text);
            jsPubAck_Destroy(ack);
            number++;
        }
        nats_Sleep(PAUSE_MS / 4);
    }
    return NULL;
}

/* Says each once, and waits for no answer. */
static void *publish_async(void *self)
{
    struct client *client = self;
    for (unsigned number = 1; publishing; number++) {
        char text[32];
        int len = snprintf(text, sizeof(text), "%d.%u", client->number, number);
        (void)js_PublishAsync(client->js, "orders.hasty", text, len, NULL);
        if (number % (BATCH / 2) == 0) {
            nats_Sleep(PAUSE_MS);
        }
    }
    return NULL;
}

/* Its sequence when the ack was confirmed, else 0. */
static uint64_t process_message(natsMsg *msg, bool confirmed)
{
    jsMsgMetaData *about = NULL;
    require_ok(natsMsg_GetMetaData(&about, msg), "a delivery's subject");
    uint64_t seq = about->Sequence.Stream;
    printf("got %" PRIu64 " %s %" PRIu64 "\n", seq, natsMsg_GetData(msg), about->Sequence.Consumer);
    jsMsgMetaData_Destroy(about);
    if (seq % POISON_EVERY == 0) {
        (void)natsMsg_Term(msg, NULL);
        return 0;
    }
    if (!confirmed) {
        (void)natsMsg_Ack(msg, NULL);
        return 0;
    }
    return natsMsg_AckSync(msg, NULL, NULL) == NATS_OK ? seq : 0;
}

static void *run_worker(void *self)
{
    struct client *client = self;
    natsSubscription *sub = NULL;
    jsSubOptions options = {.Stream = "ORDERS", .Consumer = "work"};
    while (js_PullSubscribe(&sub, client->js, NULL, "work", NULL, &options, NULL) != NATS_OK) {
        nats_Sleep(PAUSE_MS);
    }
    for (;;) {
        natsMsgList list = {0};
        jsConsumerInfo *info = NULL;
        uint64_t settled = 0;
        if (natsSubscription_Fetch(&list, sub, BATCH, WAIT_MS, NULL) != NATS_OK) {
            nats_Sleep(PAUSE_MS);
            continue;
        }
        for (int i = 0; i < list.Count; i++) {
            settled = process_message(list.Msgs[i], i == list.Count - 1);
        }
        natsMsgList_Destroy(&list);
        if (settled != 0 &&
            js_GetConsumerInfo(&info, client->js, "ORDERS", "work", NULL, NULL) == NATS_OK) {
            printf("settled %" PRIu64 " %" PRIu64 "\n", settled, info->Delivered.Consumer);
            jsConsumerInfo_Destroy(info);
        }
    }
    return NULL;
}

/* An ordered consumer of this library gives up when it cannot be made anew at once: then another
 * one goes on where that was. */
static void *read_in_order(void *self)
{
    struct client *client = self;
    for (;;) {
        natsSubscription *sub = NULL;
        natsMsg *msg = NULL;
        jsSubOptions options;
        require_ok(jsSubOptions_Init(&options), "options");
        options.Ordered = true;
        options.Config.DeliverPolicy = js_DeliverByStartSequence;
        options.Config.OptStartSeq = last_read + 1;
        if (js_SubscribeSync(&sub, client->js, "orders.*", NULL, &options, NULL) != NATS_OK) {
            nats_Sleep(PAUSE_MS);
            continue;
        }
        while (natsSubscription_NextMsg(&msg, sub, 2 * (int64_t)WAIT_MS) == NATS_OK) {
            jsMsgMetaData *about = NULL;
            require_ok(natsMsg_GetMetaData(&about, msg), "a delivery's subject");
            printf("read %" PRIu64 " %s\n", about->Sequence.Stream, natsMsg_GetData(msg));
            last_read = about->Sequence.Stream;
            jsMsgMetaData_Destroy(about);
            natsMsg_Destroy(msg);
        }
        natsSubscription_Destroy(sub);
    }
    return NULL;
}

/* The stream's last sequence when workers and reader have all of it, else 0. */
static uint64_t all_consumed(jsCtx *js)
{
    jsConsumerInfo *info = NULL;
    if (js_GetConsumerInfo(&info, js, "ORDERS", "work", NULL, NULL) != NATS_OK) {
        return 0;
    }
    uint64_t last = info->Delivered.Stream;
    bool all = info->NumPending == 0 && info->NumAckPending == 0 && last_read == last;
    jsConsumerInfo_Destroy(info);
    return all ? last : 0;
}

int main(int argc, char **argv)
{
    static struct client own;
    static struct client clients[PATIENT + 1 + WORKERS + 1];
    const int count = sizeof(clients) / sizeof(clients[0]);
    if (argc < 2 || argc > 6) {
        return 2;
    }
    urls = argv + 1;
    url_count = argc - 1;
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    connect_client(&own, 0);
    for (int i = 0; i < count; i++) {
        void *(*role)(void *) = i < PATIENT     ? publish_sync
                                : i == PATIENT  ? publish_async
                                : i < count - 1 ? run_worker
                                                : read_in_order;
        connect_client(&clients[i], i);
        require_ok(pthread_create(&clients[i].thread, NULL, role, &clients[i]) == 0 ? NATS_OK
                                                                                    : NATS_ERR,
                   "thread");
    }
    while (getchar() != EOF) {
    }
    publishing = false;
    for (int i = 0; i <= PATIENT; i++) {
        (void)pthread_join(clients[i].thread, NULL);
    }
    (void)natsConnection_Flush(clients[PATIENT].connection);
    (void)js_PublishAsyncComplete(clients[PATIENT].js, &(jsPubOptions){.MaxWait = WAIT_MS});
    uint64_t last = 0;
    while ((last = all_consumed(own.js)) == 0) {
        nats_Sleep(PAUSE_MS);
    }
    printf("end %" PRIu64 "\n", last);
    _Exit(0);
}
