/* Joins and splits the parts of a Nacos service name. */
#include "nacos_instance/nacos_name.h"

#include "check/check.h"

/* Returns the position of the first two adjacent bytes `mark`, or text.len. */
static size_t find_separator(struct bytes text, uint8_t mark)
{
    for (size_t at = 0; at + 1 < text.len; at++) {
        if (text.data[at] == mark && text.data[at + 1] == mark) {
            return at;
        }
    }
    return text.len;
}

static bool is_valid_qualifier(struct bytes text)
{
    return registry_id_ok(text, SIZE_MAX) && bytes_find(text, '@') == text.len &&
           bytes_find(text, '#') == text.len;
}

const char *nacos_name_fault(const struct nacos_name *name)
{
    if (!is_valid_qualifier(name->namespace) || !is_valid_qualifier(name->group)) {
        return "a namespace or a group must not contain '@', '#' or control characters";
    }
    return registry_id_ok(name->service, SIZE_MAX)
               ? NULL
               : "serviceName is required, and must not contain control characters";
}

enum err nacos_name_encode(const struct nacos_name *name, struct buf *to)
{
    struct writer w = writer_of(to);
    const bool has_namespace =
        name->project.len > 0 || !bytes_eq(name->namespace, NACOS_PUBLIC_NAMESPACE);
    if (name->project.len > 0) {
        write_raw(&w, name->project);
        write_raw(&w, BYTES_LITERAL("##"));
    }
    if (has_namespace) {
        write_raw(&w, name->namespace);
        write_raw(&w, BYTES_LITERAL("##"));
    }
    if (has_namespace || !bytes_eq(name->group, NACOS_DEFAULT_GROUP) ||
        find_separator(name->service, '@') < name->service.len) {
        write_raw(&w, name->group);
        write_raw(&w, BYTES_LITERAL("@@"));
    }
    write_raw(&w, name->service);
    return w.err;
}

struct nacos_name nacos_name_decode(struct bytes text)
{
    struct nacos_name name = {
        .namespace = NACOS_PUBLIC_NAMESPACE, .group = NACOS_DEFAULT_GROUP, .service = text};
    const size_t group_end = find_separator(text, '@');
    if (group_end == text.len) {
        return name;
    }
    name.group = bytes_of(text.data, group_end);
    name.service = bytes_from(text, group_end + 2);
    for (size_t parts = 0; parts < 2; parts++) {
        const size_t end = find_separator(name.group, '#');
        if (end == name.group.len) {
            break;
        }
        name.project = parts == 1 ? name.namespace : name.project;
        name.namespace = bytes_of(name.group.data, end);
        name.group = bytes_from(name.group, end + 2);
    }
    return name;
}

struct bytes nacos_name_key(struct bytes service, uint8_t dest[REGISTRY_NAME_MAX])
{
    CHECK(service.len <= REGISTRY_NAME_MAX);
    for (size_t i = 0; i < service.len; i++) {
        const uint8_t letter = service.data[i];
        dest[i] = letter >= 'A' && letter <= 'Z' ? (uint8_t)(letter - 'A' + 'a') : letter;
    }
    return bytes_of(dest, service.len);
}

bool nacos_name_is_dubbo(struct bytes service)
{
    return bytes_has_prefix(service, BYTES_LITERAL("providers:")) ||
           bytes_has_prefix(service, BYTES_LITERAL("consumers:")) ||
           bytes_eq_str(service, "Dubbo-Nacos-Test");
}
