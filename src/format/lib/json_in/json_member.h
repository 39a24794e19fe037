/* Reads the members of JSON objects. The object may be NULL or have another type. A member that is
 * missing or has another type reads as empty, 0 or false. Texts are borrowed from the object. */
#ifndef JSON_IN_JSON_MEMBER_H
#define JSON_IN_JSON_MEMBER_H

#include "check/check.h"
#include "json_in/json_in.h"

static inline struct bytes json_member_text(const json_t *object, const char *key)
{
    return json_in_text(json_object_get(object, key));
}

/* Never returns NULL. */
static inline const char *json_member_str(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

/* A negative number reads as 0. */
static inline uint64_t json_member_u64(const json_t *object, const char *key)
{
    const json_int_t number = json_integer_value(json_object_get(object, key));
    return number < 0 ? 0 : (uint64_t)number;
}

static inline bool json_member_is_true(const json_t *object, const char *key)
{
    return json_is_true(json_object_get(object, key));
}

/* Returns a member, after adding a missing one with `make`: json_object or json_array. Returns
 * NULL if `object` is not an object. `key` must be valid UTF-8. */
static inline json_t *json_member_get_or_add(json_t *object, const char *key, json_t *(*make)(void))
{
    if (json_is_object(object) && json_object_get(object, key) == NULL) {
        check_allocated(json_object_set_new(object, key, make()) == 0);
    }
    return json_object_get(object, key);
}

#endif
