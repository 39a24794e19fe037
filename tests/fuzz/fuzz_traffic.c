/* Fuzz target of io/doc and the gateway's file: whatever the text is, it is refused with a sentence
 * or becomes a configuration that can be used, shown, and read again as the same. Likewise
 * as a service file and as an env file. */
#include "check/check.h"
#include "manifest/manifest_show.h"
#include "service_file/doc_services.h"
#include "service_file/dotenv.h"
#include "traffic/traffic_show.h"
#include "traffic_text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    TEXT_MAX = 8 * 1024 * 1024
};

static void ask(struct table_txn *txn)
{
    static const char *const hosts[] = {"", "a", "shop.example", "x.y.example"};
    struct traffic_table *table = NULL;
    CHECK(traffic_table_build(txn, &table) == ERR_OK);
    for (size_t i = 0; i < sizeof(hosts) / sizeof(hosts[0]); i++) {
        const struct traffic_ask ask = {.host = bytes_of_str(hosts[i]),
                                        .path = BYTES_LITERAL("/api/v1/x"),
                                        .query = BYTES_LITERAL("a=%31&b"),
                                        .method = 1};
        struct traffic_match match;
        if (traffic_table_match(table, &ask, &match) && match.rule->route.to.count > 0) {
            CHECK(traffic_rule_pick(match.rule, i)->name.len > 0);
        }
    }
    traffic_table_free(table);
}

static void read_as_service(struct bytes file)
{
    struct err_note note = {{0}};
    struct manifest manifest;
    struct bytes fields;
    struct arena arena;
    struct buf text;
    arena_init(&arena, MANIFEST_CHUNK_BYTES, TEXT_MAX);
    buf_init(&text, TEXT_MAX);
    if (doc_manifest(file, &arena, &fields, &manifest, &note) == ERR_OK) {
        CHECK(manifest_show_yaml(&manifest, fields, &text) == ERR_OK);
        CHECK(doc_manifest(buf_bytes(&text), &arena, &fields, &manifest, &note) != ERR_BAD_INPUT);
    } else {
        CHECK(note.text[0] != '\0');
    }
    struct doc_services services;
    json_t *variables = json_object();
    note.text[0] = '\0';
    CHECK(doc_services(file, &arena, &services, &note) == ERR_OK || note.text[0] != '\0');
    note.text[0] = '\0';
    CHECK(dotenv_read(file, variables, &note) == ERR_OK || note.text[0] != '\0');
    json_decref(variables);
    buf_done(&text);
    arena_done(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    read_as_service(bytes_of(data, size));
    struct table_mem *mem = table_mem_new();
    struct table_txn txn;
    struct err_note note = {{0}};
    struct buf text;
    struct traffic_state first;
    struct traffic_state second;
    table_txn_init(&txn, table_mem_backend(), mem, 1, false);
    buf_init(&text, TEXT_MAX);
    CHECK(buf_append(&text, bytes_of(data, size)) == ERR_OK);
    CHECK(buf_append(&text, bytes_of("", 1)) == ERR_OK);
    enum err err = traffic_text_apply(&txn, 1, (const char *)text.data, &note);
    CHECK((err == ERR_OK) == (note.text[0] == '\0'));
    if (err == ERR_OK) {
        ask(&txn);
        CHECK(traffic_state(&txn, &first) == ERR_OK);
        buf_clear(&text);
        CHECK(traffic_show_yaml(&txn, TRAFFIC_VIEW_WHOLE, &text) == ERR_OK);
        CHECK(buf_append(&text, bytes_of("", 1)) == ERR_OK);
        CHECK(traffic_text_apply(&txn, 2, (const char *)text.data, &note) == ERR_OK);
        CHECK(traffic_state(&txn, &second) == ERR_OK);
        CHECK(first.version == second.version);
    }
    buf_done(&text);
    table_mem_free(mem);
    return 0;
}
