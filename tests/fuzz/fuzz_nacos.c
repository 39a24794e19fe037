/* Fuzz target of the parsers of Nacos requests. An input that begins with F is a query, a line feed
 * and a form. Any other first byte is followed by a gRPC message, whose envelope must survive being
 * written and read again. Both are then read as an instance. */
#include "bytes/buf_local.h"
#include "nacos/nacos_input.h"
#include "nacos_envelope/nacos_envelope.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    MEMORY_MAX = 16 * 1024 * 1024
};

static void check_params(const struct nacos_params *params)
{
    CHECK(params->count <= NACOS_PARAMS_MAX);
    for (size_t i = 0; i < params->count; i++) {
        CHECK(params->at[i].value.data != NULL);
    }
}

/* Reads the instance of a JSON object if there is one, and otherwise that of the parameters. */
static void check_instance(const json_t *object, const struct nacos_params *params)
{
    struct nacos_instance instance;
    struct err_note note;
    BUF_LOCAL(meta, MEMORY_MAX);
    const enum err err = object != NULL ? nacos_input_json(object, &meta, &instance, &note)
                                        : nacos_input_params(params, &meta, &instance, &note);
    CHECK(err != ERR_OK || (nacos_instance_fault(&instance) == NULL && instance.weight >= 0));
}

static void check_form(struct bytes text, struct arena *arena)
{
    struct nacos_params params;
    struct err_note note;
    const size_t end = bytes_find(text, '\n');
    if (nacos_params_from_form(bytes_of(text.data, end),
                               bytes_from(text, min_u64(end + 1, text.len)), arena, &params,
                               &note) == ERR_OK) {
        check_params(&params);
        check_instance(NULL, &params);
    }
}

static void check_round_trip(const struct nacos_envelope *envelope)
{
    struct nacos_envelope again;
    struct err_note note;
    struct buf message;
    buf_init(&message, MEMORY_MAX);
    struct writer to = writer_of(&message);
    nacos_envelope_write(&to, envelope->type, envelope->body);
    CHECK(to.err == ERR_OK);
    CHECK_OK(nacos_envelope_read(buf_bytes(&message), &again, &note));
    CHECK(bytes_eq(again.type, envelope->type) && bytes_eq(again.body, envelope->body));
    buf_done(&message);
}

static void check_message(struct bytes message, struct arena *arena)
{
    struct nacos_envelope envelope;
    struct nacos_params params;
    struct err_note note;
    json_t *root = NULL;
    if (nacos_envelope_read(message, &envelope, &note) != ERR_OK) {
        return;
    }
    check_round_trip(&envelope);
    CHECK(nacos_envelope_header(&envelope, BYTES_LITERAL("accessToken")).len < message.len);
    if (nacos_json_parse(envelope.body, &root, &note) == ERR_OK &&
        nacos_params_from_json(root, arena, &params, &note) == ERR_OK) {
        check_params(&params);
        check_instance(json_object_get(root, "instance"), &params);
        const json_t *type = json_object_get(root, "type");
        CHECK(!json_is_string(type) ||
              bytes_eq(nacos_params_find(&params, "type"), json_in_text(type)));
    }
    json_decref(root);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    struct arena arena;
    arena_init(&arena, 4096, MEMORY_MAX);
    if (data[0] == 'F') {
        check_form(bytes_of(data + 1, size - 1), &arena);
    } else {
        check_message(bytes_of(data + 1, size - 1), &arena);
    }
    arena_done(&arena);
    return 0;
}
