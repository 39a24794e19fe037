/* Encodes the entries of a plan. All kinds share one record, and LAYOUTS says which column holds
 * which field. Routers and servers of other versions read these bytes, so a layout never changes.
 *
 *   record   kind u8 | udp u8 | address u32 | port u16 | slot u16 | text blob | list blob
 *   list     {address u32 | port u16} ... */
#include "netplan/netplan_priv.h"

enum column {
    UDP,
    ADDRESS,
    PORT,
    SLOT,
    TEXT,
    LIST,
    TARGET,     /* an endpoint as the list's only item; zeros are an empty list */
    IDENTIFIED, /* a bool as the text "identified" */
    TUNNEL      /* the address as the text, and as the list: key | peer port u16 | state u16 */
};

struct record {
    uint8_t kind;
    uint32_t numbers[SLOT + 1];
    struct bytes text;
    struct bytes list;
};

struct field {
    enum column column;
    size_t offset;
    size_t size;   /* 0 ends a layout */
    uint32_t mask; /* the bits of a number that belong to the field */
};

#define MEMBER(path) (((struct netplan_entry *)NULL)->path)
#define BITS(column, path, mask)                                                                   \
    {column, offsetof(struct netplan_entry, path), sizeof(MEMBER(path)), mask}
#define FIELD(column, path) BITS(column, path, _Generic(MEMBER(path), bool: 1U, default: ~0U))
#define FORWARD                                                                                    \
    FIELD(UDP, forward.is_udp), FIELD(ADDRESS, forward.at.address), FIELD(PORT, forward.at.port),  \
        FIELD(TEXT, forward.name), FIELD(LIST, forward.targets)
#define TUNNEL_END                                                                                 \
    FIELD(ADDRESS, tunnel.node), FIELD(PORT, tunnel.port), FIELD(SLOT, tunnel.probe_port),         \
        FIELD(TUNNEL, tunnel)

