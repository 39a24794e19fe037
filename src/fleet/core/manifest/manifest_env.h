/* Finds the references within a value of `env`: ${NAME} for a variable that an entry of `needs`
 * sets, and ${secret:PATH}. A second "$" before a reference makes it literal. All other text is
 * literal as it stands, because applications expand their own placeholders (ADR 0175).
 *
 * The searches ignore `expand_env`. The values of a release without that flag are literal. */
#ifndef MANIFEST_MANIFEST_ENV_H
#define MANIFEST_MANIFEST_ENV_H

#include "manifest/manifest.h"

enum manifest_env_kind {
    MANIFEST_ENV_LITERAL,
    MANIFEST_ENV_ESCAPED, /* a reference that is passed literally */
    MANIFEST_ENV_VARIABLE,
    MANIFEST_ENV_SECRET
};

/* What follows a "|" in a reference to a secret. */
enum manifest_env_filter {
    MANIFEST_ENV_UNFILTERED,
    MANIFEST_ENV_URL,          /* the value is percent-encoded */
    MANIFEST_ENV_LOGIN_SUFFIX, /* no value, but "_v2" for version 2, and nothing for version 1 */
    MANIFEST_ENV_FILTERS
};

struct manifest_env_part {
    enum manifest_env_kind kind;
    /* A slice of the value: the text to pass, the variable's name, or "secret:PATH". */
    struct bytes text;
    enum manifest_env_filter filter;
};

/* Removes the first part from `*rest`. Returns false if `*rest` is empty. */
bool manifest_env_next_part(const struct manifest *manifest, struct bytes *rest,
                            struct manifest_env_part *ret_part);
/* True if the value has a part of `kind`, or of a later kind of the enum. */
bool manifest_env_value_has(const struct manifest *manifest, struct bytes value,
                            enum manifest_env_kind kind);
/* Likewise, for any value of `env`. */
bool manifest_env_has(const struct manifest *manifest, enum manifest_env_kind kind);
/* True if a value has a part with a filter, which nodes know from feature level 6. */
bool manifest_env_has_filter(const struct manifest *manifest);
/* True if the value is, or contains, a misspelled reference to a secret, such as "secrets:db". */
bool manifest_env_has_mistyped_secret(struct bytes value);
/* Returns the value of the variable that password.variable names; empty if there is none. */
struct bytes manifest_env_password(const struct manifest *manifest);
/* True if `needs` may set the variable `name`. */
bool manifest_env_is_from_needs(const struct manifest *manifest, struct bytes name);

/* True if `needs` has a kind of entry that came with feature level 4, as FLOTILLA_TOKEN did. */
bool manifest_env_gets_cli_token(const struct manifest *manifest);

/* Moves `variables` into `env`, where they replace the values of the same names. With `expand_env`,
 * their references are escaped. Returns ERR_FULL if the arena is full. */
ERR_CHECKED enum err manifest_env_merge_variables(struct manifest *manifest, struct arena *arena);

#endif
