/* Rejects the fields of request bodies that would change the result in Consul, and that Flotilla
 * does not implement.
 *
 * Source: the request types of Consul's Go client, github.com/hashicorp/consul/api 1.35.0. */
#include "consul_common/consul_common.h"

enum {
    FIELD_NAME_MAX = 32
};

/* The recursion is bounded by WEB_JSON_DEPTH_MAX. */
bool consul_json_is_zero(const json_t *value)
{
    json_t *object = (json_t *)(uintptr_t)value; /* jansson cannot iterate over a const object */
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        if (!consul_json_is_zero(json_object_iter_value(at))) {
            return false;
        }
    }
    return !json_is_true(value) && json_string_length(value) == 0 && json_array_size(value) == 0 &&
           !(json_number_value(value) > 0 || json_number_value(value) < 0);
}

/* Returns the value of the field with this name in any spelling, or NULL. */
static const json_t *find_field(const json_t *object, const char *name)
{
    char lower[FIELD_NAME_MAX] = "";
    struct err_note unused = {{0}};
    const json_t *value = NULL;
    for (size_t i = 0; name[i] != '\0' && i + 1 < sizeof(lower); i++) {
        lower[i] = (char)(name[i] | 0x20);
    }
    const struct web_field field = {lower, WEB_ANY, &value};
    return object != NULL && web_json_fields(object, &field, 1, &unused) == ERR_OK ? value : NULL;
}

enum err consul_check_unsupported(const json_t *object, const char *const *names,
                                  struct err_note *note)
{
    for (; *names != NULL; names++) {
        if (!consul_json_is_zero(find_field(object, *names))) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "%s is not supported by Flotilla: remove the field", *names);
        }
    }
    return ERR_OK;
}

enum err consul_check_body_scope(const json_t *object, struct err_note *note)
{
    static const char *const SCOPES[] = {"Namespace", "Partition"};
    static const char *const PEER[] = {"PeerName", NULL};
    for (size_t i = 0; i < COUNT_OF(SCOPES); i++) {
        const json_t *value = find_field(object, SCOPES[i]);
        if (json_string_length(value) > 0 &&
            !bytes_eq_nocase(web_json_text(value), BYTES_LITERAL("default"))) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "%s \"%.64s\" is not supported by Flotilla: use \"default\"",
                                SCOPES[i], json_string_value(value));
        }
    }
    return consul_check_unsupported(object, PEER, note);
}
