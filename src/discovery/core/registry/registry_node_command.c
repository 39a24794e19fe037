/* Encodes and recognizes pinned commands: registry commands that apply only to one given node.
 *
 * The body of such a command has version 2 or 4, the node of its target, and a trailing byte 1. A
 * service registration has a flag instead of the trailing byte. */
#include "registry/registry_node_command.h"

#include "registry/registry_priv.h"

bool registry_aim_read(struct reader *r, uint8_t version)
{
    return version > 1 && reader_left(r) == 1 && *r->at == 1 && read_u8(r) == 1;
}

enum err registry_aim_encode(uint16_t kind, struct bytes body, uint32_t node, struct buf *to)
{
    struct reader r = reader_of(body);
    struct writer w = writer_of(to);
    const uint8_t version = read_u8(&r);
    (void)read_u32(&r);
    if (!reader_ok(&r) || reader_left(&r) == 0) {
        return ERR_BAD_INPUT;
    }
    if (kind == REGISTRY_CMD_SERVICE_REGISTER) {
        const size_t begin = to->len;
        write_raw(&w, body);
        if (w.err == ERR_OK) {
            registry_register_only_known(to->data + begin);
        }
        return w.err;
    }
    write_u8(&w, version > 1 ? version : 2);
    write_u32(&w, node);
    write_blob(&w, read_blob(&r, REGISTRY_CHECK_ID_MAX));
    if (kind == REGISTRY_CMD_CHECK_REGISTER) {
        struct registry_check check = {.node = node};
        registry_check_read(&r, version, &check);
        registry_check_write(&w, &check, 2);
    } else if (kind == REGISTRY_CMD_MAINTENANCE) {
        write_u8(&w, read_u8(&r));
        write_blob(&w, read_blob(&r, REGISTRY_NOTES_MAX));
    }
    write_u8(&w, 1);
    return reader_ok(&r) ? w.err : ERR_BAD_INPUT;
}

bool registry_is_pinned_to_node(uint16_t kind, struct bytes body)
{
    struct reader r = reader_of(body);
    const uint8_t version = read_u8(&r);
    struct registry_check check = {.node = read_u32(&r)};
    (void)read_blob(&r, REGISTRY_CHECK_ID_MAX);
    if (kind == REGISTRY_CMD_CHECK_REGISTER) {
        registry_check_read(&r, version, &check);
    } else if (kind == REGISTRY_CMD_MAINTENANCE) {
        (void)read_u8(&r);
        (void)read_blob(&r, REGISTRY_NOTES_MAX);
    }
    return kind != REGISTRY_CMD_SERVICE_REGISTER && reader_ok(&r) && registry_aim_read(&r, version);
}

enum err registry_reencode_for_node(uint32_t node, struct bytes body, struct buf *to)
{
    struct reader r = reader_of(body);
    struct writer w = writer_of(to);
    write_u8(&w, read_u8(&r));
    (void)read_u32(&r);
    write_u32(&w, node);
    write_raw(&w, read_raw(&r, reader_left(&r)));
    return reader_ok(&r) ? w.err : ERR_BAD_INPUT;
}

enum err registry_each_command_check_id(uint16_t kind, struct bytes body, registry_id_fn *visit,
                                        void *context)
{
    struct reader r = reader_of(body);
    struct registry_instance instance = {.node = 0};
    const uint8_t version = read_u8(&r);
    uint32_t count = 0;
    (void)read_u32(&r);
    if (kind == REGISTRY_CMD_SERVICE_REGISTER) {
        (void)read_u8(&r);
        registry_instance_read(&r, version, &instance);
        count = read_u8(&r);
    } else if (kind == REGISTRY_CMD_CHECK_REGISTER) {
        (void)read_blob(&r, REGISTRY_ID_MAX);
        count = 1;
    }
    if (count > REGISTRY_CHECKS_MAX || instance.id.len > REGISTRY_ID_MAX) {
        return ERR_BAD_INPUT;
    }
    for (uint32_t number = 1; number <= count; number++) {
        uint8_t id[REGISTRY_CHECK_ID_MAX];
        struct registry_check check = {.node = 0};
        registry_check_read(&r, version, &check);
        if (check.id.len == 0) {
            check.id = registry_generated_id(instance.id, number, count, id);
        }
        if (!reader_ok(&r)) {
            return ERR_BAD_INPUT;
        }
        TRY(visit(context, check.id));
    }
    return ERR_OK;
}
