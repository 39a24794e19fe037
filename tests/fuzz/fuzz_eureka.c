/* Fuzz target of serve/eureka's forms, and of io/xml under them: whatever is taken as an instance,
 * from JSON, from XML or as a document, is written as JSON and as XML that can be read; and what
 * was read of JSON is read the same again.
 *
 * The first byte chooses what the rest is: D a document, U the URLs of peers, anything else a
 * registration for the app "A". */
#include "eureka/eureka.h"
#include "eureka/eureka_instance.h"
#include "level/level.h"
#include "mem/mem.h"
#include "xml/xml_in.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_rendered_output(const struct eureka_instance *instance, enum eureka_format form,
                                  struct buf *to)
{
    struct writer w = writer_of(to);
    struct err_note note;
    json_t *tree = NULL;
    buf_clear(to);
    write_raw(&w, form == EUREKA_JSON ? BYTES_LITERAL("{\"instance\":") : BYTES_LITERAL(""));
    eureka_render_instance(&w, form, instance);
    write_raw(&w, form == EUREKA_JSON ? BYTES_LITERAL("}") : BYTES_LITERAL(""));
    CHECK(w.err == ERR_OK);
    if (form == EUREKA_XML) {
        CHECK(xml_in_parse(buf_bytes(to), &tree, &note) == ERR_OK);
        json_decref(tree);
    }
}

static void check_all_formats(struct eureka_instance *instance, struct buf *json)
{
    instance->state.origin = REGISTRY_ORIGIN_EUREKA;
    check_rendered_output(instance, EUREKA_HTML, json);
    check_rendered_output(instance, EUREKA_XML, json);
    check_rendered_output(instance, EUREKA_JSON, json);
}

static void check_registration(struct bytes body, struct buf *first, struct buf *second)
{
    struct eureka_scratch_buffers scratch[2];
    struct eureka_instance instance;
    struct registry_instance kept;
    struct err_note note;
    struct eureka_omitted_metadata omitted;
    eureka_scratch_init(&scratch[0]);
    eureka_scratch_init(&scratch[1]);
    if (eureka_parse_registration(body, BYTES_LITERAL("A"), &scratch[0], &instance, &note) ==
            ERR_OK &&
        eureka_to_registry(&instance, LEVEL_NEWEST, &scratch[1], &kept, &omitted) == ERR_OK) {
        struct eureka_instance_status now = instance.state;
        check_all_formats(&instance, first);
        CHECK(eureka_document_decode(kept.document, &instance));
        instance.state = now;
        check_all_formats(&instance, second);
        CHECK(bytes_eq(buf_bytes(first), buf_bytes(second)));
        CHECK(eureka_parse_registration(buf_bytes(first), BYTES_LITERAL("A"), &scratch[0],
                                        &instance, &note) == ERR_OK);
        check_all_formats(&instance, second);
        /* In XML two names can stand for one key. */
        CHECK(bytes_find(body, '<') < body.len || bytes_eq(buf_bytes(first), buf_bytes(second)));
    }
    eureka_scratch_done(&scratch[0]);
    eureka_scratch_done(&scratch[1]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const struct bytes rest = bytes_of(data + 1, size - 1);
    struct eureka_server_url *servers = NULL;
    struct eureka_instance instance;
    struct err_note note;
    struct buf texts[2];
    size_t count = 0;
    buf_init(&texts[0], EUREKA_DERIVED_MAX);
    buf_init(&texts[1], EUREKA_DERIVED_MAX);
    if (data[0] == 'U') {
        CHECK(eureka_servers_parse(rest, &servers, &count, &note) != ERR_OK ||
              (count > 0 && servers[0].path[0] == '/' && servers[0].port != 0));
        mem_free(servers);
    } else if (data[0] != 'D') {
        check_registration(rest, &texts[0], &texts[1]);
    } else if (eureka_document_decode(rest, &instance)) {
        instance.state.status = REGISTRY_UP;
        check_all_formats(&instance, &texts[0]);
    }
    buf_done(&texts[0]);
    buf_done(&texts[1]);
    return 0;
}
