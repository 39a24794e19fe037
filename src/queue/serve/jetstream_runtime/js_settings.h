/* Settings that the NATS frontend's owner passes to JetStream. */
#ifndef JETSTREAM_RUNTIME_JS_SETTINGS_H
#define JETSTREAM_RUNTIME_JS_SETTINGS_H

#include <stdbool.h>
#include <stdint.h>

/* Bytes of stored messages, by the storage type of their streams. */
struct js_file_and_memory_bytes {
    uint64_t storage;
    uint64_t memory;
};

struct jetstream_cfg {
    const char *domain;                        /* NULL, or shorter than NODE_NAME_MAX */
    const char *account;                       /* the account's name in /jsz */
    struct js_file_and_memory_bytes store_max; /* limits for all streams together; 0 for no limit */
    bool is_disabled; /* subscribe to neither the API nor the subjects of streams */
};

/* Settings of the NATS port that also apply to clients of the HTTP queue API. */
struct jetstream_http_nats_settings {
    uint64_t payload_max; /* maximum message size in bytes */
    /* Returns whether the NATS port has users from a configuration file. Called on the thread of
     * edge number `edge`. */
    bool (*has_users)(const void *self, uint32_t edge);
    const void *self;
};

#endif
