/* Declares helpers for the API handlers of shared configuration (keys that both Consul and
 * ZooKeeper clients see). */
#ifndef KV_API_API_CONFIG_H
#define KV_API_API_CONFIG_H

#include "api/api_look.h"
#include "kv_api/kv_api.h"
#include "shared_config/shared_config.h"

enum {
    /* maximum keys listed in one response; the count includes all keys */
    API_CONFIG_LISTED_MAX = 1000
};

/* A request whose work runs on a worker thread, begins the JSON response, and may produce a
 * command. If there is a command, the response waits for its result. Allocated by
 * api_config_task_new. */
struct api_config_task {
    struct api_look base; /* must be the first member; the caller supplies its `work` function */
    struct json_out out;  /* the response, with its JSON object still open */
    uint16_t kind;        /* kind of `command`; 0 if there is no command */
    struct buf command;
    /* Adds the command's result to the response. */
    void (*write_result)(struct json_out *out, const struct node_result *result);
    uint64_t numbers[2]; /* numeric query parameters for the `work` function */
    bool given[2];
};

/* Allocates a request that will run `work` on a worker thread. Returns NULL after sending an error
 * response. */
struct api_config_task *api_config_task_new(const struct web_ask *request,
                                            enum err (*work)(struct api_look *,
                                                             struct table_txn *));
/* Parses the optional integer query parameter `name` into `numbers[slot]`. Returns false after
 * sending an error response. */
bool api_config_parse_number(struct api_config_task *task, const char *name, size_t slot);

/* Writes a configuration value as the field `name`: text as a string, binary data as {"base64"},
 * and a missing value as null. Once the response has grown large, writes only the value's length,
 * as {"bytes"}. */
void api_config_write_value(struct json_out *out, const char *name,
                            const struct shared_config_value *value);

#endif