static const struct field LAYOUTS[][8] = {
    [NETPLAN_NAME] = {FIELD(ADDRESS, name.address), FIELD(TEXT, name.text)},
    [NETPLAN_ALIAS] = {FIELD(ADDRESS, alias.address), FIELD(PORT, alias.must_be_unique),
                       FIELD(TEXT, alias.text)},
    [NETPLAN_SERVICE] = {FORWARD, FIELD(SLOT, forward.flags)},
    [NETPLAN_RELAY] = {FORWARD, FIELD(SLOT, forward.flags)},
    [NETPLAN_PROXY_RELAY] = {FORWARD, BITS(SLOT, forward.proxy_version, 3),
                             BITS(SLOT, forward.flags, ~3U)},
    [NETPLAN_HOST_PORT] = {FIELD(UDP, host_port.is_udp), FIELD(ADDRESS, host_port.at.address),
                           FIELD(PORT, host_port.at.port), FIELD(SLOT, host_port.slot),
                           FIELD(TEXT, host_port.instance), FIELD(TARGET, host_port.target)},
    [NETPLAN_FRONTEND] = {FIELD(ADDRESS, frontend.at.address), FIELD(PORT, frontend.at.port),
                          FIELD(SLOT, frontend.slot), FIELD(IDENTIFIED, frontend.is_identified),
                          FIELD(TARGET, frontend.target)},
    [NETPLAN_PROJECT_MEMBER] = {FIELD(ADDRESS, project_member.scope.is_isolated),
                                FIELD(PORT, project_member.scope.project),
                                FIELD(SLOT, project_member.slot),
                                FIELD(UDP, project_member.is_private)},
    [NETPLAN_PROJECT_NAME] = {FIELD(ADDRESS, project_name.address), FIELD(PORT, project_name.rank),
                              FIELD(SLOT, project_name.project), FIELD(TEXT, project_name.text)},
    [NETPLAN_ALL_PORTS] = {FIELD(ADDRESS, all_ports.address), FIELD(PORT, all_ports.project),
                           FIELD(LIST, all_ports.targets)},
    [NETPLAN_OVERLAY_LINK] = {FIELD(ADDRESS, overlay.range), FIELD(SLOT, overlay.at.port),
                              FIELD(TARGET, overlay.at)},
    [NETPLAN_OVERLAY_PEER] = {FIELD(ADDRESS, overlay.range), FIELD(TARGET, overlay.at)},
    [NETPLAN_NODE] = {FIELD(ADDRESS, node.address), FIELD(PORT, node.id),
                      FIELD(SLOT, node.is_silent), FIELD(TARGET, node.probe)},
    [NETPLAN_PORT_RANGE] = {FIELD(ADDRESS, port_range.scanned_address),
                            FIELD(PORT, port_range.first), FIELD(SLOT, port_range.last)},
    [NETPLAN_CALLER] = {FIELD(ADDRESS, caller.user), FIELD(SLOT, caller.slot),
                        FIELD(TEXT, caller.service)},
    [NETPLAN_HOSTS_FILE] = {FIELD(ADDRESS, hosts_file.id), FIELD(PORT, hosts_file.scope.project),
                            FIELD(SLOT, hosts_file.scope.is_isolated)},
    [NETPLAN_PROCESS_PORT] = {FIELD(UDP, process_port.is_udp),
                              FIELD(ADDRESS, process_port.at.address),
                              FIELD(PORT, process_port.at.port),
                              FIELD(SLOT, process_port.router_port)},
    [NETPLAN_CONTAINER] = {FIELD(ADDRESS, container.overlay_range), FIELD(PORT, container.project),
                           FIELD(SLOT, container.slot), FIELD(TEXT, container.host_name),
                           FIELD(UDP, container.is_private)},
    [NETPLAN_REPLACED] = {FIELD(PORT, replaced.drain_s), FIELD(LIST, replaced.targets)},
    [NETPLAN_FIREWALL] = {FIELD(PORT, firewall.has_backstop),
                          FIELD(SLOT, firewall.closes_all_ports)},
    [NETPLAN_ALLOWED] = {FIELD(TEXT, allowed)},
    [NETPLAN_OPEN_PORT] = {FIELD(UDP, firewall_port.is_udp), FIELD(PORT, firewall_port.number)},
    [NETPLAN_CLOSED_PORT] = {FIELD(UDP, firewall_port.is_udp), FIELD(PORT, firewall_port.number)},
    [NETPLAN_TUNNEL] = {TUNNEL_END},
    [NETPLAN_TUNNEL_PEER] = {TUNNEL_END},
    [NETPLAN_FILTERED_CALLER] = {FIELD(ADDRESS, filtered_caller.user),
                                 FIELD(PORT, filtered_caller.is_isolated),
                                 FIELD(SLOT, filtered_caller.slot)},
    [NETPLAN_CALLEE_GROUP] = {FIELD(ADDRESS, callee_group.number),
                              FIELD(PORT, callee_group.is_isolated),
                              FIELD(LIST, callee_group.callers)},
    [NETPLAN_CALLEE] = {FIELD(ADDRESS, callee.group), FIELD(PORT, callee.protocol),
                        FIELD(TARGET, callee.at)},
    [NETPLAN_INTERNAL] = {FIELD(SLOT, internal.slot), FIELD(TARGET, internal.listener)},
    [NETPLAN_FORMER_PEER] = {FIELD(PORT, former_peer.has_backstop),
                             FIELD(SLOT, former_peer.peer_port), FIELD(TEXT, former_peer.address)}};

struct netplan_endpoint netplan_target_at(struct bytes targets, size_t index)
{
    CHECK(index < netplan_target_count(targets));
    const uint8_t *at = targets.data + index * NETPLAN_TARGET_BYTES;
    return (struct netplan_endpoint){get_u32(at), get_u16(at + sizeof(uint32_t))};
}

void netplan_write_target(struct writer *w, struct netplan_endpoint target)
{
    write_u32(w, target.address);
    write_u16(w, target.port);
}

static void encode_field(const struct field *field, const void *value, struct record *record,
                         struct writer *list)
{
    if (field->column <= SLOT) {
        record->numbers[field->column] |= field->size == 1   ? *(const uint8_t *)value
                                          : field->size == 2 ? *(const uint16_t *)value
                                                             : *(const uint32_t *)value;
    } else if (field->column == TARGET) {
        const struct netplan_endpoint *target = value;
        if (target->address != 0 || target->port != 0) {
            netplan_write_target(list, *target);
        }
    } else if (field->column == IDENTIFIED) {
        record->text = bytes_of_str(*(const bool *)value ? "identified" : "");
    } else if (field->column == TUNNEL) {
        const struct netplan_tunnel_end *end = value;
        record->text = bytes_of_str(end->address);
        write_raw(list, bytes_of(end->key, NETPLAN_KEY_BYTES));
        write_u16(list, end->peer_port);
        write_u16(list, end->is_active ? 1 + end->has_backstop : 0);
    } else {
        *(field->column == TEXT ? &record->text : &record->list) = *(const struct bytes *)value;
    }
}

