/* The personality, inside.
 *
 * Place: app/persona only. */
#ifndef PERSONA_PERSONA_PRIV_H
#define PERSONA_PERSONA_PRIV_H

#include "doc/doc.h"
#include "persona/persona.h"

/* Owned by the persona; NULL: more than it can hold. */
const char *persona_keep(struct persona *persona, struct bytes text);
/* Names it in the warning, once. why: NULL, or what holds instead. */
void persona_pass(struct persona *persona, struct bytes name, const char *why);
/* Whether they are one name, whatever their case and underscores. */
bool persona_same_name(struct bytes name, const char *known);

/* persona_keys.c: whether the flag has a value that may be the next argument. ERR_NOT_FOUND with a
 * note. */
ERR_CHECKED enum err persona_flag_find(const char *name, bool *ret_has_value,
                                       struct err_note *note);
/* Of one that was found. */
ERR_CHECKED enum err persona_flag_set(struct persona *persona, const char *name, const char *value,
                                      struct err_note *note);

/* persona_define.c: a block of a service or a check, or a list of them. */
ERR_CHECKED enum err persona_define(struct persona *persona, const struct doc *value, bool is_check,
                                    struct err_note *note);
/* Adds the pairs of a block, or of a list of blocks. */
ERR_CHECKED enum err persona_pairs(const struct doc *value, json_t *to, struct err_note *note);

/* persona_address.c: addresses with blanks between them, each perhaps a template; ports are 0.
 * ERR_BAD_INPUT, also when there is none or more than max. */
ERR_CHECKED enum err persona_addresses(const char *text, struct net_addr *ret_addrs, size_t max,
                                       size_t *ret_count, struct err_note *note);

#endif
