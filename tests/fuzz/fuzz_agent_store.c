/* Fuzz target for the file in which a Consul agent stores its services and checks. Any text gives
 * entries that can be decoded safely, and every error has a message. Whatever is stored after that,
 * even with the input as a check's output, can be read again. */
#include "agent/agent_store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void use_entry(const char *key, json_t *entry, struct bytes output)
{
    struct registry_instance instance;
    struct registry_check check;
    struct arena arena;
    arena_init(&arena, 4096, AGENT_DECODED_MAX);
    CHECK(agent_key_id(key).len > 0);
    if (!agent_key_is_check(key)) {
        CHECK(!agent_entry_decode_service(entry, &arena, &instance) || instance.service.len > 0);
    } else if (agent_entry_decode_check(entry, &arena, &check)) {
        agent_entry_set_status(entry, check.status, output);
    }
    arena_done(&arena);
}

static void check_round_trip(json_t *entries)
{
    struct err_note note = {{0}};
    struct buf text;
    bool is_complete = false;
    json_t *root = json_pack("{sb sO}", "complete", true, "entries", entries);
    json_t *again = json_object();
    buf_init(&text, 1024 * 1024);
    if (json_in_write(root, &text) == ERR_OK) {
        CHECK(agent_entries_parse_store_file(again, buf_bytes(&text), &is_complete, &note) ==
              ERR_OK);
        CHECK(is_complete && json_equal(entries, again));
    }
    buf_done(&text);
    json_decref(again);
    json_decref(root);
}

/* The input is the file's text. Any bytes from the first zero byte on belong only to the output. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, size);
    struct err_note note = {{0}};
    bool is_complete = false;
    const char *key = NULL;
    json_t *entry = NULL;
    json_t *entries = json_object();
    enum err err = agent_entries_parse_store_file(entries, bytes_of(data, bytes_find(input, 0)),
                                                  &is_complete, &note);
    CHECK(err == ERR_OK || (note.text[0] != '\0' && !is_complete));
    json_object_foreach(entries, key, entry)
    {
        use_entry(key, entry, input);
    }
    check_round_trip(entries);
    json_decref(entries);
    return 0;
}