void netplan_write_entry(struct writer *w, const struct netplan_entry *entry)
{
    uint8_t storage[NETPLAN_TUNNEL_END_BYTES];
    struct buf list = {.data = storage, .cap = sizeof(storage), .max = sizeof(storage)};
    struct writer list_writer = writer_of(&list);
    struct record record = {0};
    for (const struct field *field = LAYOUTS[entry->kind]; field->size > 0; field++) {
        encode_field(field, (const uint8_t *)entry + field->offset, &record, &list_writer);
    }
    write_u8(w, (uint8_t)(entry->kind == NETPLAN_FORMER_PEER ? NETPLAN_REPLACED : entry->kind));
    write_u8(w, (uint8_t)record.numbers[UDP]);
    write_u32(w, record.numbers[ADDRESS]);
    write_u16(w, (uint16_t)record.numbers[PORT]);
    write_u16(w, (uint16_t)record.numbers[SLOT]);
    write_blob(w, record.text);
    write_blob(w, list.len > 0 ? buf_bytes(&list) : record.list);
}

static bool decode_tunnel_end(const struct record *record, struct netplan_tunnel_end *end)
{
    if (record->list.len != NETPLAN_TUNNEL_END_BYTES) {
        return false;
    }
    const uint16_t state = get_u16(record->list.data + NETPLAN_KEY_BYTES + sizeof(uint16_t));
    memcpy(end->key, record->list.data, NETPLAN_KEY_BYTES);
    end->peer_port = get_u16(record->list.data + NETPLAN_KEY_BYTES);
    end->is_active = state > 0;
    end->has_backstop = state > 1;
    return bytes_to_cstr(record->text, end->address, sizeof(end->address)) == ERR_OK;
}

static bool decode_field(const struct field *field, const struct record *record, void *value)
{
    if (field->column == TUNNEL) {
        return decode_tunnel_end(record, value);
    }
    if (field->column == TARGET) {
        *(struct netplan_endpoint *)value = record->list.len > 0
                                                ? netplan_target_at(record->list, 0)
                                                : (struct netplan_endpoint){0};
    } else if (field->column == IDENTIFIED) {
        *(bool *)value = record->text.len > 0;
    } else if (field->column > SLOT) {
        *(struct bytes *)value = field->column == TEXT ? record->text : record->list;
    } else if (field->size == 1) {
        *(uint8_t *)value = (uint8_t)(record->numbers[field->column] & field->mask);
    } else if (field->size == 2) {
        *(uint16_t *)value = (uint16_t)(record->numbers[field->column] & field->mask);
    } else {
        *(uint32_t *)value = record->numbers[field->column];
    }
    return field->column != TARGET || netplan_target_count(record->list) <= 1;
}

static bool read_record(struct reader *r, struct record *record)
{
    if (reader_left(r) == 0 || !reader_ok(r)) {
        return false;
    }
    record->kind = read_u8(r);
    record->numbers[UDP] = read_u8(r);
    record->numbers[ADDRESS] = read_u32(r);
    record->numbers[PORT] = read_u16(r);
    record->numbers[SLOT] = read_u16(r);
    record->text = read_blob(r, NETPLAN_NAME_MAX);
    record->list = read_blob(r, NETPLAN_BYTES_MAX);
    r->failed |=
        record->kind >= NETPLAN_FORMER_PEER || record->list.len % NETPLAN_TARGET_BYTES != 0;
    if (record->kind == NETPLAN_REPLACED && record->list.len == 0 && record->text.len > 0) {
        record->kind = NETPLAN_FORMER_PEER;
    }
    return reader_ok(r);
}

static bool decode_record(struct reader *r, const struct record *record,
                          struct netplan_entry *entry)
{
    memset(entry, 0, sizeof(*entry));
    entry->kind = (enum netplan_entry_kind)record->kind;
    for (const struct field *field = LAYOUTS[entry->kind]; field->size > 0; field++) {
        r->failed |= !decode_field(field, record, (uint8_t *)entry + field->offset);
    }
    r->failed = r->failed || !netplan_is_valid_entry(entry);
    return reader_ok(r);
}

bool netplan_read_entry(struct reader *r, struct netplan_entry *ret_entry)
{
    struct record record;
    return read_record(r, &record) && decode_record(r, &record, ret_entry);
}

bool netplan_next_entry(struct reader *r, enum netplan_entry_kind kind,
                        struct netplan_entry *ret_entry)
{
    for (struct record record; read_record(r, &record);) {
        if (record.kind == kind) {
            return decode_record(r, &record, ret_entry);
        }
    }
    return false;
}
