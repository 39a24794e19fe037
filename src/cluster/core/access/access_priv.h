/* Private helpers of the access module that encode and decode the fields of rows and commands. */
#ifndef ACCESS_ACCESS_PRIV_H
#define ACCESS_ACCESS_PRIV_H

#include "access/access.h"
#include "level/level.h"

enum {
    ACCESS_KEY_BYTES = 1 + ACCESS_ID_BYTES,
    ACCESS_HASH_KEY_BYTES = 1 + ACCESS_HASH_BYTES
};

#define ACCESS_STATE_KEY BYTES_LITERAL("s")

static inline bool access_is_kind(enum access_object_kind kind)
{
    return kind == ACCESS_TOKEN || kind == ACCESS_POLICY || kind == ACCESS_ROLE ||
           kind == ACCESS_METHOD || kind == ACCESS_BINDING;
}

/* Builds the key of an object's row in `dest` and returns it. */
struct bytes access_object_row_key(enum access_object_kind kind, const struct access_id *id,
                                   uint8_t dest[ACCESS_KEY_BYTES]);
/* Writes all fields of the object except its kind, id and indices. */
void access_write_fields(struct writer *w, const struct access_object *object);
/* Reads the fields written by access_write_fields. Returns false if they are malformed, or too long
 * for the feature level. */
bool access_read_fields(struct reader *r, uint32_t level, struct access_object *object);
/* Like access_validate, with the limits of a feature level. */
const char *access_validate_at_level(const struct access_object *object, uint32_t level);
void access_write_state(struct writer *w, const struct access_state *state);
bool access_read_state(struct reader *r, struct access_state *state);

#endif
