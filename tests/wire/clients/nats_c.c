/* NATS's own C client, unmodified (libnats).
 *
 * usage: nats_c HOST:PORT,HOST:PORT,HOST:PORT   (run by nats_clients_test.py)
 *
 * Prints TAP. A line `! REQUEST` asks who runs it for a fault and waits until it is done. The first
 * claim that does not hold ends it with status 1. */
#include <nats/nats.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    NODES = 3,
    LIMIT_MS = 30000,
    MANY = 500
};

static natsConnection *links[NODES];
static jsCtx *contexts[NODES];

static void check_claim(bool holds, const char *claim, int line)
{
    if (!holds) {
        const char *last = nats_GetLastError(NULL);
        (void)printf("# line %d: %s (%s)\n", line, claim, last != NULL ? last : "");
        (void)fflush(stdout);
        _Exit(1);
    }
}

#define HOLDS(claim) check_claim((claim), #claim, __LINE__)
#define WORKS(call)  check_claim((call) == NATS_OK, #call, __LINE__)
/* Until it does: while there is no leader, or interest has not spread. */
#define IN_THE_END(claim)                                                                          \
    for (int64_t end = nats_Now() + LIMIT_MS; !(claim); nats_Sleep(20)) {                          \
        check_claim(nats_Now() < end, #claim, __LINE__);                                           \
    }

static void request_fault(const char *fault, const char *whom)
{
    char answer[16];
    (void)printf("! %s %s\n", fault, whom);
    (void)fflush(stdout);
    HOLDS(fgets(answer, sizeof(answer), stdin) != NULL);
}

static void connect_all(char *addresses)
{
    const char *urls[2 * NODES];
    for (int i = 0; i < NODES; i++) {
        urls[i] = urls[NODES + i] = strsep(&addresses, ",");
    }
    for (int i = 0; i < NODES; i++) {
        natsOptions *options = NULL;
        WORKS(natsOptions_Create(&options));
        WORKS(natsOptions_SetServers(options, urls + i, NODES));
        WORKS(natsOptions_SetNoRandomize(options, true));
        WORKS(natsOptions_SetTimeout(options, LIMIT_MS));
        WORKS(natsOptions_SetReconnectWait(options, 50));
        WORKS(natsConnection_Connect(&links[i], options));
        natsOptions_Destroy(options);
        jsOptions patient = {.Wait = LIMIT_MS};
        WORKS(natsConnection_JetStream(&contexts[i], links[i], &patient));
    }
}

static void add_stream(const char *name, const char *subject)
{
    jsStreamConfig config;
    WORKS(jsStreamConfig_Init(&config));
    config.Name = name;
    config.Subjects = &subject;
    config.SubjectsLen = 1;
    config.Replicas = NODES;
    WORKS(js_AddStream(NULL, contexts[0], &config, NULL, NULL));
    for (int i = 0; i < NODES; i++) { /* now each node knows its subjects */
        jsStreamInfo *info = NULL;
        WORKS(js_GetStreamInfo(&info, contexts[i], name, NULL, NULL));
        jsStreamInfo_Destroy(info);
    }
}

static void on_request(natsConnection *link, natsSubscription *sub, natsMsg *msg, void *context)
{
    (void)sub;
    (void)context;
    const char *word = "";
    (void)natsMsgHeader_Get(msg, "Word", &word);
    WORKS(natsConnection_PublishString(link, natsMsg_GetReply(msg), word));
    natsMsg_Destroy(msg);
}

static void requests_with_headers_are_answered_by_a_queue_group(void)
{
    natsSubscription *members[NODES] = {0};
    for (int i = 1; i < NODES; i++) {
        WORKS(
            natsConnection_QueueSubscribe(&members[i], links[i], "echo.*", "q", on_request, NULL));
        WORKS(natsConnection_Flush(links[i]));
    }
    natsMsg *request = NULL;
    natsMsg *answer = NULL;
    WORKS(natsMsg_Create(&request, "echo.a", NULL, "", 0));
    WORKS(natsMsgHeader_Set(request, "Word", "hello"));
    for (int i = 0; i < 100; i++) {
        IN_THE_END(natsConnection_RequestMsg(&answer, links[0], request, LIMIT_MS) == NATS_OK)
        HOLDS(strcmp(natsMsg_GetData(answer), "hello") == 0);
        natsMsg_Destroy(answer);
    }
    natsMsg_Destroy(request);
    HOLDS(natsConnection_RequestString(&answer, links[0], "nobody", "", LIMIT_MS) ==
          NATS_NO_RESPONDERS);
    for (int i = 1; i < NODES; i++) {
        int64_t share = 0;
        WORKS(natsSubscription_GetDelivered(members[i], &share));
        HOLDS(share > 10);
        natsSubscription_Destroy(members[i]);
    }
}

/* The next one of a subscription has this sequence. */
static void expect_next_message(natsSubscription *sub, int sequence)
{
    natsMsg *msg = NULL;
    jsMsgMetaData *meta = NULL;
    WORKS(natsSubscription_NextMsg(&msg, sub, LIMIT_MS));
    WORKS(natsMsg_GetMetaData(&meta, msg));
    HOLDS(meta->Sequence.Stream == (uint64_t)sequence);
    jsMsgMetaData_Destroy(meta);
    natsMsg_Destroy(msg);
}

static void a_stream_is_filled_pulled_and_read_in_order(void)
{
    add_stream("jobs", "jobs.*");
    for (int i = 0; i < MANY; i++) {
        WORKS(js_PublishAsync(contexts[1], "jobs.new", &i, sizeof(i), NULL));
    }
    WORKS(js_PublishAsyncComplete(contexts[1], &(jsPubOptions){.MaxWait = LIMIT_MS}));
    natsSubscription *sub = NULL;
    WORKS(js_PullSubscribe(&sub, contexts[2], "jobs.new", "worker", NULL, NULL, NULL));
    for (int next = 0; next < MANY;) {
        natsMsgList list = {0};
        WORKS(natsSubscription_Fetch(&list, sub, 50, LIMIT_MS, NULL));
        for (int i = 0; i < list.Count; i++, next++) {
            HOLDS(memcmp(natsMsg_GetData(list.Msgs[i]), &next, sizeof(next)) == 0);
            WORKS(next + 1 < MANY ? natsMsg_Ack(list.Msgs[i], NULL)
                                  : natsMsg_AckSync(list.Msgs[i], NULL, NULL));
        }
        natsMsgList_Destroy(&list);
    }
    jsConsumerInfo *info = NULL;
    WORKS(natsSubscription_GetConsumerInfo(&info, sub, NULL, NULL));
    HOLDS(info->AckFloor.Stream == MANY && info->NumPending == 0);
    jsConsumerInfo_Destroy(info);
    natsSubscription_Destroy(sub);
    jsSubOptions ordered;
    WORKS(jsSubOptions_Init(&ordered));
    ordered.Ordered = true;
    WORKS(js_SubscribeSync(&sub, contexts[0], "jobs.*", NULL, &ordered, NULL));
    for (int i = 1; i <= MANY; i++) {
        expect_next_message(sub, i);
    }
    natsSubscription_Destroy(sub);
}

static void a_bucket_compares_and_sets_and_is_watched(void)
{
    kvStore *bucket = NULL;
    kvWatcher *watcher = NULL;
    kvEntry *entry = NULL;
    uint64_t revision = 0;
    WORKS(js_CreateKeyValue(&bucket, contexts[1],
                            &(kvConfig){.Bucket = "conf", .History = 5, .Replicas = NODES}));
    WORKS(kvStore_CreateString(&revision, bucket, "a", "1"));
    HOLDS(kvStore_UpdateString(NULL, bucket, "a", "2", revision + 1) != NATS_OK);
    WORKS(kvStore_UpdateString(&revision, bucket, "a", "2", revision));
    WORKS(kvStore_WatchAll(&watcher, bucket, NULL));
    WORKS(kvWatcher_Next(&entry, watcher, LIMIT_MS));
    HOLDS(strcmp(kvEntry_ValueString(entry), "2") == 0);
    kvEntry_Destroy(entry);
    WORKS(kvWatcher_Next(&entry, watcher, LIMIT_MS));
    HOLDS(entry == NULL); /* that was all there was */
    WORKS(kvStore_Delete(bucket, "a"));
    WORKS(kvWatcher_Next(&entry, watcher, LIMIT_MS));
    HOLDS(kvEntry_Operation(entry) == kvOp_Delete);
    kvEntry_Destroy(entry);
    kvWatcher_Destroy(watcher);
    kvEntryList history = {0};
    WORKS(kvStore_History(&history, bucket, "a", NULL));
    HOLDS(history.Count == 3);
    kvEntryList_Destroy(&history);
    WORKS(kvStore_PurgeDeletes(bucket, &(kvPurgeOptions){.DeleteMarkersOlderThan = -1}));
    HOLDS(kvStore_Get(&entry, bucket, "a") == NATS_NOT_FOUND);
    kvStore_Destroy(bucket);
}

static void publish_once(int number)
{
    char id[16];
    (void)snprintf(id, sizeof(id), "%d", number);
    jsPubOptions options = {.MaxWait = 1000, .MsgId = id};
    jsPubAck *ack = NULL;
    IN_THE_END(js_Publish(&ack, contexts[number % NODES], "life", "x", 1, &options, NULL) ==
               NATS_OK)
    HOLDS(ack->Sequence == (uint64_t)number);
    jsPubAck_Destroy(ack);
}

static void a_stream_outlives_its_leader(void)
{
    add_stream("life", "life");
    for (int number = 1; number <= 100; number++) {
        publish_once(number);
        if (number == 50) {
            jsStreamInfo *info = NULL;
            WORKS(js_GetStreamInfo(&info, contexts[0], "life", NULL, NULL));
            request_fault("kill", info->Cluster->Leader);
            jsStreamInfo_Destroy(info);
        }
    }
    request_fault("heal", "");
    natsSubscription *sub = NULL;
    WORKS(js_SubscribeSync(&sub, contexts[0], "life", NULL, NULL, NULL));
    for (int i = 1; i <= 100; i++) {
        expect_next_message(sub, i);
    }
    natsSubscription_Destroy(sub);
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*run)(void);
    } cases[] = {

#define CASE(name) {#name, name}
        CASE(requests_with_headers_are_answered_by_a_queue_group),
        CASE(a_stream_is_filled_pulled_and_read_in_order),
        CASE(a_bucket_compares_and_sets_and_is_watched),
        CASE(a_stream_outlives_its_leader),
    };

    HOLDS(argc == 2);
    connect_all(argv[1]);
    size_t count = sizeof(cases) / sizeof(cases[0]);
    (void)printf("1..%zu\n", count);
    for (size_t i = 0; i < count; i++) {
        cases[i].run();
        (void)printf("ok %zu - %s\n", i + 1, cases[i].name);
        (void)fflush(stdout);
    }
    _Exit(0); /* the library's threads still run */
}
